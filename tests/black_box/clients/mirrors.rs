//! The mirrors of all libraries, and `causet watch`, through accidents that outlast a reconnection.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use causet_client::{Error, Session};
use serde_json::json;
use tokio::time::sleep;

use super::mirror_program::Mirror;
use super::python::addresses;
use super::rust_watch::{await_key, block_on, next_update, session_at};
use crate::support::contents::Contents;
use crate::support::credentials::Credentials;
use crate::support::proxy::Proxy;
use crate::support::{Cluster, Metadata, Process, TIMEOUT, causet, timeouts, until};

#[test]
fn a_mirror_starts_again_and_a_watch_fails_once_a_delivered_write_is_lost_with_its_node() {
    timeouts::detect_silence();
    let (mut cluster, proxy) = Cluster::with_proxy(2);
    // A client leaves a node that is slow to respond. So that all watches get the write, they reach
    // node 1 through a relay, which starts only after that.
    let survivor = cluster[1].client_address();
    let relay = SocketAddr::from(([127, 0, 0, 4], survivor.port()));
    let nodes = [cluster[0].client_address(), relay].map(|it| it.to_string());
    let mut programs = Mirror::in_each_language(&nodes, None);
    let list = nodes.join(",");
    let command = Process::spawn(causet(&[
        "watch", "m-", "--fresh", "--json", "--node", &list,
    ]));
    command.await_stdout_line("synced");
    let mut relaying = None;
    block_on(async {
        let mirror = session_at(nodes.clone()).mirror("m-").await?;
        let mut watch = session_at(nodes.clone()).watch("m-");
        proxy.partition();
        cluster[0].create("m-lost", "1");
        next_update(&mut watch).await?;
        await_key(&mirror, "m-lost").await?;
        for program in &mut programs {
            program.await_key("m-lost");
        }
        command.await_stdout_line("m-lost");
        cluster[0].kill();
        let ports = [relay.port()].into_iter();
        relaying = Some(Proxy::between(relay.ip(), survivor.ip(), ports));
        cluster[1].create("m-later", "2");

        let error = next_update(&mut watch).await.unwrap_err();
        assert!(error.is_unsatisfied(), "{error}");
        await_key(&mirror, "m-later").await?;
        assert_eq!(mirror.get::<u8>("m-lost")?, None);
        Ok(())
    });
    let survivors = Contents::from([("m-later".to_owned(), json!(2))]);
    for mut program in programs {
        program.await_state("the mirror starts again", |it| it.contents == survivors);
        program.finish();
    }
    let output = command.finish().expect_code(1);
    let error = output.last_stderr_line();
    assert!(error.contains("dependencies not satisfied"), "{error}");
}

#[test]
fn mirrors_and_a_watch_outlast_a_tokens_file_that_is_empty_for_a_while() {
    let credentials = Credentials::new();
    let cluster = Cluster::with_settings(1, &credentials.token_settings());
    let node = &cluster[0];
    let file = credentials.tokens_file();
    let programs = Mirror::in_each_language(&addresses(&cluster), Some(credentials.token()));
    let command = Process::spawn(node.cli_command(&["watch", "m-", "--json"]));
    command.await_stdout_line("synced");
    block_on(async {
        let builder = Session::builder(addresses(&cluster)).token(credentials.token());
        let mirror = builder.build()?.mirror("m-").await?;
        let is_denied = || node.get("m-later", &Metadata::none()).status == 401;
        let tokens = fs::read(file).unwrap();
        fs::write(file, "").unwrap();
        until(TIMEOUT, "the node denies access", is_denied);
        sleep(Duration::from_secs(3)).await;
        fs::write(file, tokens).unwrap();
        until(TIMEOUT, "access returns", || !is_denied());
        node.create("m-later", "1");
        // A slow machine may have prolonged the denial until the mirror reports it.
        while let Err(Error::Denied { .. }) = await_key(&mirror, "m-later").await {
            sleep(Duration::from_millis(100)).await;
        }
        await_key(&mirror, "m-later").await
    });
    command.await_stdout_line("m-later");
    for mut program in programs {
        program.await_key("m-later");
        program.finish();
    }
}
