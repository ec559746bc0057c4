//! A client of RESP 2, for commands and replies that are plain words.

use std::fmt::Write as _;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, DuplexStream};

use crate::transcript::Transcript;

/// One connection to a node's Redis port.
#[derive(Debug)]
pub struct RedisConnection {
    stream: BufReader<DuplexStream>,
    transcript: Transcript,
}

impl RedisConnection {
    pub(super) fn new(stream: DuplexStream, transcript: Transcript) -> Self {
        Self {
            stream: BufReader::new(stream),
            transcript,
        }
    }

    /// Sends commands, which `"; "` separates, as one pipeline. Returns their replies in the same
    /// form, or `None` if the connection closes before the last one.
    ///
    /// A reply is `nil`, a scalar's text, or `[A B]`. An error keeps its `-`.
    pub async fn call(&mut self, pipeline: &str) -> Option<String> {
        Some(self.call_each(pipeline).await?.join("; "))
    }

    /// Like [`RedisConnection::call`], but keeps the replies apart.
    pub async fn call_each(&mut self, pipeline: &str) -> Option<Vec<String>> {
        let commands: Vec<String> = pipeline.split("; ").map(encode).collect();
        self.stream
            .write_all(commands.concat().as_bytes())
            .await
            .ok()?;
        self.replies(commands.len()).await
    }

    async fn replies(&mut self, count: usize) -> Option<Vec<String>> {
        let mut replies = Vec::new();
        for _ in 0..count {
            let line = self.line().await?;
            replies.push(match line.split_at(1) {
                ("$" | "*", "-1") => "nil".to_owned(),
                ("$", _) => self.line().await?,
                ("*", length) => {
                    let length = length.parse().expect("an array begins with its length");
                    format!("[{}]", Box::pin(self.replies(length)).await?.join(" "))
                }
                ("+" | ":", text) => text.to_owned(),
                ("-", _) => line,
                _ => panic!("not a reply: {line:?}"),
            });
        }
        Some(replies)
    }

    async fn line(&mut self) -> Option<String> {
        let mut line = String::new();
        self.stream.read_line(&mut line).await.ok()?;
        self.transcript.record(line.as_str());
        line.strip_suffix("\r\n").map(str::to_owned)
    }
}

fn encode(command: &str) -> String {
    let mut text = format!("*{}\r\n", command.split(' ').count());
    for word in command.split(' ') {
        write!(text, "${}\r\n{word}\r\n", word.len()).expect("a string can grow");
    }
    text
}
