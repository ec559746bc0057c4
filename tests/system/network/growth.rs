//! Two regions of two nodes grow to three of three and shrink again, by the commands and their
//! printed steps, while each region's application saves sessions and runs jobs through `HAProxy`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{self, JoinHandle};

use crate::rigs::haproxy::{self, Haproxy};
use crate::support::deployment::Deployment;
use crate::support::redis::{Client, Reply};
use crate::support::waiting::pause;
use crate::support::{Endpoint, TIMEOUT, eventually, ports, slots, until};

/// A connection that is opened again after any failure.
struct Connection {
    endpoint: Endpoint,
    database: u8,
    client: Option<Client>,
}

impl Connection {
    /// Repeats `command` until it succeeds.
    fn call(&mut self, command: &str) -> Reply {
        let arguments: Vec<_> = command.split(' ').collect();
        eventually(4 * TIMEOUT, command, || {
            let open = || {
                let mut client = Client::open(&self.endpoint, TIMEOUT)?;
                client
                    .try_call(&["SELECT", &self.database.to_string()])
                    .map(|_| client)
            };
            let mut client = self
                .client
                .take()
                .map_or_else(open, Ok)
                .map_err(|it| it.to_string())?;
            let reply = client.try_call(&arguments).map_err(|it| it.to_string())?;
            self.client = Some(client);
            if reply.code().is_some() {
                Err(reply.to_string())
            } else {
                Ok(reply)
            }
        })
    }
}

/// The machine of one region's application.
struct Application {
    is_over: Arc<AtomicBool>,
    rounds: Arc<AtomicU64>,
    thread: JoinHandle<()>,
}

impl Application {
    /// In each round, saves a session, pushes a job, and runs the job of the round before. A queue
    /// is thus never empty, and a job that is lost stops the rounds.
    fn start(region: &'static str, endpoint: &Endpoint, database: u8) -> Self {
        let (is_over, rounds) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
        let (stops, count) = (is_over.clone(), rounds.clone());
        let [mut sessions, mut jobs] = [0, database].map(|database| Connection {
            endpoint: endpoint.clone(),
            database,
            client: None,
        });
        let thread = thread::spawn(move || {
            let mut waiting = BTreeSet::new();
            while !stops.load(SeqCst) || !waiting.is_empty() {
                if !stops.load(SeqCst) {
                    let round = count.load(SeqCst);
                    sessions.call(&format!("SETEX {region}:{round} 9000 user"));
                    jobs.call(&format!("LPUSH jobs {round}"));
                    waiting.insert(round.to_string());
                    count.fetch_add(1, SeqCst);
                }
                while waiting.len() > usize::from(!stops.load(SeqCst)) {
                    jobs.call("BLMOVE jobs running RIGHT LEFT 1");
                    let running = jobs.call("LRANGE running 0 -1");
                    assert!(
                        !running.items().is_empty(),
                        "{region} has lost one of {waiting:?}"
                    );
                    for job in running.items() {
                        waiting.remove(&job.to_string());
                    }
                    jobs.call("DEL running");
                }
                pause();
            }
        });
        Self {
            is_over,
            rounds,
            thread,
        }
    }

    fn await_progress(&self) {
        let before = self.rounds.load(SeqCst);
        until(4 * TIMEOUT, "the application works", || {
            assert!(!self.thread.is_finished());
            self.rounds.load(SeqCst) > before + 2
        });
    }

    /// Lets the worker finish, and returns the number of sessions.
    fn stop(self) -> u64 {
        self.is_over.store(true, SeqCst);
        self.thread.join().unwrap();
        self.rounds.load(SeqCst)
    }
}

/// Each region's `HAProxy`, with its port and its processes from before a reload.
#[derive(Default)]
struct Balancers(BTreeMap<String, (u16, Vec<Haproxy>)>);

impl Balancers {
    fn load(&mut self, name: &str, text: &str) {
        let (port, processes) = self
            .0
            .entry(name.to_owned())
            .or_insert_with(|| (ports::take(), Vec::new()));
        let new = Haproxy::spawn(text, |mut command| {
            command.env("REDIS_BIND", ports::loopback(*port).to_string());
            if let Some(old) = processes.last() {
                command.args(["-sf", &old.process.pid().to_string()]);
            }
            command
        });
        if let Some(old) = processes.last() {
            old.process.await_stderr_line("stopped");
        }
        processes.push(new);
    }

    fn endpoint(&self, deployment: &Deployment, region: &str) -> Endpoint {
        deployment.endpoint(ports::loopback(self.0[&format!("haproxy-{region}.cfg")].0))
    }
}

#[test]
fn two_regions_of_two_nodes_grow_to_three_of_three_and_shrink_again_without_a_loss_or_a_restart() {
    slots::HEAVY.take_slot();
    let Some(()) = haproxy::require() else {
        return;
    };
    let mut deployment = Deployment::start("east=@2,@3 west=@4,@5");
    let mut balancers = Balancers::default();
    let mut applications = BTreeMap::new();
    for (region, database) in [("east", 2), ("west", 3)] {
        let name = format!("haproxy-{region}.cfg");
        balancers.load(&name, &deployment.read(&name));
        let endpoint = balancers.endpoint(&deployment, region);
        applications.insert(region, Application::start(region, &endpoint, database));
    }
    let staying = ["127.0.0.3", "127.0.0.4"].map(|it| (it, deployment.nodes[it].pid()));
    let mut sessions = BTreeMap::new();
    for change in [
        "node add east=@6",
        "node add west=@7",
        "region add north=@8,@9,@10",
        "region remove north",
        "node remove @2",
        "node remove @5",
    ] {
        if change == "region remove north" {
            assert_eq!(deployment.nodes.len(), 9);
            deployment.run(change).expect_code(1);
            sessions.insert("north", applications.remove("north").unwrap().stop());
            eventually(TIMEOUT, "north's queue is empty", || {
                let output = deployment.run("region remove north --dry-run");
                (output.code == Some(0)).ok_or(output)
            });
        }
        deployment.change(change, |name, text| balancers.load(name, &text));
        if change.starts_with("region add") {
            let endpoint = balancers.endpoint(&deployment, "north");
            applications.insert("north", Application::start("north", &endpoint, 15));
        }
        applications.values().for_each(Application::await_progress);
    }

    sessions.extend(
        applications
            .into_iter()
            .map(|(region, it)| (region, it.stop())),
    );
    assert_eq!(deployment.nodes.len(), 4);
    for (host, pid) in staying {
        let node = deployment.nodes.get_mut(host).unwrap();
        assert_eq!((node.pid(), node.exit_status()), (pid, None));
    }
    for (node, (region, count)) in [6, 7]
        .into_iter()
        .flat_map(|node| sessions.iter().map(move |it| (node, it)))
    {
        let mut client = deployment.client(node);
        eventually(TIMEOUT, "the new node has all sessions", || {
            let found = client.call(&format!("KEYS {region}:*")).items().len() as u64;
            (found == *count).ok_or((region, found, count))
        });
    }
}
