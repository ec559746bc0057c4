//! Clients that do not read their replies fill a node's budget. The home stays the only node that
//! runs commands, and a command that has had an effect still gets its reply.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;

use super::{SMALL_BUDGETS, counted, home_first};
use crate::support::redis::{self, Client};
use crate::support::waiting::SetOnDrop;
use crate::support::{Cluster, Replica, TIMEOUT, slots, until};

#[test]
fn no_number_repeats_while_slow_readers_leave_the_home_no_room_for_a_relayed_reply() {
    slots::HEAVY.take_slot();
    let cluster = redis::site(2, SMALL_BUDGETS);
    let [home, other] = home_first(&cluster).map(|it| &cluster[it]);
    let page = redis::incompressible(1_500_000);
    Client::of(home).expect_all(&[
        (format!("SET page {page}").as_str(), "OK"),
        ("WAIT 1 0", "1"),
    ]);
    let is_over = &AtomicBool::new(false);
    let count = |mut client: Client| {
        let mut numbers = Vec::new();
        while !is_over.load(SeqCst) {
            let reply = client.call("INCR n");
            numbers.push(reply.number().unwrap_or_else(|| panic!("{reply}")));
        }
        numbers
    };
    let mut numbers = thread::scope(|scope| {
        let guard = SetOnDrop(is_over);
        let clients = [home, other, home, other].map(Client::of);
        let counters = clients.map(|it| scope.spawn(move || count(it)));
        let mut reader = Client::of(other);
        let mut read_page = || {
            let reply = reader.call("GET page");
            let is_right = reply.code() == Some("TRYAGAIN") || reply.bytes() == page.as_bytes();
            assert!(is_right, "{reply:?}");
        };
        let mut slow_readers = Vec::new();
        until(4 * TIMEOUT, "the home lacks room", || {
            let mut slow = Client::of(home);
            slow.send("GET page\r\n".repeat(20)).unwrap();
            slow_readers.push(slow);
            read_page();
            counted(other, &["relays_total", "refused"]) > 0
        });
        let drawn = || counted(home, &["commands_total", "INCR"]);
        let goal = drawn() + 1_000;
        until(4 * TIMEOUT, "the counters go on", || {
            read_page();
            drawn() >= goal
        });
        drop(guard);
        counters.map(|it| it.join().unwrap()).concat()
    });
    numbers.sort_unstable();
    let first_wrong = (1..)
        .zip(numbers)
        .find(|(expected, drawn)| expected != drawn);
    assert_eq!(first_wrong, None);
    assert_eq!(counted(other, &["commands_total", "INCR"]), 0);
}

/// Starts a site of two nodes, and stores a `page` of 1.5 MB.
fn site_with_page() -> (Cluster, String) {
    slots::HEAVY.take_slot();
    let settings = [SMALL_BUDGETS, &[("redis-db", "2=queue:east")]].concat();
    let cluster = redis::site(2, &settings);
    let page = redis::incompressible(1_500_000);
    Client::of(&cluster[0]).run_all([format!("SET page {page}")]);
    (cluster, page)
}

/// Returns clients whose unread replies leave `node` no room for another page.
fn fill_budget(node: &Replica) -> Vec<Client> {
    let mut readers = Vec::new();
    until(4 * TIMEOUT, "the node lacks room", || {
        for _ in 0..4 {
            let mut slow = Client::of(node);
            slow.send("GET page\r\n".repeat(20)).unwrap();
            readers.push(slow);
        }
        Client::of(node).call("GET page").code() == Some("TRYAGAIN")
    });
    readers
}

#[test]
fn each_large_job_reaches_its_worker_through_a_node_without_room() {
    let (cluster, job) = site_with_page();
    let [home, other] = home_first(&cluster).map(|it| &cluster[it]);
    let pops = ["RPOP jobs", "BRPOPLPUSH jobs active 0"].repeat(3);
    let mut producer = Client::of(home).select(2);
    for _ in &pops {
        producer.run_all([format!("LPUSH jobs {job}")]);
    }
    let _readers = fill_budget(other);
    let mut worker = Client::of(other).select(2);
    for pop in pops {
        assert!(worker.call(pop).bytes() == job.as_bytes(), "{pop}");
    }
    worker.expect("LLEN jobs", "0");
}

#[test]
fn a_transaction_or_script_that_has_written_goes_on_without_room_for_what_it_reads() {
    let (cluster, page) = site_with_page();
    let nodes = home_first::<2>(&cluster).map(|it| &cluster[it]);
    let script = "redis.call('DECR', KEYS[1]) local page = redis.call('GET', KEYS[3]) \
                  redis.call('INCR', KEYS[2]) return #page";
    let _readers = nodes.map(fill_budget);
    for node in nodes {
        let mut client = Client::of(node);
        let replies = client.pipeline(["MULTI", "DECR a", "GET page", "INCR b", "EXEC"]);
        assert!(replies[4].items()[1].bytes() == page.as_bytes());
        assert_eq!(client.eval(script, "3 a b page").number(), Some(1_500_000));
    }
    Client::of(nodes[0]).expect("MGET a b", "[-4 4]");
}

#[test]
fn a_reply_beyond_its_limit_stops_no_write_of_another_key_and_destroys_nothing_unread() {
    let (cluster, _) = site_with_page();
    for node in home_first::<2>(&cluster).map(|it| &cluster[it]) {
        let mut client = Client::of(node);
        for last in ["INCR b", "DEL page"] {
            let reads = ["GET page"; 30];
            let commands = [&["MULTI", "DECR a"][..], &reads, &[last, "EXEC"]].concat();
            let replies = client.pipeline(commands);
            let results = replies.last().unwrap().items();
            assert!(results.iter().any(|it| it.code() == Some("UNSUPPORTED")));
        }
    }
    let mut client = Client::of(&cluster[0]);
    client.expect_all(&[("GET b", "2"), ("EXISTS page", "1")]);
}

#[test]
fn transactions_and_scripts_stay_whole_while_their_own_replies_exceed_the_budget() {
    const CLIENTS: usize = 12;
    let (cluster, page) = site_with_page();
    let nodes = home_first::<2>(&cluster).map(|it| &cluster[it]);
    Client::of(nodes[0]).run_all((0..CLIENTS).map(|it| format!("COPY page own{it}")));
    let _readers = fill_budget(nodes[0]);
    let script = "redis.call('DECR', KEYS[1]) local page = redis.call('GET', KEYS[3]) \
                  redis.call('INCR', KEYS[2]) return page";
    let transfer = |number: usize| {
        let mut client = Client::of(nodes[number % 2]);
        let replies = client.pipeline([
            "MULTI".to_owned(),
            format!("DECR a{number}"),
            format!("GET own{number}"),
            format!("GETDEL own{number}"),
            format!("INCR b{number}"),
            "EXEC".to_owned(),
        ]);
        let results = replies[5].items();
        assert!(
            [1, 2]
                .iter()
                .all(|it| results[*it].bytes() == page.as_bytes())
        );
        let reply = client.eval(script, &format!("3 a{number} b{number} page"));
        assert!(reply.bytes() == page.as_bytes());
        client.expect(&format!("MGET a{number} b{number}"), "[-2 2]");
    };
    thread::scope(|scope| {
        for number in 0..CLIENTS {
            scope.spawn(move || transfer(number));
        }
    });
}
