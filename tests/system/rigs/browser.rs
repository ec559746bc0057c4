//! Drives headless Chromium through chromedriver, by the `WebDriver` protocol.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::CONTAINERS;
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::{Connection, Process, TIMEOUT, eventually, ports, tools};

/// A name for 127.0.0.1 that the browser does not treat as a secure origin, unlike that address.
pub(crate) const INSECURE_HOST: &str = "console.test";
/// `WebDriver`'s code for the Enter key.
pub(crate) const ENTER: &str = "\u{e007}";
/// Ctrl-A, the release of Ctrl, and Backspace.
const ERASE: &str = "\u{e009}a\u{e000}\u{e003}";

const FLAGS: &[&str] = &[
    "--headless",
    "--window-size=1280,900",
    // The sandbox needs privileges that containers lack. The browser loads only our pages.
    "--no-sandbox",
    "--disable-dev-shm-usage",
    "--disable-gpu",
    // With a pipe, the browser exits when chromedriver does.
    "--remote-debugging-pipe",
    "--disable-background-networking",
    "--disable-component-update",
    "--no-proxy-server",
];

/// A browser with one or more windows. Dropping it ends its processes.
pub(crate) struct Browser {
    address: SocketAddr,
    /// The path of the `WebDriver` session.
    session: String,
    _driver: Process,
    _home: TempDir,
}

impl Browser {
    /// Returns `None` if chromedriver is missing, and the test must then be skipped. Call it before
    /// anything else that takes a [slot](crate::support::slots).
    pub(crate) fn start() -> Option<Self> {
        let mut command = tools::require_program("chromedriver", &["--version"])?;
        // Chromium aborts its requests when a network interface changes, as each container causes.
        CONTAINERS.take_all_slots();
        let address = ports::loopback(ports::take());
        let home = temp_dir();
        command.arg(format!("--port={}", address.port()));
        command.env("HOME", path_in(&home, ""));
        let mut browser = Self {
            address,
            session: "/session".to_owned(),
            _driver: Process::spawn(command),
            _home: home,
        };
        eventually(TIMEOUT, "chromedriver listens", || {
            Connection::open(address)
        });
        // No other name or address resolves, so the browser cannot reach another machine.
        // The nodes behind the tests' proxy listen on 127.0.0.3.
        let rules = format!(
            "MAP {INSECURE_HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE 127.0.0.3"
        );
        let hosts = format!("--host-resolver-rules={rules}");
        let capabilities = json!({"capabilities": {"alwaysMatch": {
            "goog:chromeOptions": {"args": ([FLAGS, &[&hosts]].concat())},
            "goog:loggingPrefs": {"browser": "WARNING"},
        }}});
        let created = browser.post("", &capabilities);
        browser.session = format!("/session/{}", created["sessionId"].as_str().unwrap());
        Some(browser)
    }

    /// Sends a command. chromedriver wants its own address as `Host`, which `Request` cannot send.
    fn call(&self, method: &str, path: &str, body: &Value) -> Result<Value, String> {
        let address = self.address;
        let session = &self.session;
        let body = body.to_string();
        let headers = format!("Host: {address}\r\nContent-Length: {}\r\n", body.len());
        let request = format!("{method} {session}{path} HTTP/1.1\r\n{headers}\r\n{body}");
        let response = Connection::open(address).and_then(|mut connection| {
            connection.send(request.as_bytes())?;
            connection.read_response()
        });
        let response = response.map_err(|error| error.to_string())?;
        let value = response.json()["value"].take();
        match response.status {
            200 => Ok(value),
            _ => Err(value["message"].to_string()),
        }
    }

    #[track_caller]
    fn post(&self, path: &str, body: &Value) -> Value {
        self.call("POST", path, body).unwrap()
    }

    #[track_caller]
    pub(crate) fn open(&self, url: &str) {
        self.post("/url", &json!({"url": url}));
    }

    #[track_caller]
    pub(crate) fn reload(&self) {
        self.post("/refresh", &json!({}));
    }

    /// Opens `url` in another window, which leaves the others visible. Returns its handle.
    #[track_caller]
    pub(crate) fn open_window(&self, url: &str) -> Value {
        let handle = self.post("/window/new", &json!({"type": "window"}))["handle"].take();
        self.switch_to(&handle);
        self.open(url);
        handle
    }

