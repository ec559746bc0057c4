//! One Redis with two keys, and the writes in doubt that may still reach it.
//!
//! The checker needs a deterministic model, so its state is the set of all [`World`]s that fit the
//! replies so far. A write in doubt joins each world when it is sent. Before each reply, any of
//! these writes may take effect, in any order.
//!
//! Such a write can also have run at a node that was then lost, and merge when that node returns.
//! Each of these *late merges* spends one excuse:
//!
//! - A push lands anywhere behind the elements that were in its list when it was sent.
//! - A pop removes an element that has been the first since then.
//! - A SET with NX overwrites a key that has been absent since then.
//! - A transaction or script does these, or loses its SET or DEL of a key that has been written
//!   since then. Its other commands still take effect together.

use std::collections::BTreeSet;

use todc_utils::specifications::Specification;

use super::Command;

/// A string has one number, and a list has its elements. An absent key has none.
type Value = Vec<u64>;

type Commands = Vec<(usize, Command)>;

/// An input of the model.
#[derive(Debug, Clone)]
pub(super) enum Step {
    /// Begins a history that may have so many late merges.
    Allow(usize),
    /// A write in doubt is sent.
    Doubt(Commands),
    /// An operation takes effect, with this reply.
    Answer(Commands, String),
}

/// The specification for the checker.
#[derive(Debug)]
pub(super) struct OneRedis;

impl Specification for OneRedis {
    type State = BTreeSet<World>;
    type Operation = Step;

    fn init() -> Self::State {
        BTreeSet::from([World::default()])
    }

    fn apply(step: &Step, worlds: &Self::State) -> (bool, Self::State) {
        let next: Self::State = match step {
            Step::Allow(excuses) => BTreeSet::from([World {
                excuses: *excuses,
                ..World::default()
            }]),
            Step::Doubt(commands) => {
                let worlds = worlds.iter().cloned();
                worlds.map(|it| it.with_doubt(commands)).collect()
            }
            Step::Answer(commands, reply) => with_any_doubts_resolved(worlds)
                .into_iter()
                .filter_map(|mut it| (it.run(commands) == *reply).then_some(it))
                .collect(),
        };
        (!next.is_empty(), next)
    }
}

fn with_any_doubts_resolved(worlds: &BTreeSet<World>) -> BTreeSet<World> {
    let mut reached = BTreeSet::new();
    let mut unvisited: Vec<_> = worlds.iter().cloned().collect();
    while let Some(world) = unvisited.pop() {
        if !reached.contains(&world) {
            unvisited.extend((0..world.doubts.len()).flat_map(|it| world.resolve(it)));
            reached.insert(world);
        }
    }
    reached
}

/// One explanation of the replies so far.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct World {
    values: [Value; 2],
    /// The writes in doubt that have not taken effect, each as its commands.
    doubts: Vec<Vec<PendingCommand>>,
    /// The number of late merges that are still allowed.
    excuses: usize,
}

impl World {
    fn with_doubt(mut self, commands: &Commands) -> Self {
        let writes = commands.iter().filter(|it| it.1.is_write());
        let pending = writes.map(|(key, it)| PendingCommand::new(*key, *it, &self.values[*key]));
        self.doubts.push(pending.collect());
        self
    }

    /// Runs commands as Redis does, and returns their replies.
    fn run(&mut self, commands: &[(usize, Command)]) -> String {
        let mut replies = Vec::new();
        for &(key, command) in commands {
            let mut value = self.values[key].clone();
            let reply = execute(command, &mut value);
            if command.is_write() && reply != "nil" {
                self.write(key, value);
            }
            replies.push(reply);
        }
        replies.join(" ")
    }

    fn write(&mut self, key: usize, value: Value) {
        // Without excuses these notes are useless, and would keep equal worlds apart.
        if self.excuses > 0 {
            let pending = self.doubts.iter_mut().flatten();
            for command in pending.filter(|it| it.key == key) {
                command.note_write(&value);
            }
        }
        self.values[key] = value;
    }

