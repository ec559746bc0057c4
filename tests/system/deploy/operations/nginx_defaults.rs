//! A node behind an nginx that has none of the settings in `deploy/nginx/`.

use crate::rigs::nginx::Nginx;
use crate::support::events::Watcher;
use crate::support::{Replica, secured_mode};

/// A buffering nginx would hold these few bytes back for longer than the watcher waits.
#[test]
fn single_events_pass_through_nginx_with_its_default_settings() {
    secured_mode::without_client_tls();
    let replica = Replica::start();
    let Some(nginx) = Nginx::in_front_of(&replica.endpoint()) else {
        return;
    };
    let mut watcher = Watcher::synced(&nginx.endpoint, "prefix=k&values=true");
    for key in ["k1", "k2", "k3"] {
        replica.create(key, "1");
        watcher.expect(&format!("put {key}"));
    }
    drop(watcher);
    replica.await_gauge("causet_watchers", 0);
}
