//! Compares all that two subscribers get, one at the home and one at another node.

use std::collections::BTreeSet;

use super::commands::{Command, name};
use super::{Pair, STATEFUL_COMMANDS, commands_of, generator_for, number_from};
use crate::support::redis::{self, Client, Reply, encode};
use crate::support::{Cluster, TIMEOUT, ports, slots};

const FOR_SUBSCRIBERS: &str = "\
SUBSCRIBE $s; subscribe $s $h $s; PSUBSCRIBE $pattern; PSUBSCRIBE $pattern $pattern; UNSUBSCRIBE $s $h
PUNSUBSCRIBE $pattern; UNSUBSCRIBE|PUNSUBSCRIBE; SUBSCRIBE|PSUBSCRIBE; PING; PING $value; GET $s; RESET";

const FOR_PUBLISHERS: &str = "\
PUBLISH $s $value; PUBLISH $s $value; PUBLISH $h $value; PUBLISH $s; SELECT 0|1; PUBSUB NUMSUB $s $h; PUBSUB NUMPAT
PUBSUB CHANNELS a*|h?1
EVAL return(redis.call('PUBLISH',ARGV[1],ARGV[2])) 0 $s $value";

/// Asserts that both servers have sent the same, apart from the order that Redis leaves open.
fn compare_input([causet, redis]: &mut [Client; 2], cause: &Command) {
    let mut reference = Vec::new();
    let mut reply = redis.call("PING end");
    while !["end", "[pong end]"].contains(&reply.to_string().as_str()) {
        reference.push(std::mem::replace(&mut reply, redis.receive().unwrap()));
    }
    let own = reference
        .iter()
        .map(|_| causet.receive().unwrap())
        .collect();
    let text = cause.join(&b' ').escape_ascii().to_string();
    assert_eq!(
        normalized(own, cause),
        normalized(reference, cause),
        "{text}"
    );
    assert_eq!(causet.call("PING end"), reply, "{text}");
}

fn normalized(mut replies: Vec<Reply>, cause: &Command) -> (Vec<Reply>, BTreeSet<Reply>) {
    let mut names = BTreeSet::new();
    match name(cause).as_str() {
        "publish" | "eval" => replies.sort(),
        "unsubscribe" | "punsubscribe" if cause.len() == 1 => {
            for reply in &mut replies {
                if let Reply::Aggregate(_, items) = reply {
                    names.insert(items.remove(1));
                }
            }
        }
        _ => {}
    }
    (replies, names)
}

fn compare_in(protocol: u64) {
    slots::HEAVY.take_slot();
    compare_at(&redis::site(2, &[]), protocol);
}

pub(super) fn compare_at(cluster: &Cluster, protocol: u64) {
    let Some(mut publishers) = Pair::start(&cluster[0]) else {
        return;
    };
    let port = publishers.redis.call("CONFIG GET port").items()[1].to_string();
    let reference = ports::loopback(port.parse().unwrap()).into();
    let greet = |client: &mut Client| client.run_all([format!("HELLO {protocol}")]);
    let mut subscribers = [0, 1].map(|it| {
        [
            Client::of(&cluster[it]),
            Client::open(&reference, TIMEOUT).unwrap(),
        ]
    });
    subscribers.iter_mut().flatten().for_each(greet);
    let mut names = commands_of(&cluster[0]);
    names.extend(STATEFUL_COMMANDS.map(str::to_owned));
    let mut generator = generator_for(&cluster[0], protocol, &names);
    for _ in 0..number_from("CAUSET_REDIS_REPLIES", 10_000) / 40 {
        for pair in &mut subscribers {
            let command = generator.draw(&[FOR_SUBSCRIBERS]);
            for client in &mut *pair {
                client.send(encode(&command)).unwrap();
            }
            compare_input(pair, &command);
            if name(&command) == "reset" {
                pair.iter_mut().for_each(greet);
            }
        }
        let pipeline = [generator.draw(&[FOR_PUBLISHERS])];
        // The manual lists this difference: in Redis, `*` does not match the empty channel.
        if matches!(&pipeline[0][..], [.., channel, _] if channel.is_empty()) {
            continue;
        }
        publishers.compare(&pipeline);
        for pair in &mut subscribers {
            compare_input(pair, &pipeline[0]);
        }
    }
}

#[test]
fn subscribers_get_what_redis_sends_in_resp_2() {
    compare_in(2);
}

#[test]
fn subscribers_get_what_redis_sends_in_resp_3() {
    compare_in(3);
}
