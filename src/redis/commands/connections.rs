//! CLIENT LIST, INFO and KILL, for the connections of this node's Redis port.

use std::fmt::Write;
use std::sync::Arc;

use super::call::Call;
use super::context::Context;
use crate::core::write::boxes::integer;
use crate::redis::resp::error::{CommandError, CommandResult, SYNTAX, shown};
use crate::redis::resp::request::is_word;
use crate::redis::state::clients::{ClientFacts, ListedClient};

/// The work of listing one connection, in the unit of `Pace` (bytes processed).
const CLIENT_WORK: usize = 512;

/// A filter for connections. A connection matches if it meets all the conditions.
#[derive(Debug, Default)]
struct ClientFilter<'a> {
    /// The IDs to match, sorted. If the list is empty, any ID matches.
    ids: Vec<u64>,
    address: Option<&'a [u8]>,
    user: Option<&'a [u8]>,
    kind: Option<ClientKind>,
    /// The ID of a connection that never matches.
    spared: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClientKind {
    Normal,
    Subscriber,
    /// A master or a replica in Redis' sense. No connection to the Redis port has that kind.
    Replication,
}

impl ClientKind {
    fn parse(word: &[u8]) -> CommandResult<Self> {
        match &word.to_ascii_lowercase()[..] {
            b"normal" => Ok(Self::Normal),
            b"pubsub" => Ok(Self::Subscriber),
            b"master" | b"replica" | b"slave" => Ok(Self::Replication),
            _ => Err(CommandError::invalid(format!(
                "Unknown client type '{}'",
                shown(word)
            ))),
        }
    }
}

impl ClientFilter<'_> {
    fn matches(&self, client: &ListedClient) -> bool {
        let facts = client.facts();
        let kind = if facts.is_subscriber() {
            ClientKind::Subscriber
        } else {
            ClientKind::Normal
        };
        (self.ids.is_empty() || self.ids.binary_search(&client.id).is_ok())
            && self.spared != Some(client.id)
            && self.kind.is_none_or(|it| it == kind)
            && self.user.is_none_or(|it| it == facts.user().as_bytes())
            && self
                .address
                .is_none_or(|it| it == client.address.to_string().as_bytes())
    }

    /// Returns the matching connections that use the same listening port as the calling client. A
    /// client without the right to monitor sees only its own connection.
    async fn select(&self, context: &mut Context<'_>) -> Vec<Arc<ListedClient>> {
        let clients = &context.port.clients;
        let visible = if context.client.may_monitor() {
            clients.all()
        } else {
            clients.get(context.client.id).into_iter().collect()
        };
        let mut selected = Vec::new();
        for client in visible {
            context.pace.spend(0).await;
            let shares_port = client.facts().is_at_sentinel == context.client.is_at_sentinel;
            if shares_port && self.matches(&client) {
                selected.push(client);
            }
        }
        selected
    }
}

pub(super) async fn list(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut filter = ClientFilter::default();
    match call.request.count() {
        2 => {}
        4 if is_word(call.argument(2), "TYPE") => {
            filter.kind = Some(ClientKind::parse(call.argument(3))?);
        }
        4.. if is_word(call.argument(2), "ID") => {
            for id in call.request.arguments(3) {
                let id = integer(id).ok_or(CommandError::invalid("Invalid client ID"))?;
                filter.ids.push(id.try_into().unwrap_or(0));
            }
            filter.ids.sort_unstable();
        }
        _ => return Err(SYNTAX),
    }
    describe_all(context, &filter).await
}

pub(super) async fn info(context: &mut Context<'_>) -> CommandResult {
    let filter = ClientFilter {
        ids: vec![context.client.id],
        ..ClientFilter::default()
    };
    describe_all(context, &filter).await
}

