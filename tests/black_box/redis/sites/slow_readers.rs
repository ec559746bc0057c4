//! A home without room for a reply stays the only node that runs commands.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;

use super::{SMALL_BUDGETS, counted, home_first};
use crate::support::redis::{self, Client};
use crate::support::waiting::SetOnDrop;
use crate::support::{TIMEOUT, slots, until};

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
