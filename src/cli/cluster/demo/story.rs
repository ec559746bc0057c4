//! The storyline of `causet demo`. In the first part, clients write a question and a reply while
//! one replica is paused, and then read from that replica. The second part, about counters, is in
//! [`counting`].

mod counting;

use std::time::Duration;

use hyper::Method;
use tokio::time::{Instant, sleep};

use super::transcript::{LabelledMetadata, Step, Transcript};
use crate::cli::cluster::process::ReplicaProcess;
use crate::cli::cluster::readiness::Prober;
use crate::cli::output::{self};
use crate::core::id::Address;
use crate::prose::and_list;
use crate::tools::admin::{AdminClient, KeyRequest, KeyResponse};

/// The pause after each paragraph of narration.
const READING_PAUSE: Duration = Duration::from_secs(5);
/// The longest time that the demo waits for the replicas in any one step. They normally need a few
/// seconds at most.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the demo waits between sending requests to the paused replica and resuming it. The
/// requests must reach the replica's socket in this time.
const DELIVERY_TIME: Duration = Duration::from_millis(200);

const QUESTION_JSON: &str = r#""Where do we eat?""#;
const REPLY_JSON: &str = r#""At the harbour!""#;

/// The causal metadata that a client holds, or `None` if the client has seen no response yet.
type Seen = Option<LabelledMetadata>;

struct Story {
    client: AdminClient,
    transcript: Transcript,
    /// True if the demo pauses after each paragraph, so that the user has time to read it.
    is_paced: bool,
}

/// Runs the script on three ready replicas. The error describes the step that went wrong.
pub(super) async fn run(replicas: &[ReplicaProcess], is_paced: bool) -> Result<(), String> {
    let [a, b, c] = replicas else {
        return Err("the demo needs three replicas".to_owned());
    };
    let mut story = Story {
        client: AdminClient::new().without_timeout(),
        transcript: Transcript::default(),
        is_paced,
    };
    let introduction = format!(
        "Three replicas of one store, each in its own process. All accept reads and writes:\n\n    \
         A http://{}\n    B http://{}\n    C http://{}",
        a.address, b.address, c.address
    );
    story.narrate(&introduction).await?;
    let announcement = format!(
        "C is paused (kill -STOP {}). A and B notice, and continue without it.",
        c.pid
    );
    story.narrate(&announcement).await?;
    pause(c, &[a.address, b.address]).await?;
    let cleo = story.question_and_reply(a.address, b.address).await?;
    story.read_at_stale_replica(c, cleo.as_ref()).await?;
    story
        .read_after_catching_up(c.address, cleo.as_ref())
        .await?;
    story.count_apart([a, b, c]).await?;
    story
        .show_agreement([a.address, b.address, c.address])
        .await?;
    print("\nTry it yourself with causet cluster, or test a cluster with causet verify.\n")
}

impl Story {
    /// Prints a paragraph, and leaves time to read it.
    async fn narrate(&self, text: &str) -> Result<(), String> {
        print(&format!("\n{text}\n"))?;
        if self.is_paced {
            sleep(READING_PAUSE).await;
        }
        Ok(())
    }

    /// Sends a request without printing it.
    async fn send(&self, step: &Step<'_>) -> Result<KeyResponse, String> {
        let node = step.to.into();
        let request = step.full_request();
        let response = self.client.send_key_request(&node, &request).await;
        response.map_err(|error| format!("no response from {node}: {error}"))
    }

    /// Prints a request and its response, and fails unless the status is `expected`.
    fn show(
        &mut self,
        step: &Step<'_>,
        response: &KeyResponse,
        expected: u16,
    ) -> Result<Seen, String> {
        let seen = self.transcript.print(step, response);
        let seen = seen.map_err(|error| error.to_string())?;
        match response.http.status {
            status if status == expected => Ok(seen),
            status => Err(format!(
                "expected status {expected}, but got {status}; please try again"
            )),
        }
    }

    async fn send_and_show(&mut self, step: Step<'_>, expected: u16) -> Result<Seen, String> {
        let response = self.send(&step).await?;
        self.show(&step, &response, expected)
    }

    /// Writes the question at replica `a` and the reply to that question at replica `b`. Returns
    /// the metadata of the client Cleo, who has read the reply.
    async fn question_and_reply(&mut self, a: Address, b: Address) -> Result<Seen, String> {
        self.narrate(
            "Ann asks a question at A. The response has causal-metadata, V1, which records what \
             she has seen.",
        )
        .await?;
        self.send_and_show(put(a, "question", QUESTION_JSON, None), 201)
            .await?;
        wait_until("B has the question", async || {
            let response = self.send(&get(b, "question", None)).await;
            response.is_ok_and(|response| response.http.status == 200)
        })
        .await?;
        self.narrate(
            "Bob reads the question at B, and replies there. He sends his metadata, V2, so the \
             reply depends on the question.",
        )
        .await?;
        let bob = self.send_and_show(get(b, "question", None), 200).await?;
        self.send_and_show(put(b, "reply", REPLY_JSON, bob.as_ref()), 201)
            .await?;
        self.narrate("Cleo reads the reply at B.").await?;
        self.send_and_show(get(b, "reply", None), 200).await
    }

