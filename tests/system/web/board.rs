//! Two users of `examples/board`, in Chromium, while its link is cut and a site is killed.

use std::ops::Range;
use std::thread;

use serde_json::{Value, json};

use crate::rigs::browser::{Browser, ENTER, INSECURE_HOST};
use crate::support::python::web_python;
use crate::support::{Process, Signal, TIMEOUT, causet, ports, until};

const MARKUP: &str = "<img src=x onerror=alert(1)> & <b>soup</b>?";
/// Counts the replies that the page ever shows without their comment.
const WATCH_REPLIES: &str = "(globalThis.orphans = 0, new MutationObserver(() => {
    const texts = [...document.querySelectorAll('.comment .text')].map(it => it.textContent);
    const quotes = [...document.querySelectorAll('.comment .quote')].map(it => it.textContent);
    orphans += quotes.filter(it => it && !texts.some(text => it.endsWith(`: ${text}`))).length;
}).observe(document.querySelector('#comments'), {childList: true}))";

/// The running example. Dropping it ends both sites.
struct Board {
    launcher: Process,
    ports: Range<u16>,
}

impl Board {
    fn start() -> Option<Self> {
        let mut python = web_python()?;
        let ports = ports::take_range(7);
        python.args(["../../examples/board/sites.py", "--causet"]);
        python.arg(causet(&[]).get_program());
        python.args(["--port", &ports.start.to_string()]);
        let launcher = Process::spawn(python);
        let board = Self { launcher, ports };
        until(8 * TIMEOUT, "both sites run", || {
            board.launcher.stdout().contains("Ctrl-C")
        });
        Some(board)
    }
}

impl Drop for Board {
    fn drop(&mut self) {
        if self.launcher.exit_status().is_none() {
            self.launcher.signal(Signal::TERM);
        }
        self.launcher.await_exit(2 * TIMEOUT);
        if !thread::panicking() {
            ports::await_free(&self.ports);
        }
    }
}

/// One window. Each method switches to it.
struct Window<'a>(&'a Browser, Value);

impl<'a> Window<'a> {
    /// The cookies of a host are those of one user.
    fn log_in(browser: &'a Browser, host: &str, port: u16, name: &str) -> Self {
        let window = browser.open_window(&format!("http://{host}:{port}/"));
        browser.evaluate(WATCH_REPLIES);
        browser.press("#login input", &format!("{name}{ENTER}"));
        browser.await_texts("#me", &[&format!("@{name}")]);
        Self(browser, window)
    }

    fn page(&self) -> &Browser {
        self.0.switch_to(&self.1);
        self.0
    }

    fn post(&self, text: &str) {
        self.page().press("#compose textarea", text);
        self.0.click("#compose .primary");
        self.0.await_text(".comment .text", text);
    }

    /// Presses a button of the comment with this text. The list may be replaced at any moment, so
    /// one script both finds the button and presses it.
    fn press(&self, text: &str, button: &str) {
        self.page().await_text(".comment .text", text);
        let comments = "[...document.querySelectorAll('.comment')]";
        let has_text = format!("it.querySelector('.text').textContent === {}", json!(text));
        let button = format!("{comments}.find(it => {has_text}).querySelector('{button}')");
        self.0.evaluate(&format!("{button}.click()"));
    }

    fn reply(&self, to: &str, text: &str) {
        self.press(to, ".reply");
        self.post(text);
    }

    fn like(&self, text: &str, counts: &[&str]) {
        self.press(text, ".like");
        self.0.await_texts(".comment .count", counts);
    }

    fn flip(&self, control: &str, label: &str) {
        self.page().await_text(control, label);
        self.0.click(&format!("{control} button"));
        let has_flipped = || !self.0.texts(control)[0].contains(label);
        self.0.await_page("the control has flipped", has_flipped);
    }
}

#[test]
fn users_like_and_comment_at_both_sites_through_a_cut_and_the_loss_of_a_site() {
    let Some((browser, board)) = Browser::start().and_then(|it| Some((it, Board::start()?))) else {
        return;
    };
    let first = board.ports.start;
    let controls = browser.open_window(&format!("http://127.0.0.1:{}/controls.html", first + 6));
    let controls = Window(&browser, controls);
    let ann = Window::log_in(&browser, "127.0.0.1", first, "ann");
    let bob = Window::log_in(&browser, INSECURE_HOST, first + 1, "bob");
    ann.post(MARKUP);
    bob.reply(MARKUP, "Yes");
    ann.page().await_texts(".comment .text", &["Yes", MARKUP]);

    controls.flip("#link", "Cut the link");
    ann.page()
        .await_texts("#site", &["Served by Oslo, on its own"]);
    ann.like(MARKUP, &["0", "1"]);
    bob.like(MARKUP, &["0", "1"]);
    ann.like("Yes", &["1", "1"]);
    ann.post("When?");
    ann.reply("When?", "At eight");
    bob.post("Where?");
    bob.reply("Where?", "At mine");
    bob.page()
        .fill("#profile [name=name]", &format!("<i>Bob</i>{ENTER}"));
    bob.page()
        .await_texts(".comment .text", &["At mine", "Where?", "Yes", MARKUP]);

    controls.flip("#link", "Heal the link");
    let all = ["At mine", "Where?", "At eight", "When?", "Yes", MARKUP];
    for user in [&ann, &bob] {
        user.page().await_texts(".comment .text", &all);
        browser.await_texts(".comment .count", &["0", "0", "0", "0", "1", "2"]);
        browser.await_text(".comment .name", "<i>Bob</i>");
        let markup = browser.texts(".comment img, .comment b, .comment i");
        assert_eq!(markup, [""; 0]);
    }

    // Oslo dies with a comment that Lisbon lacks.
    controls.flip("#link", "Cut the link");
    ann.post("Only in Oslo");
    controls.flip(".site:first-child", "Kill");
    ann.page()
        .await_texts("#site", &["Served by Lisbon, on its own"]);
    browser.await_text("#stale:not([hidden])", "have not arrived");
    ann.reply("At mine", "Still here");
    bob.page().await_text(".comment .text", "Still here");

    controls.flip(".site:first-child", "Start");
    controls.flip("#link", "Heal the link");
    for user in [&ann, &bob] {
        user.page().await_text(".comment .text", "Only in Oslo");
        browser.await_texts("#stale:not([hidden])", &[]);
        assert_eq!(browser.evaluate("orphans"), 0);
    }
}
