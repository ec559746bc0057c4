//! SLOWLOG, for the commands of this node's clients.

use crate::core::write::boxes::integer;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::Context;
use crate::redis::keyspace::names::key_name;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::output::Aggregate;
use crate::redis::state::client::ClientState;
use crate::redis::state::slow_log::SlowCommand;

/// The number of entries that SLOWLOG GET returns if the client gives no count.
const COUNT_DEFAULT: usize = 10;

pub(crate) fn slow_log(context: &mut Context, call: Call) -> CommandResult {
    if call.request.continues_with("RESET") {
        context.client.check_admin_grant()?;
    }
    context.client.check_monitor_grant()?;
    let log = &context.port.slow_log;
    match (
        &call.argument(1).to_ascii_uppercase()[..],
        call.request.count(),
    ) {
        (b"LEN", _) => context.out.integer(log.length()),
        (b"RESET", _) => {
            log.clear();
            context.out.ok();
        }
        (b"GET", 2) => list(context, COUNT_DEFAULT)?,
        (b"GET", 3) => {
            let count = integer(call.argument(2)).filter(|it| *it >= -1);
            let malformed = CommandError::invalid("count should be greater than or equal to -1");
            let count = count.ok_or(malformed)?;
            list(context, count.try_into().unwrap_or(usize::MAX))?;
        }
        _ => {
            return Err(CommandError::invalid(
                "unknown subcommand or wrong number of arguments; SLOWLOG has GET, LEN and RESET",
            ));
        }
    }
    Ok(())
}

fn list(context: &mut Context, count: usize) -> CommandResult {
    let entries = context.port.slow_log.latest(count);
    let out = &mut context.out;
    out.begin(Aggregate::Array, entries.len());
    for (id, entry) in entries {
        out.begin(Aggregate::Array, 6);
        out.integer(id);
        out.integer(entry.unix_ms / 1_000);
        out.integer(entry.duration_us);
        let words = words(&entry, &context.client);
        out.begin(Aggregate::Array, words.len());
        words.iter().try_for_each(|it| out.bulk(it))?;
        out.bulk(entry.address.to_string())?;
        out.bulk(&entry.client_name)?;
    }
    Ok(())
}

/// Returns the arguments of a slow log entry that `reader` may see. Hidden arguments are replaced
/// by a note that says how many there are.
fn words(entry: &SlowCommand, reader: &ClientState) -> Vec<Vec<u8>> {
    let more = |count: usize, noun| (count > 0).then(|| format!("... ({count} more {noun})"));
    let mut words = Vec::new();
    for command in &entry.commands {
        words.push(command.name.into());
        let start = words.len();
        words.extend(command.script.map(|it| hex::encode(it).into_bytes()));
        let keys = command.keys.iter().filter(|it| reader.may_see(it));
        words.extend(keys.map(|it| key_name(it).into_owned()));
        let hidden = command.arguments.saturating_sub(words.len() - start);
        words.extend(more(hidden, "arguments").map(String::into_bytes));
    }
    words.extend(more(entry.companions, "commands").map(String::into_bytes));
    words
}