pub(super) async fn kill(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    context.client.check_admin_grant()?;
    let has_only_address = call.request.count() == 3;
    let filter = if has_only_address {
        ClientFilter {
            address: Some(call.argument(2)),
            ..ClientFilter::default()
        }
    } else {
        kill_filter(call, context.client.id)?
    };
    let victims = filter.select(context).await;
    for victim in &victims {
        context.pace.spend(CLIENT_WORK).await;
        context.port.clients.kill(victim);
    }
    match victims.len() {
        0 if has_only_address => return Err(CommandError::invalid("No such client")),
        _ if has_only_address => context.out.ok(),
        count => context.out.integer(count),
    }
    if !victims.is_empty() {
        let sender = context.client.address.ip();
        log::info!(
            "CLIENT KILL from {sender} closes {} connections",
            victims.len()
        );
    }
    Ok(())
}

fn kill_filter(call: Call<'_>, own_id: u64) -> CommandResult<ClientFilter<'_>> {
    let mut filter = ClientFilter {
        spared: Some(own_id),
        ..ClientFilter::default()
    };
    let mut arguments = call.request.arguments(2);
    while let Some(option) = arguments.next() {
        let value = arguments.next().ok_or(SYNTAX)?;
        match &option.to_ascii_uppercase()[..] {
            b"ID" => {
                let id = integer(value).and_then(|it| u64::try_from(it).ok());
                let malformed = CommandError::invalid("client-id should be greater than 0");
                filter.ids = vec![id.filter(|it| *it > 0).ok_or(malformed)?];
            }
            b"TYPE" => filter.kind = Some(ClientKind::parse(value)?),
            b"ADDR" => filter.address = Some(value),
            b"USER" => filter.user = Some(value),
            b"SKIPME" if is_word(value, "YES") => filter.spared = Some(own_id),
            b"SKIPME" if is_word(value, "NO") => filter.spared = None,
            b"LADDR" => {
                return Err(CommandError::unsupported(
                    "KILL has only the filters ID, TYPE, ADDR, USER and SKIPME",
                ));
            }
            _ => return Err(SYNTAX),
        }
    }
    Ok(filter)
}

async fn describe_all(context: &mut Context<'_>, filter: &ClientFilter<'_>) -> CommandResult {
    let mut text = String::new();
    for client in filter.select(context).await {
        context.pace.spend(CLIENT_WORK).await;
        describe(&mut text, &client, context.port.uptime.now_us());
        context.out.pin(text.len())?;
    }
    context.out.unpin();
    context.out.verbatim(&text)
}

/// Appends one line of CLIENT LIST. The sizes of buffers are always 0: parsers require these
/// fields, but the node does not track the sizes.
fn describe(text: &mut String, client: &ListedClient, now_us: u64) {
    let facts = client.facts();
    let seconds_since = |then_us| now_us.saturating_sub(then_us) / 1_000_000;
    let command = match facts.command {
        "" => "NULL".to_owned(),
        name => name.to_ascii_lowercase(),
    };
    // Writing to a string cannot fail.
    let _ = writeln!(
        text,
        "id={} addr={} name={} age={} idle={} flags={} db={} sub={} psub={} ssub=0 multi={} \
         qbuf=0 qbuf-free=0 argv-mem=0 obl=0 oll=0 omem=0 tot-mem=0 cmd={command} user={} resp={}",
        client.id,
        client.address,
        String::from_utf8_lossy(&facts.name),
        seconds_since(client.opened_us),
        seconds_since(facts.active_us),
        flags(&facts),
        facts.database.number(),
        facts.channels,
        facts.patterns,
        facts.queued.map_or("-1".to_owned(), |it| it.to_string()),
        facts.user(),
        if facts.is_resp3 { 3 } else { 2 },
    );
}

fn flags(facts: &ClientFacts) -> String {
    let letters = [
        (facts.is_subscriber(), 'P'),
        (facts.queued.is_some(), 'x'),
        (facts.is_blocked, 'b'),
    ];
    let set: String = letters.iter().filter(|it| it.0).map(|it| it.1).collect();
    if set.is_empty() { "N".to_owned() } else { set }
}
