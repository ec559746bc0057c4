//! Applies a change to the text of `causet.toml`, and keeps all other lines and comments.

use toml_edit::{Array, DocumentMut, Item, RawString, TableLike, Value};

use super::{Change, ChangeKind};
use crate::config::{Regions, trim_value};
use crate::core::id::{Address, Zone};

/// Returns `text` after `change`. `moves_global_keys` is true if a removed region serves those.
pub(super) fn apply(
    text: &str,
    change: &Change,
    moves_global_keys: bool,
) -> Result<String, String> {
    let mut document = text
        .parse::<DocumentMut>()
        .map_err(|it| it.message().to_owned())?;
    let region = &change.region;
    let regions = table(&mut document, "regions")?;
    let key = key_of(regions, &region.to_string());
    match &change.kind {
        ChangeKind::RemoveRegion { .. } => drop(regions.remove(&key)),
        ChangeKind::RemoveNodes => remove_nodes(node_list(regions, &key), &change.nodes),
        ChangeKind::AddNodes | ChangeKind::AddRegion { .. } => {
            add_nodes(node_list(regions, &key), &change.nodes);
        }
    }
    match &change.kind {
        ChangeKind::AddRegion {
            queue: Some(number),
        } => {
            let role = table(&mut document, "redis-db")?.entry(&number.to_string());
            role.or_insert(format!("queue:{region}").into());
        }
        ChangeKind::RemoveRegion { successor } => {
            if document.contains_key(&key_of(document.as_table(), "redis-db")) {
                move_queues(
                    table(&mut document, "redis-db")?,
                    region,
                    successor.as_ref(),
                );
            }
            let key = key_of(document.as_table(), "redis-global-site");
            match successor {
                Some(name) if moves_global_keys => set_text(&mut document[&key], &name.to_string()),
                None if moves_global_keys => drop(document.remove(&key)),
                _ => {}
            }
        }
        _ => {}
    }
    Ok(document.to_string())
}

/// Returns the key that the file has for `name`, in whatever case, or else `name`.
fn key_of(table: &dyn TableLike, name: &str) -> String {
    let mut keys = table.iter().map(|it| it.0);
    let found = keys.find(|it| it.eq_ignore_ascii_case(name));
    found.unwrap_or(name).to_owned()
}

fn table<'d>(document: &'d mut DocumentMut, name: &str) -> Result<&'d mut dyn TableLike, String> {
    let key = key_of(document.as_table(), name);
    let item = document.entry(&key).or_insert(toml_edit::table());
    (item.as_table_like_mut()).ok_or_else(|| format!("write {name} as a table, [{name}]"))
}

/// Returns a region's nodes as an array with one node in each item.
fn node_list<'t>(regions: &'t mut dyn TableLike, key: &str) -> &'t mut Array {
    let item = regions.entry(key).or_insert(Array::new().into());
    let texts: Vec<_> = match item.as_array() {
        Some(array) => array.iter().filter_map(Value::as_str).collect(),
        None => item.as_str().into_iter().collect(),
    };
    let entries = Array::from_iter(texts.iter().flat_map(|it| Regions::entries(it)));
    if item.as_array().is_none_or(|it| it.len() != entries.len()) {
        set_value(item, entries.into());
    }
    let list = item.as_array_mut().expect("any other value was replaced");
    // Without a final comma, the end of the last line belongs to the last item.
    if let Some(last) = list.iter_mut().last() {
        let suffix = text(last.decor().suffix());
        last.decor_mut().set_suffix("");
        list.set_trailing(suffix + &text(Some(list.trailing())));
    }
    list
}

fn position(list: &Array, node: Address) -> Option<usize> {
    let is_node = |text| Regions::parse_node(trim_value(text)) == Ok(node);
    list.iter().position(|it| it.as_str().is_some_and(is_node))
}

// In an array of several lines, the comment behind an item is in the prefix of the next item, or in
// the array's trailing text.

fn add_nodes(list: &mut Array, nodes: &[Address]) {
    for node in nodes {
        if position(list, *node).is_some() {
            continue;
        }
        let last_prefix = list.iter().last().map_or_default(prefix);
        list.push(node.to_string());
        if let Some((_, indent)) = last_prefix.rsplit_once('\n') {
            let comment = text(Some(list.trailing()));
            let prefix = format!("{}\n{indent}", comment.trim_end());
            set_prefix(list, list.len() - 1, prefix);
            list.set_trailing("\n");
        }
    }
}