    /// Returns each world in which the write in doubt at `index` has just taken effect.
    fn resolve(&self, index: usize) -> Vec<Self> {
        let mut timely = self.clone();
        let doubt = timely.doubts.remove(index);
        let mut worlds = Vec::new();
        if let Some(excuses) = self.excuses.checked_sub(1) {
            worlds.push(Self {
                excuses,
                ..timely.clone()
            });
            for command in &doubt {
                worlds = worlds.iter().flat_map(|it| it.merge(command)).collect();
            }
        }
        let commands: Commands = doubt.iter().map(|it| (it.key, it.command)).collect();
        timely.run(&commands);
        worlds.retain(|it| it.values != timely.values && it.values != self.values);
        worlds.push(timely);
        worlds
    }

    fn merge(&self, command: &PendingCommand) -> Vec<Self> {
        let values = command.late_results(&self.values[command.key]);
        let world_with = |value| {
            let mut world = self.clone();
            world.write(command.key, value);
            world
        };
        values.into_iter().map(world_with).collect()
    }
}

/// A command of a write in doubt, and what its key has held since it was sent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct PendingCommand {
    key: usize,
    command: Command,
    /// The key's value when the command was sent.
    original: Value,
    /// For a pop, the list's first elements since then.
    heads: BTreeSet<u64>,
    was_absent: bool,
    was_written: bool,
}

impl PendingCommand {
    fn new(key: usize, command: Command, value: &Value) -> Self {
        let mut pending = Self {
            key,
            command,
            original: value.clone(),
            heads: BTreeSet::new(),
            was_absent: false,
            was_written: false,
        };
        pending.note(value);
        pending
    }

    fn note_write(&mut self, value: &Value) {
        self.was_written = true;
        self.note(value);
    }

    fn note(&mut self, value: &Value) {
        match self.command {
            Command::Pop => self.heads.extend(value.first()),
            Command::SetIfAbsent(_) => self.was_absent |= value.is_empty(),
            _ => {}
        }
    }

    /// Returns each value that a late merge into `present` can give.
    fn late_results(&self, present: &Value) -> Vec<Value> {
        let mut timely = present.clone();
        execute(self.command, &mut timely);
        let mut results = vec![timely];
        match self.command {
            Command::Push(element) => {
                let last_older = present.iter().rposition(|it| self.original.contains(it));
                let places = last_older.map_or(0, |it| it + 1)..present.len();
                results
                    .extend(places.map(|it| [&present[..it], &[element], &present[it..]].concat()));
            }
            Command::Pop => {
                let without = |head| present.iter().copied().filter(|it| it != head).collect();
                results.extend(self.heads.iter().map(without));
            }
            Command::SetIfAbsent(value) if self.was_absent => results.push(vec![value]),
            _ => {}
        }
        let can_lose = matches!(
            self.command,
            Command::Set(_) | Command::SetIfAbsent(_) | Command::Delete
        );
        if can_lose && self.was_written {
            results.push(present.clone());
        }
        results
    }
}

/// Runs one command, and returns its reply.
fn execute(command: Command, value: &mut Value) -> String {
    let nil = || "nil".to_owned();
    match command {
        Command::Get => value.first().map_or_else(nil, u64::to_string),
        Command::SetIfAbsent(_) if !value.is_empty() => nil(),
        Command::Set(new) | Command::SetIfAbsent(new) => {
            *value = vec![new];
            "OK".to_owned()
        }
        Command::Delete => std::mem::take(value).len().min(1).to_string(),
        Command::Increment => {
            *value = vec![value.first().unwrap_or(&0) + 1];
            value[0].to_string()
        }
        Command::Push(element) => {
            value.push(element);
            value.len().to_string()
        }
        Command::Pop if value.is_empty() => nil(),
        Command::Pop => value.remove(0).to_string(),
        Command::Range => {
            let elements: Vec<_> = value.iter().map(u64::to_string).collect();
            elements.join(" ")
        }
    }
}
