//! `causet forget`: explains what forgetting means, then stops the cluster waiting for a replica.

use std::io::{self, BufRead, IsTerminal, Write};
use std::process::ExitCode;

use serde::Deserialize;

use super::ask::{ANSWER_WITHIN, ask, shown};
use super::node::NodeArgs;
use super::variables::Variables;
use super::{FAILED, MISUSED, fail, wait_for};
use crate::core::id::Address;
use crate::verify::Node;

/// Have a cluster no longer wait for a replica that is gone.
///
/// As long as a replica is only down, the others wait for it: requests that depend on writes that only it holds get
/// 503, and deleted keys leave tombstones that are kept for it. A replica that is forgotten is waited for no
/// longer, at any of the others. One that is down for ten days is forgotten by itself, if more than half of all are up
/// (--forget-after-ms of `causet replica`).
///
/// Forgetting destroys no data. Writes that only the forgotten replica has are missing until it
/// returns; it then keeps its data and merges. To discard its writes, start it empty.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER)]
pub(super) struct ForgetArgs {
    /// The replica to forget, as the view names it
    #[arg(value_name = "IP:PORT")]
    address: Address,
    #[command(flatten)]
    node: NodeArgs,
    /// Do not ask whether it is meant
    #[arg(long)]
    yes: bool,
}

const AFTER: &str = "\
Example: the replica at 10.10.0.4:8090 is gone for good; one that lives takes requests at port 8082 of this machine:

  causet forget 10.10.0.4:8090 --node http://127.0.0.1:8082

Exit codes: 0 it is forgotten, 1 it is not, or nobody knows, 2 bad arguments, or no terminal to ask at and no --yes.";

/// 0 once the replica is forgotten.
pub(super) fn run(args: &ForgetArgs, variables: &Variables) -> ExitCode {
    if !args.yes && !io::stdin().is_terminal() {
        let reason = "standard input is no terminal to ask at: say --yes if it is meant";
        return fail(MISUSED, &reason);
    }
    let address = args.address;
    let node = match wait_for(args.node.chosen(variables)) {
        Ok(node) => &node.clone(),
        Err(reason) => return fail(MISUSED, &reason),
    };
    let up = match wait_for(read_view(node)) {
        Ok(view) => view.contains(&address),
        Err(reason) => return fail(FAILED, &reason),
    };
    say(&consequences(address, node, up));
    if !args.yes && !is_agreed(address, &mut io::stdin().lock()) {
        return fail(FAILED, &"nothing was done");
    }
    match wait_for(forget(address, node)) {
        Ok(()) => {
            // Where nobody listens any more the exit code says it alone.
            let _ = writeln!(io::stdout(), "{address} is forgotten");
            ExitCode::SUCCESS
        }
        Err(reason) => fail(FAILED, &reason),
    }
}

/// The replica's present state, and the effects of forgetting it.
fn consequences(address: Address, node: &Node, up: bool) -> String {
    let stands = if up {
        format!("{address} is up, as {node} sees it. It will answer no client any more.")
    } else {
        format!("{address} is not in the view of {node}: it is down, or was removed.")
    };
    format!(
        "{stands} To forget it means:
- No member waits for it any more. Its address is not called again until it calls, as after a restart, or `causet view add` names it.
- Writes that only it has are missing, and reported as \"lost\", until it returns.
- When it returns, it keeps its data and merges. Such a write can then undo a later delete or expiry of its key.
- To discard its writes instead, start it empty."
    )
}

/// Whether whoever reads this says yes; anything else is a no.
fn is_agreed(address: Address, input: &mut impl BufRead) -> bool {
    let mut err = io::stderr();
    let _ = write!(err, "Forget {address}? [y/N] ").and_then(|()| err.flush());
    let mut line = String::new();
    let read = input.read_line(&mut line).is_ok();
    let answer = line.trim();
    read && (answer.eq_ignore_ascii_case("y") || answer.eq_ignore_ascii_case("yes"))
}

async fn read_view(node: &Node) -> Result<Vec<Address>, String> {
    #[derive(Deserialize)]
    struct View {
        view: Vec<Address>,
    }
    let answer = ask(node, ("GET", "/view"), "", ANSWER_WITHIN).await?;
    let view = serde_json::from_str::<View>(&answer.body);
    match view {
        Ok(View { view }) if answer.status == 200 => Ok(view),
        _ => Err(format!(
            "{node} answers as no replica does: {}",
            shown(&answer)
        )),
    }
}

async fn forget(address: Address, node: &Node) -> Result<(), String> {
    let body = format!(r#"{{"socket-address":"{address}","forget":true}}"#);
    let answer = ask(node, ("DELETE", "/view"), &body, ANSWER_WITHIN).await?;
    match answer.status {
        200 => Ok(()),
        404 => Err(format!("{node} knows no replica {address}")),
        _ => Err(format!("{address} is not forgotten: {}", shown(&answer))),
    }
}

fn say(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_yes_is_a_yes() {
        let address = "10.10.0.4:8090".parse().unwrap();
        for (typed, agreed) in [
            ("y\n", true),
            (" YES \n", true),
            ("\n", false),
            ("", false),
            ("no\n", false),
            ("yy\n", false),
        ] {
            assert_eq!(
                is_agreed(address, &mut typed.as_bytes()),
                agreed,
                "{typed:?}"
            );
        }
    }
}
