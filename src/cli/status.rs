//! `causet status`: a one-screen summary of a cluster. The exit code tells whether the cluster is
//! healthy.
//!
//! [`gather`] gets the members' reports, [`crate::status`] runs the health checks on those reports,
//! and [`render`] formats the result.

mod gather;
mod render;

use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::time::Duration;

use tokio::time::sleep;

use self::render::LinkDetail;
use super::node_args::{NodeArgs, warn_of_exposure};
use super::output::{Colours, print};
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, exit_after, fail};
use crate::status::diagnosis::Diagnosis;
use crate::status::json::as_json;
use crate::status::snapshot::ClusterSnapshot;
use crate::terminal::escape;
use crate::time::{SystemClock, WallClock};
use crate::tools::admin::with_hint;

const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// The ANSI sequence that moves the cursor to the top left and clears the screen.
const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";

/// Show the health of a cluster: which replicas are up, down or behind
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Refresh every 2 s, until Ctrl-C
    #[arg(long)]
    watch: bool,
    /// Print JSON, on one line
    #[arg(long)]
    json: bool,
    /// List every link with its state, round trip, replication lag and encryption; JSON always has
    /// them
    #[arg(long)]
    links: bool,
}

const AFTER_HELP: &str = "\
The first line says whether the cluster is well, and if not, what to do next. A line that starts \
with \"warning:\" does not change that result. DELETES counts the tombstones kept for \
replicas that may have missed a delete. STORE is the size of the keys and values, and MEMORY is \
the resident memory of the process. MAX-RTT is the longest round trip from the replica to a peer, \
and MAX-LAG is the longest time for which a peer has lacked one of the replica's writes. ENCRYPTED \
counts the replica's links that the cluster secret encrypts. COPIED counts the slots (parts of \
the key space) of a replica that is still copying. A replica is away if the others have stopped \
waiting for it by themselves; it counts as down.

A token needs the grant monitor.

Exit codes: 0 well, 1 not well or no node responds, 2 bad arguments.";

