//! The commands that the judge knows, and the meaning of their replies.

use std::fmt;

use crate::work::WorkStep;

/// The errors that promise that a command has had no effect.
const REFUSALS: [&str; 5] = ["TRYAGAIN", "OOM", "EXECABORT", "BUSY", "NOREPLICAS"];

/// A Redis command. No two writes of a history have the same value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Command {
    /// GET.
    Get,
    /// SET.
    Set(u64),
    /// SET with NX.
    SetIfAbsent(u64),
    /// DEL.
    Delete,
    /// INCR.
    Increment,
    /// RPUSH.
    Push(u64),
    /// LPOP.
    Pop,
    /// LRANGE of the whole list. It must be the only command of its operation.
    Range,
}

impl Command {
    pub(super) fn is_write(self) -> bool {
        !matches!(self, Self::Get | Self::Range)
    }

    fn text(self, key: &str) -> String {
        match self {
            Self::Get => format!("GET {key}"),
            Self::Set(value) => format!("SET {key} {value}"),
            Self::SetIfAbsent(value) => format!("SET {key} {value} NX"),
            Self::Delete => format!("DEL {key}"),
            Self::Increment => format!("INCR {key}"),
            Self::Push(value) => format!("RPUSH {key} {value}"),
            Self::Pop => format!("LPOP {key}"),
            Self::Range => format!("LRANGE {key} 0 -1"),
        }
    }
}

/// The way in which a client sends an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// A single command.
    Plain,
    /// MULTI and EXEC.
    Transaction,
    /// EVAL.
    Script,
}

/// Commands that take effect at one instant.
#[derive(Debug, Clone)]
pub struct Operation {
    /// The way in which they are sent.
    pub form: Form,
    /// Each command, after the index of its key in the group: 0 or 1.
    pub commands: Vec<(usize, Command)>,
    /// Virtual time that a transaction or script spends before its last command.
    pub work: Option<WorkStep>,
}

impl Operation {
    /// Returns a single command on a group's first key.
    pub fn plain(command: Command) -> Self {
        Self::new(Form::Plain, &[(0, command)])
    }

    /// Returns an operation that takes no virtual time.
    pub fn new(form: Form, commands: &[(usize, Command)]) -> Self {
        Self {
            form,
            commands: commands.to_vec(),
            work: None,
        }
    }

    /// True if any of its commands can change a key.
    pub fn is_write(&self) -> bool {
        self.commands.iter().any(|it| it.1.is_write())
    }

    /// Returns the same commands as a *decision*, which only the region that serves their keys may
    /// run. A script always is one.
    #[must_use]
    pub(super) fn into_decision(self) -> Self {
        use Command::{Delete, Increment, Pop, SetIfAbsent};
        let decides = |it: &(_, Command)| matches!(it.1, SetIfAbsent(_) | Delete | Increment | Pop);
        if self.commands.iter().any(decides) {
            self
        } else {
            Self {
                form: Form::Script,
                ..self
            }
        }
    }

    /// Returns its commands, separated by `"; "`. Single spaces separate their arguments.
    pub(super) fn pipeline(&self, keys: &[String; 2]) -> String {
        match self.form {
            Form::Plain => self.texts(keys).concat(),
            Form::Transaction => format!("MULTI; {}; EXEC", self.texts(keys).join("; ")),
            Form::Script => {
                let call = |text: &String| {
                    let call = format!("redis.call('{}')", text.replace(' ', "','"));
                    call.replace("'A'", "KEYS[1]").replace("'B'", "KEYS[2]")
                };
                let texts = self.texts(&["A", "B"].map(str::to_owned));
                let calls: Vec<_> = texts.iter().map(call).collect();
                format!("EVAL return{{{}}} 2 {}", calls.join(","), keys.join(" "))
            }
        }
    }

    /// Returns a shorter form of the pipeline, for people.
    pub(super) fn describe(&self, keys: &[String; 2]) -> String {
        let commands = self.texts(keys).join("; ");
        match self.form {
            Form::Plain => commands,
            Form::Transaction => format!("MULTI {{{commands}}}"),
            Form::Script => format!("EVAL {{{commands}}}"),
        }
    }

    fn texts(&self, keys: &[String; 2]) -> Vec<String> {
        let commands = self.commands.iter();
        let mut texts: Vec<_> = commands.map(|(key, it)| it.text(&keys[*key])).collect();
        if let Some(work) = self.work {
            texts.insert(texts.len() - 1, work.to_string());
        }
        texts
    }
}

/// What a client has learned about its operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The scalars of the reply, separated by spaces.
    Answered(String),
    /// An error with this code says that nothing was applied.
    Refused(String),
    /// The reply was INDOUBT. A write may have been applied, or may be later.
    InDoubt,
    /// The connection has ended, or the client still waits. That means the same as INDOUBT.
    NoReply,
    /// No failure justifies this reply. The judge rejects it, whatever was applied.
    Unexpected(String),
}

impl Outcome {
    /// Reads the replies to a pipeline, which `"; "` separates. Each is `nil`, a scalar's text, or
    /// `[A B]`, and an error keeps its `-`.
    pub fn of(replies: Option<&str>) -> Self {
        let Some(replies) = replies else {
            return Self::NoReply;
        };
        let mut words = replies.split([' ', '[', ']']);
        if words.any(|it| it == "-INDOUBT") {
            return Self::InDoubt;
        }
        let result = replies.strip_prefix("OK; ").unwrap_or(replies);
        let result = result.trim_start_matches("QUEUED; ");
        let words = result.split([' ', '[', ']']);
        let words: Vec<_> = words
            .filter(|it| !it.is_empty() && !it.starts_with("work:"))
            .collect();
        let code = result.strip_prefix('-').and_then(|it| it.split(' ').next());
        match code {
            Some(code) if REFUSALS.contains(&code) => Self::Refused(code.to_owned()),
            // An error inside an array leaves half of a transaction.
            _ if words.iter().any(|it| it.starts_with('-')) => Self::Unexpected(replies.to_owned()),
            _ => Self::Answered(words.join(" ")),
        }
    }

    /// True if the operation has run, and the client has its result.
    pub fn is_answered(&self) -> bool {
        matches!(self, Self::Answered(_))
    }

    /// True unless the client knows whether its operation was applied.
    pub fn is_unknown(&self) -> bool {
        !matches!(self, Self::Answered(_) | Self::Refused(_))
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Answered(text) if text.is_empty() => "(empty)",
            Self::Answered(text) | Self::Refused(text) | Self::Unexpected(text) => text,
            Self::InDoubt => "INDOUBT",
            Self::NoReply => "(no reply)",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_is_classified_by_its_result() {
        let outcome = |replies| Outcome::of(Some(replies));
        assert_eq!(
            outcome("OK; QUEUED; QUEUED; QUEUED; [3 work:1:0:200 OK]"),
            Outcome::Answered("3 OK".to_owned())
        );
        assert_eq!(
            outcome("OK; QUEUED; -TRYAGAIN no home; try later"),
            Outcome::Refused("TRYAGAIN".to_owned())
        );
        assert_eq!(outcome("OK; QUEUED; [-INDOUBT lost]"), Outcome::InDoubt);
        for replies in ["-ERR what", "OK; QUEUED; QUEUED; [1 -TRYAGAIN no owner]"] {
            assert_eq!(outcome(replies), Outcome::Unexpected(replies.to_owned()));
        }
    }
}