fn remove_nodes(list: &mut Array, nodes: &[Address]) {
    for node in nodes {
        if let Some(at) = position(list, *node) {
            let before = prefix(&list.remove(at));
            match list.get(at).map(prefix) {
                Some(after) => set_prefix(list, at, close_gap(before, after)),
                None if before.contains('\n') => {
                    list.set_trailing(close_gap(before, text(Some(list.trailing()))));
                }
                None => {}
            }
        }
    }
}

/// Joins the texts around a removed item. If the item had a line of its own, that line goes.
fn close_gap(before: String, after: String) -> String {
    match (before.rsplit_once('\n'), after.split_once('\n')) {
        (Some((above, _)), Some((_, below))) => format!("{above}\n{below}"),
        (None, Some(_)) => after,
        (_, None) => before,
    }
}

fn prefix(value: &Value) -> String {
    text(value.decor().prefix())
}

fn text(raw: Option<&RawString>) -> String {
    raw.and_then(RawString::as_str)
        .unwrap_or_default()
        .to_owned()
}

fn set_prefix(list: &mut Array, at: usize, prefix: String) {
    if let Some(item) = list.get_mut(at) {
        item.decor_mut().set_prefix(prefix);
    }
}

/// Gives the queues of `region` to `successor`, or removes their roles if there is none.
fn move_queues(databases: &mut dyn TableLike, region: &Zone, successor: Option<&Zone>) {
    let is_queue = |role: &str| {
        let site = role
            .split_once(':')
            .and_then(|it| trim_value(it.1).parse().ok());
        site.as_ref() == Some(region)
    };
    let queues = databases
        .iter()
        .filter(|it| it.1.as_str().is_some_and(is_queue));
    for number in queues.map(|it| it.0.to_owned()).collect::<Vec<_>>() {
        match successor.zip(databases.get_mut(&number)) {
            Some((successor, role)) => set_text(role, &format!("queue:{successor}")),
            None => drop(databases.remove(&number)),
        }
    }
}

fn set_text(item: &mut Item, text: &str) {
    set_value(item, text.into());
}

/// Replaces a value, and keeps the comment behind it.
fn set_value(item: &mut Item, mut value: Value) {
    if let Some(old) = item.as_value() {
        *value.decor_mut() = old.decor().clone();
    }
    *item = value.into();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edit(text: &str, region: &str, node: &str, kind: ChangeKind) -> String {
        let change = Change {
            region: region.parse().unwrap(),
            nodes: vec![Regions::parse_node(node).unwrap()],
            kind,
        };
        apply(text, &change, true).unwrap()
    }

    #[test]
    fn each_comment_stays_with_its_node() {
        let text = "[Regions]\nEast = [\n  'a', # first\n  'b', # second\n] # old\n";
        assert_eq!(
            edit(text, "east", "c", ChangeKind::AddNodes),
            text.replace("\n] #", "\n  \"c:8090\",\n] #")
        );
        assert_eq!(edit(text, "east", "b:8090", ChangeKind::AddNodes), text);
        for (node, line) in [("a", "  'a', # first\n"), ("b", "  'b', # second\n")] {
            let edited = edit(text, "east", node, ChangeKind::RemoveNodes);
            assert_eq!(edited, text.replace(line, ""));
        }
    }

    #[test]
    fn comment_lines_stay_also_without_a_final_comma() {
        let text = "[regions]\neast = [\n  # rack 1\n  'a',\n  # rack 2\n  'b' # old\n]\n";
        assert_eq!(
            edit(text, "east", "c", ChangeKind::AddNodes),
            text.replace("'b' # old", "'b', # old\n  \"c:8090\"")
        );
        assert_eq!(
            edit(text, "east", "a", ChangeKind::RemoveNodes),
            text.replace("  'a',\n", "")
        );
        assert_eq!(
            edit(text, "east", "b", ChangeKind::RemoveNodes),
            "[regions]\neast = [\n  # rack 1\n  'a'\n  # rack 2\n]\n"
        );
    }

    #[test]
    fn nodes_in_one_text_become_a_list() {
        let edited = edit(
            "[regions]\neast = 'a, b' # mine\n",
            "east",
            "a",
            ChangeKind::RemoveNodes,
        );
        assert_eq!(edited, "[regions]\neast = [\"b\"] # mine\n");
    }

    #[test]
    fn a_successor_gets_the_queues_and_the_global_keys() {
        let text = "[regions]\neast = ['a']\nwest = ['b']\n[redis-db]\n2 = 'queue:East' # jobs\n";
        let successor = Some("west".parse().unwrap());
        assert_eq!(
            edit(text, "east", "a", ChangeKind::RemoveRegion { successor }),
            "redis-global-site = \"west\"\n[regions]\nwest = ['b']\n[redis-db]\n2 = \"queue:west\" # jobs\n"
        );
    }
}
