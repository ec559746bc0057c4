//! The DEL of a set that its client has just listed spares the members of another site.

use super::sites::{home_first, two_sites};
use super::story::Story;
use crate::support::redis::{self, Client};

#[test]
fn a_page_stays_in_its_tag_through_a_concurrent_invalidation() {
    Story::at(two_sites(), 0)
        .east("SADD set old; ZADD sorted 1 old; SADD scripted old")
        .east("SADD rebuilt old; SADD changed old")
        .cut()
        .west("SADD set new; ZADD sorted 1 new; SADD scripted new; SADD absent new")
        .west("SADD rebuilt new; SADD changed new")
        .east("SMEMBERS set; DEL old set; SMEMBERS absent; DEL absent")
        .east("ZRANGE sorted 0 -1; MULTI; DEL old; UNLINK sorted; EXEC")
        .east("EVAL redis.call('DEL',KEYS[1],unpack(redis.call('SMEMBERS',KEYS[1]))) 1 scripted")
        .east("DEL rebuilt; SMEMBERS changed; SADD changed more; DEL changed")
        .expect("EXISTS old", "0")
        .heal()
        .expect("SMEMBERS set", "[new]")
        .expect("ZRANGE sorted 0 -1", "[new]")
        .expect("SMEMBERS scripted", "[new]")
        .expect("SMEMBERS absent", "[new]")
        .expect("EXISTS rebuilt changed", "0");
}

#[test]
fn only_an_addition_ends_a_listing() {
    let listings = [
        // Symfony's RedisTagAwareAdapter invalidates a tag in this way.
        "SSCAN * 0; SREM * old; SUNIONSTORE rest *",
        "SUNIONSTORE copy *",
        "ZUNIONSTORE sorted 1 *",
        "SPOP * 100",
        "SMEMBERS *; DEL *",
        "SMEMBERS *; EXPIRE * 1000; PERSIST *",
    ];
    let tags = || (0..listings.len()).map(|it| format!("tag{it}"));
    let mut story = Story::at(two_sites(), 0);
    for tag in tags() {
        story.east(&format!("SADD {tag} old"));
    }
    story.cut().west("SADD target new");
    for (tag, listing) in tags().zip(listings) {
        story
            .west(&format!("SADD {tag} new"))
            .east(&format!("{listing}; DEL *").replace('*', &tag));
    }
    story
        .east("SMEMBERS target; SUNIONSTORE target target copy; DEL target")
        .heal()
        .expect("EXISTS target", "0");
    for tag in tags() {
        story.expect(&format!("SMEMBERS {tag}"), "[new]");
    }
}

#[test]
fn a_relaying_node_tells_its_home_of_the_listing() {
    let cluster = redis::site(2, &[]);
    let [_, relaying] = home_first(&cluster);
    let mut client = Client::of(&cluster[relaying]);
    // Only a plain DEL writes to an absent key, and the token then names its writer.
    let mut writes = |commands: &[&str]| {
        for command in commands {
            client.run_all([command]);
        }
        client.call("CAUSET.TOKEN").to_string().contains('@')
    };
    assert!(!writes(&["SMEMBERS tag", "DEL tag"]));
    assert!(writes(&["DEL other"]));
    client.expect("DEL@0 tag", "-UNSUPPORTED");
}

#[test]
fn a_reset_connection_has_listed_nothing() {
    Story::in_database(0)
        .cut()
        .west("SADD tag page")
        .east("SMEMBERS tag; RESET; DEL tag")
        .heal()
        .expect("EXISTS tag", "0");
}