pub(super) fn run(args: &StatusArgs, variables: &Variables) -> ExitCode {
    let colours = Colours::for_stdout(variables);
    let candidates = match args.node.candidates(variables) {
        Ok(candidates) => candidates,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    block_on(async {
        loop {
            let target = candidates.choose().await;
            let responses = gather::gather(&target.client(), &target.node).await;
            warn_of_exposure(&target.credentials);
            let (text, is_well) = match responses {
                Ok(responses) => {
                    let cluster = ClusterSnapshot::new(&responses, SystemClock.now_ms());
                    report(&cluster, args, colours)
                }
                Err(error) if args.watch => (
                    format!("not well: {}\n", escape::line(&with_hint(&error))),
                    false,
                ),
                Err(error) => return fail(FAILED, &with_hint(&error)),
            };
            if !args.watch {
                let code = if is_well { 0 } else { FAILED };
                return exit_after(print(&text), code.into());
            }
            let clear = if io::stdout().is_terminal() {
                CLEAR_SCREEN
            } else {
                ""
            };
            let printed = print(&format!("{clear}{text}"));
            if printed.is_err() {
                return exit_after(printed, FAILED.into());
            }
            sleep(WATCH_INTERVAL).await;
        }
    })
}

/// Returns the text to print, and a flag that is true if the cluster has no problems.
fn report(cluster: &ClusterSnapshot, args: &StatusArgs, colours: Colours) -> (String, bool) {
    let diagnosis = Diagnosis::of(cluster);
    let detail = if args.links {
        LinkDetail::All
    } else {
        LinkDetail::Unsteady
    };
    let text = if args.json {
        escape::json(&as_json(cluster, &diagnosis).to_string()) + "\n"
    } else {
        render::as_text(cluster, &diagnosis, detail, colours)
    };
    (text, diagnosis.is_well())
}

#[cfg(test)]
mod tests {
    //! Tests the problems that `causet status` finds and prints, using made-up cluster snapshots.

    mod links;
    mod security;
    mod settings;
    mod sites;
    mod zones;

    use super::render::{LinkDetail, as_text};
    use crate::cli::output::Colours;
    use crate::core::id::Address;
    use crate::status::diagnosis::Diagnosis;
    use crate::status::finding::Finding;
    use crate::status::gauges::Gauges;
    use crate::status::json::as_json;
    use crate::status::snapshot::{ClusterSnapshot, ReplicaSnapshot, ReplicaState};

    fn address(n: usize) -> Address {
        format!("10.0.0.{}:1", n + 1).parse().unwrap()
    }

    /// Returns a cluster with one replica for each entry of `metrics`. All are up and own shard
    /// `s0`.
    fn cluster(metrics: &[&str]) -> ClusterSnapshot {
        let replica = |(n, text): (usize, &&str)| {
            let mut replica = ReplicaSnapshot {
                address: address(n),
                state: ReplicaState::Up,
                is_away: false,
                is_stalled: false,
                shard: Some("s0".to_owned()),
                missing_for_s: None,
                gauges: Gauges::default(),
                zone: None,
                lag: None,
                unseen_peers: Vec::new(),
                diverges_from: None,
                lacks_digest: false,
                digest: None,
                denial: None,
            };
            replica.set_gauges(Gauges::of_text(text));
            replica
        };
        ClusterSnapshot {
            selected: address(0),
            replicas: metrics.iter().enumerate().map(replica).collect(),
            shard_count: 1,
            copy_progress: None,
            only_selected_is_reachable: false,
            stable_age_s: Some(1),
            now_ms: 0,
        }
    }

    /// Like [`cluster`], with the metrics of replica `n` from `metrics(n)`.
    fn cluster_of(replicas: usize, metrics: impl Fn(usize) -> String) -> ClusterSnapshot {
        let metrics: Vec<String> = (0..replicas).map(metrics).collect();
        cluster(&metrics.iter().map(String::as_str).collect::<Vec<_>>())
    }

    fn text_of(snapshot: &ClusterSnapshot, detail: LinkDetail) -> String {
        as_text(snapshot, &Diagnosis::of(snapshot), detail, Colours::NONE)
    }

    #[track_caller]
    fn only_problem(snapshot: &ClusterSnapshot) -> Finding {
        let problems = Diagnosis::of(snapshot).problems;
        assert_eq!(problems.len(), 1, "{problems:?}");
        problems[0].clone()
    }

    #[test]
    fn gauges_at_their_idle_values_report_no_problem() {
        let text = "causet_replica_differs{peer=\"10.0.0.2:1\"} 0\ncauset_merge_pending 0\n\
                    causet_clock_overruled_seconds 0\ncauset_clock_entries 100000\n\
                    causet_peer_refused{found=\"a\",peer=\"10.0.0.9:1\",reason=\"cluster\"} 0\n";
        let Diagnosis { problems, warnings } = Diagnosis::of(&cluster(&[text, ""]));
        assert_eq!((problems, warnings), (vec![], vec![]));
    }

    #[test]
    fn a_differing_pair_is_reported_once_from_all_sources() {
        let first = "causet_replica_differs{peer=\"10.0.0.2:1\"} 1\n";
        let second = "causet_replica_differs{peer=\"10.0.0.1:1\"} 1\n";
        let alone = only_problem(&cluster(&["", second]));
        let what = "10.0.0.1:1 and 10.0.0.2:1 have the same writes, but different values";
        assert_eq!(alone.what, what);
        assert!(alone.next.contains("full repair"), "{alone:?}");
        for metrics in [[first, second], ["", ""]] {
            let mut snapshot = cluster(&metrics);
            snapshot.replicas[0].diverges_from = Some(address(1));
            snapshot.replicas[1].diverges_from = Some(address(0));
            let problem = only_problem(&snapshot);
            assert_eq!(problem.what, what);
            assert_eq!(problem == alone, !metrics[0].is_empty());
        }
    }

    #[test]
    fn a_merge_is_one_problem_that_names_its_replicas() {
        let merging = "causet_merge_pending 1\n";
        let problem = only_problem(&cluster(&[merging, "", merging]));
        let what = "returning data is being merged at 10.0.0.1:1 and 10.0.0.3:1";
        assert_eq!(problem.what, what);
    }

    #[test]
    fn every_shard_without_an_owner_up_is_named_even_if_its_owners_are_forgotten() {
        let mut snapshot = cluster(&["", ""]);
        snapshot.shard_count = 2;
        let problem = only_problem(&snapshot);
        assert_eq!(problem.what, "no replica of s1 is up");
        assert!(problem.next.contains("forgotten"), "{problem:?}");
        for replica in &mut snapshot.replicas {
            replica.state = ReplicaState::Down;
        }
        let all = Diagnosis::of(&snapshot).problems;
        assert_eq!(all[0].what, "no replica of s0 is up");
        assert!(all[0].next.starts_with("start them again"), "{all:?}");
        assert_eq!(all[1], problem);
    }

    #[test]
    fn a_foreign_cluster_is_named_once() {
        let text = r#"causet_peer_refused{found="a, \"b\"",peer="10.0.0.9:1",reason="cluster"} 1"#;
        let problem = only_problem(&cluster(&[text, text]));
        let what =
            r#"messages to or from 10.0.0.9:1 are refused: another cluster, "a, \"b\"", is there"#;
        assert_eq!(problem.what, what);
    }

    #[test]
    fn misdirected_messages_are_reported_with_both_addresses() {
        let text = r#"causet_peer_refused{found="b:1",peer="a:1",reason="receiver"} 1"#;
        let Finding { what, next } = only_problem(&cluster(&[text, text]));
        assert!(what.contains("a:1 are misdirected") && what.ends_with("b:1"));
        assert!(next.contains("DNS"), "{next}");
    }

    #[test]
    fn an_overruled_clock_is_reported_in_either_direction() {
        for (seconds, words) in [(86_400, "24 h ahead of"), (-90, "90 s behind")] {
            let text = format!("causet_clock_overruled_seconds {seconds}\n");
            let problem = only_problem(&cluster(&["", &text]));
            let start = format!("the clock of 10.0.0.2:1 is {words} the majority");
            assert!(problem.what.starts_with(&start), "{problem:?}");
        }
    }

    #[test]
    fn a_large_vector_clock_is_a_warning_and_stays_well() {
        let snapshot = cluster(&["causet_clock_entries 100001\n", ""]);
        let diagnosis = Diagnosis::of(&snapshot);
        let what = "the vector clock of 10.0.0.1:1 has 100001 entries";
        let json = as_json(&snapshot, &diagnosis);
        assert_eq!(json["well"], true);
        assert_eq!(json["warnings"][0]["what"], what);
        let text = text_of(&snapshot, LinkDetail::Unsteady);
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].starts_with("well: "), "{text}");
        assert!(
            lines[1].starts_with(&format!("warning: {what}; ")),
            "{text}"
        );
    }
}