    /// Resumes the paused replica `c` and asks `c` for the key `question`, whose write `c` has
    /// missed. The client Cleo has read the reply to that question, so she gets 503. A client
    /// without metadata gets 404.
    async fn read_at_stale_replica(
        &mut self,
        c: &ReplicaProcess,
        cleo: Option<&LabelledMetadata>,
    ) -> Result<(), String> {
        self.narrate(
            "C resumes (kill -CONT). It has missed both writes. Cleo asks it for the question.",
        )
        .await?;
        let by_cleo = get(c.address, "question", cleo);
        let by_newcomer = get(c.address, "question", None);
        // Both requests are already waiting when C resumes, so C cannot have caught up yet.
        let (to_cleo, to_newcomer, resumed) =
            tokio::join!(self.send(&by_cleo), self.send(&by_newcomer), async {
                sleep(DELIVERY_TIME).await;
                resume(c)
            });
        resumed?;
        self.show(&by_cleo, &to_cleo?, 503)?;
        self.narrate(
            "C does not have the question, but V4 tells it that it has missed something. So it \
             lists the missing writes, instead of claiming that the question does not exist.\n\n\
             Only a client that has seen nothing gets a 404, which contradicts nothing that it \
             knows. An eventually consistent store would give Cleo this response too:",
        )
        .await?;
        self.show(&by_newcomer, &to_newcomer?, 404)?;
        Ok(())
    }

    /// Repeats the client Cleo's read at replica `c`, this time waiting until `c` has caught up.
    async fn read_after_catching_up(
        &mut self,
        c: Address,
        cleo: Option<&LabelledMetadata>,
    ) -> Result<(), String> {
        self.narrate("Cleo can ask A or B instead, or wait about three seconds for C to catch up:")
            .await?;
        let mut step = get(c, "question", cleo);
        step.request.wait_s = Some(10);
        let mut response = None;
        wait_until("C has caught up", async || {
            response = self.send(&step).await.ok();
            response.as_ref().is_some_and(|it| it.http.status == 200)
        })
        .await?;
        if let Some(response) = response {
            self.show(&step, &response, 200)?;
        }
        Ok(())
    }

    /// Waits until all replicas hold the same values, and prints each replica's hash of those
    /// values.
    async fn show_agreement(&self, replicas: [Address; 3]) -> Result<(), String> {
        let mut hashes = Vec::new();
        wait_until("all replicas agree", async || {
            hashes.clear();
            for address in replicas {
                let digest = self.client.digest(&address.into()).await;
                hashes.extend(digest.map(|digest| digest.hash));
            }
            hashes.len() == replicas.len() && hashes.iter().all(|hash| *hash == hashes[0])
        })
        .await?;
        let hashes = and_list(hashes);
        self.narrate(&format!(
            "All three agree again. The hashes of their data are {hashes}."
        ))
        .await
    }
}

fn get<'a>(to: Address, key: &'a str, seen: Option<&'a LabelledMetadata>) -> Step<'a> {
    let request = KeyRequest::new(Method::GET, key);
    Step { to, request, seen }
}

fn put<'a>(
    to: Address,
    key: &'a str,
    value_json: &'a str,
    seen: Option<&'a LabelledMetadata>,
) -> Step<'a> {
    let mut request = KeyRequest::new(Method::PUT, key);
    request.value = Some(value_json);
    Step { to, request, seen }
}

/// Pauses `replica`, and waits until the `witnesses` consider it down.
async fn pause(replica: &ReplicaProcess, witnesses: &[Address]) -> Result<(), String> {
    let address = replica.address;
    let witnesses = Prober::plain(witnesses);
    let paused = replica.pause();
    paused.map_err(|error| format!("cannot pause {address}: {error}"))?;
    wait_until(&format!("{address} is considered down"), async || {
        witnesses.see_only_each_other().await
    })
    .await
}

fn resume(replica: &ReplicaProcess) -> Result<(), String> {
    let resumed = replica.resume();
    resumed.map_err(|error| format!("cannot resume {}: {error}", replica.address))
}

async fn wait_until(description: &str, mut holds: impl AsyncFnMut() -> bool) -> Result<(), String> {
    let start = Instant::now();
    while !holds().await {
        if start.elapsed() > WAIT_TIMEOUT {
            return Err(format!(
                "timed out after {WAIT_TIMEOUT:?} waiting until {description}"
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn print(text: &str) -> Result<(), String> {
    output::print(text).map_err(|error| error.to_string())
}