    #[track_caller]
    pub(crate) fn switch_to(&self, handle: &Value) {
        self.post("/window", &json!({"handle": handle}));
    }

    /// Returns the value of a JavaScript expression in the page. A promise is awaited.
    #[track_caller]
    pub(crate) fn evaluate(&self, expression: &str) -> Value {
        let script = format!("return {expression}");
        self.post("/execute/sync", &json!({"script": script, "args": []}))
    }

    /// Returns the page's cookies as `WebDriver` describes them, also those hidden from scripts.
    #[track_caller]
    pub(crate) fn cookies(&self) -> Vec<Value> {
        serde_json::from_value(self.call("GET", "/cookie", &json!({})).unwrap()).unwrap()
    }

    /// Replaces all of the page's cookies.
    #[track_caller]
    pub(crate) fn set_cookies(&self, cookies: &[Value]) {
        self.call("DELETE", "/cookie", &json!({})).unwrap();
        for cookie in cookies {
            self.post("/cookie", &json!({"cookie": cookie}));
        }
    }

    /// Returns the text of each element that matches; for a field, its value.
    #[track_caller]
    pub(crate) fn texts(&self, selector: &str) -> Vec<String> {
        let elements = format!("[...document.querySelectorAll({})]", json!(selector));
        let texts = self.evaluate(&format!("{elements}.map(it => it.value || it.textContent)"));
        serde_json::from_value(texts).unwrap()
    }

    /// Waits until the texts of the elements that match are exactly `expected`.
    #[track_caller]
    pub(crate) fn await_texts(&self, selector: &str, expected: &[&str]) {
        let what = format!("{selector} shows exactly {expected:?}");
        self.await_page(&what, || self.texts(selector) == expected);
    }

    /// Waits until an element that matches contains `part`.
    #[track_caller]
    pub(crate) fn await_text(&self, selector: &str, part: &str) {
        self.await_page(&format!("{selector} shows {part:?}"), || {
            self.texts(selector).iter().any(|it| it.contains(part))
        });
    }

    #[track_caller]
    pub(crate) fn await_page(&self, what: &str, holds: impl Fn() -> bool) {
        eventually(2 * TIMEOUT, what, || {
            let page = || self.evaluate("document.body.innerText");
            holds().ok_or_else(page)
        });
    }

    /// Waits until an element matches and accepts the command.
    #[track_caller]
    fn act(&self, selector: &str, command: &str, body: &Value) {
        eventually(TIMEOUT, &format!("{selector} accepts {command}"), || {
            let query = json!({"using": "css selector", "value": selector});
            let found = self.call("POST", "/element", &query)?;
            let id = found
                .as_object()
                .and_then(|it| it.values().next()?.as_str());
            self.call("POST", &format!("/element/{}/{command}", id.unwrap()), body)
        });
    }

    #[track_caller]
    pub(crate) fn click(&self, selector: &str) {
        self.act(selector, "click", &json!({}));
    }

    /// Focuses an element and presses keys.
    #[track_caller]
    pub(crate) fn press(&self, selector: &str, keys: &str) {
        self.act(selector, "value", &json!({"text": keys}));
    }

    /// Replaces the text of a field by typing.
    #[track_caller]
    pub(crate) fn fill(&self, selector: &str, text: &str) {
        self.press(selector, &format!("{ERASE}{text}"));
    }

    /// Asserts that the browser has logged no error or warning since the last call.
    ///
    /// Chromium logs every response with a status from 400 as an error, and a page cannot prevent
    /// that. `provoked` lists those that the test has caused, each as a part of the URL and a
    /// status or network error.
    #[track_caller]
    pub(crate) fn expect_no_errors(&self, provoked: &[(&str, &str)]) {
        let mut log = self.post("/se/log", &json!({"type": "browser"}));
        let log = log.as_array_mut().unwrap();
        log.retain(|entry| {
            let message = entry["message"].as_str().unwrap();
            let (url, failure) = message.split_once(" - ").unwrap_or_default();
            let matches =
                |(path, cause): &(&str, &str)| url.contains(path) && failure.contains(cause);
            entry["source"] != "network" || !provoked.iter().any(matches)
        });
        assert!(log.is_empty(), "the browser has logged {log:#?}");
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // This also deletes the browser's profile. It fails if the browser never started.
        let _ = self.call("DELETE", "", &json!({}));
    }
}
