//! The console behind nginx: under a path prefix, over HTTP/1.1, on an origin that is not secure.

use crate::rigs::browser::{Browser, INSECURE_HOST};
use crate::rigs::nginx::Nginx;
use crate::support::files::temp_dir;
use crate::support::{Metadata, Replica, ports, secured_mode};

/// Serves `replica` under `/causet/`. The rewrites pass on the raw path, with its escapes.
fn under_a_prefix(replica: &Replica) -> Option<Nginx> {
    let listen = ports::loopback(ports::take());
    let upstream = replica.url();
    let server = format!(
        "server {{
            listen {listen};
            location /causet/ {{
                rewrite ^ $request_uri;
                rewrite ^/causet(/.*) $1 break;
                return 400;
                proxy_pass {upstream}$uri;
            }}
        }}"
    );
    Nginx::serving(listen.into(), &server, temp_dir())
}

#[test]
fn seven_windows_work_under_a_path_prefix_and_reconnect_after_a_502() {
    let Some(browser) = Browser::start() else {
        return;
    };
    secured_mode::without_security();
    let mut replica = Replica::start();
    let Some(nginx) = under_a_prefix(&replica) else {
        return;
    };
    let port = nginx.endpoint.address.port();
    let url = format!("http://{INSECURE_HOST}:{port}/causet/#/keys");
    replica.create("a%2F%23b", "1");

    // Each window has had the chance to start a watch before the next one opens.
    let open = |_| {
        let window = browser.open_window(&url);
        browser.await_texts("#liveness", &["Live"]);
        window
    };
    let windows: Vec<_> = (0..7).map(open).collect();
    assert_eq!(browser.evaluate("isSecureContext"), false);
    browser.click("#row-0");
    browser.fill("#edit-value", "2");
    browser.click("#save");
    for window in &windows {
        browser.switch_to(window);
        browser.await_texts("#keys .preview", &["2"]);
    }
    assert_eq!(
        replica.get("a%2F%23b", &Metadata::none()).json()["value"],
        2
    );
    browser.expect_no_errors(&[]);

    replica.kill();
    browser.await_text("#offline", "502");
    replica.restart();
    replica.await_ready();
    replica.create("back", "3");
    browser.await_texts("#keys .key", &["back"]);
    browser.await_texts("#health, #liveness, #offline", &["Well", "Live"]);
    browser.expect_no_errors(&[
        ("/causet/", "status of 502"),
        ("/causet/", "status of 503"),
        ("/causet/watch", "ERR_INCOMPLETE_CHUNKED_ENCODING"),
    ]);
}
