//! Running nodes follow the changes of `causet region`, which strands no job.

use crate::support::deployment::Deployment;
use crate::support::redis::Client;
use crate::support::{Signal, TIMEOUT, eventually};

#[track_caller]
fn await_reply(client: &mut Client, command: &str, expected: &str) {
    eventually(TIMEOUT, command, || {
        let reply = client.call(command).to_string();
        reply.starts_with(expected).ok_or(reply)
    });
}

#[track_caller]
fn assert_refused(deployment: &Deployment, arguments: &str, cure: &str) {
    let before = deployment.read("causet.toml");
    let error = deployment.run(arguments).expect_code(1).stderr;
    assert!(error.contains(cure), "{error}");
    assert_eq!(deployment.read("causet.toml"), before);
}

#[test]
fn a_second_region_waits_until_the_jobs_have_a_role_and_gets_an_unused_database() {
    let mut deployment = Deployment::start("east=@2");
    let mut worker = deployment.client(2);
    worker.expect("RPOP jobs", "nil");
    deployment.client(2).select(3).expect("SET mine 1", "OK");
    deployment
        .client(2)
        .select(5)
        .expect("RPUSH unpopped a", "1");
    let mut arq = deployment.client(2).select(7);
    arq.expect("ZADD arq:queue 1 job", "1");
    let cure = r#"`0 = "queue:east"`, `5 = "queue:east"` and `7 = "queue:east"`"#;
    assert_refused(&deployment, "region add west=@3", cure);

    deployment.edit(
        "[redis-db]",
        "[redis-db]\n0 = 'queue:east'\n5 = 'queue:east'\n7 = 'queue:east'",
    );
    deployment.change("region add west=@3", |_, _| {});
    assert!(
        deployment
            .read("causet.toml")
            .contains(r#"15 = "queue:west""#)
    );
    deployment.client(3).expect("RPUSH jobs a", "1");
    worker.expect("BRPOP jobs 0", "[jobs a]");
    let mut remote = deployment.client(2).select(15);
    remote.expect_all(&[("RPUSH jobs b", "1"), ("RPOP jobs", "b")]);
    worker.select(6).expect("RPOP jobs", "-UNSUPPORTED");
}

#[test]
fn a_region_leaves_only_with_a_successor_for_its_jobs_and_locks() {
    let mut deployment = Deployment::start("east=@2 west=@3");
    let mut east = deployment.client(2);
    await_reply(&mut east, "SET global:lock east NX", "OK");
    east.select(2)
        .expect_all(&[("RPUSH jobs a b", "2"), ("LPOP jobs", "a")]);
    deployment.client(3).select(3).expect("ZADD later 1 a", "1");
    assert_refused(&deployment, "region remove east", "--successor west");
    eventually(TIMEOUT, "east's node has west's job", || {
        let output = deployment.run("region remove west --dry-run");
        (output.code == Some(1) && output.stderr.contains("(later)")).ok_or(output)
    });

    deployment.change("region remove east --successor west", |_, _| {});
    assert_eq!(deployment.nodes.len(), 1);
    let mut west = deployment.client(3);
    await_reply(&mut west, "SET global:lock west NX", "nil");
    west.expect("SET global:other west NX", "OK");
    west.select(2)
        .expect_all(&[("LPOP jobs", "b"), ("LPOP jobs", "nil")]);
    deployment.client(3).expect("RPOP ordinary", "nil");
}

#[test]
fn a_successor_that_gets_the_file_by_restarts_waits_for_the_silent_region() {
    let mut deployment = Deployment::start("east=@2 west=@3,@4");
    await_reply(&mut deployment.client(3), "SET global:a 1 NX", "OK");
    (deployment.run("region remove east --successor west")).expect_code(0);
    deployment.nodes["127.0.0.2"].signal(Signal::KILL);
    let access = "--credentials credentials --node https://@3";
    for number in [3, 4] {
        deployment.restart_with_file(number);
    }
    let await_warning = |text| {
        eventually(4 * TIMEOUT, text, || {
            let status = deployment.run(&format!("status {access}"));
            status.stdout.contains(text).ok_or(status)
        });
    };
    await_warning("that move to it from east");
    let resume = format!("resume --yes {access}");
    eventually(4 * TIMEOUT, "west has a home", || {
        let output = deployment.run(&resume);
        (output.code == Some(0)).ok_or(output)
    });
    let mut west = deployment.client(3);
    west.expect("SET global:b 1 NX", "-TRYAGAIN");
    let forget = format!("forget @2 --yes {access}");
    eventually(4 * TIMEOUT, "east is forgotten", || {
        let output = deployment.run(&forget);
        (output.code == Some(0)).ok_or(output)
    });
    await_reply(&mut west, "SET global:b 1 NX", "OK");
}

#[test]
fn a_node_keeps_its_settings_if_the_file_is_invalid_or_needs_a_restart() {
    let deployment = Deployment::start("east=@2");
    let node = &deployment.nodes["127.0.0.2"];
    deployment.edit(r#"1 = "cache""#, r#"1 = "queue:east""#);
    node.await_stderr_line("a change of the evictable keys");
    eventually(TIMEOUT, "the status names the ignored file", || {
        let status = deployment.run("status --credentials credentials --node https://@2");
        (status.stdout.contains("differ from the configuration file")).ok_or(status)
    });
    deployment
        .client(2)
        .select(1)
        .expect("RPOP jobs", "-UNSUPPORTED");
    deployment.edit(r#"1 = "queue:east""#, r#"1 = "cash""#);
    node.await_stderr_line("has an unknown role");
    deployment.edit(r#"1 = "cash""#, "1 = 'cache'\n9 = 'queue:esat'");
    node.await_stderr_line("esat, which [regions] does not list");
    deployment.edit("9 = 'queue:esat'", "");
    deployment.edit("#store-max-bytes", "store-max-bytes");
    node.await_stderr_line("store-max-bytes in the file takes effect only at a restart");
}

#[test]
fn the_admin_token_of_init_may_kill_a_script_and_the_applications_may_not() {
    let deployment = Deployment::start("east=@2");
    let mut client = deployment.client(2);
    client.expect("SCRIPT KILL", "-NOPERM");
    let token = deployment.read("credentials/admin-token");
    client.expect(&format!("AUTH {}", token.trim()), "OK");
    client.expect_all(&[("SCRIPT KILL", "-NOTBUSY"), ("EVAL return(1) 0", "1")]);
}
