//! Lua 5.1's patterns (manual, section 5.4.1). Unlike Lua's own matcher, this one can be stopped.

use mlua::{Error, IntoLua, Lua, MultiValue, Result};

use super::host::Host;

const CAPTURES_MAX: usize = 32;
const DEPTH_MAX: usize = 200;

#[derive(Clone, Copy)]
enum Capture {
    Position(usize),
    Open(usize),
    Closed(usize, usize),
}

/// The state of one search for a Lua pattern. In its methods, `at` is an offset in `subject`, and
/// never exceeds the subject's length.
pub(super) struct Matcher<'a> {
    host: &'a Host,
    lua: &'a Lua,
    subject: &'a [u8],
    captures: Vec<Capture>,
    depth: usize,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(host: &'a Host, lua: &'a Lua, subject: &'a [u8]) -> Self {
        Self {
            host,
            lua,
            subject,
            captures: Vec::new(),
            depth: 0,
        }
    }

    /// Returns the first and last position of the first match, and the match's captures. Returns
    /// nothing if there is no match.
    pub(super) fn find(
        mut self,
        pattern: &[u8],
        from: usize,
        is_plain: bool,
    ) -> Result<MultiValue> {
        let anchored = pattern.strip_prefix(b"^").filter(|_| !is_plain);
        for start in from..=self.subject.len() {
            let end = if is_plain {
                self.literal(start, pattern)?
            } else {
                self.descend(start, anchored.unwrap_or(pattern))?
            };
            if let Some(end) = end {
                return self.results(start, end);
            }
            if anchored.is_some() {
                break;
            }
        }
        Ok(MultiValue::new())
    }

    fn results(&self, start: usize, end: usize) -> Result<MultiValue> {
        let captures = self.captures.iter().map(|capture| match *capture {
            Capture::Position(at) => (at + 1).into_lua(self.lua),
            Capture::Closed(from, to) => self.host.string(self.lua, &self.subject[from..to]),
            Capture::Open(_) => Err(Error::runtime("unfinished capture")),
        });
        [start + 1, end]
            .into_iter()
            .map(|position| position.into_lua(self.lua))
            .chain(captures)
            .collect()
    }

    /// Returns the end of a match of `pattern` that starts at `at`.
    fn descend(&mut self, at: usize, pattern: &[u8]) -> Result<Option<usize>> {
        if self.depth == DEPTH_MAX {
            return Err(Error::runtime("pattern too complex"));
        }
        self.depth += 1;
        let end = self.sequence(at, pattern);
        self.depth -= 1;
        end
    }

    fn sequence(&mut self, mut at: usize, mut pattern: &[u8]) -> Result<Option<usize>> {
        loop {
            self.host.spend(self.lua, 1)?;
            let (end, rest) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.subject.len()).then_some(at)),
                [b'(', b')', rest @ ..] => return self.open(Capture::Position(at), at, rest),
                [b'(', rest @ ..] => return self.open(Capture::Open(at), at, rest),
                [b')', rest @ ..] => return self.close(at, rest),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(at, *open, *close)?, rest),
                [b'%', b'b', ..] => return Err(Error::runtime("unbalanced pattern")),
                [b'%', b'f', rest @ ..] => {
                    let (set, rest) = split_item(rest)?;
                    (self.is_frontier(at, set)?.then_some(at), rest)
                }
                [b'%', digit @ b'0'..=b'9', rest @ ..] => {
                    let index = usize::from(digit.wrapping_sub(b'1'));
                    let Some(&Capture::Closed(from, to)) = self.captures.get(index) else {
                        return Err(Error::runtime("invalid capture index"));
                    };
                    (self.literal(at, &self.subject[from..to])?, rest)
                }
                _ => match split_item(pattern)? {
                    (item, [b'?', rest @ ..]) => return self.longest(at, item, 0, 1, rest),
                    (item, [b'*', rest @ ..]) => {
                        return self.longest(at, item, 0, usize::MAX, rest);
                    }
                    (item, [b'+', rest @ ..]) => {
                        return self.longest(at, item, 1, usize::MAX, rest);
                    }
                    (item, [b'-', rest @ ..]) => return self.shortest(at, item, rest),
                    (item, rest) => (self.accepts(at, item)?.then_some(at + 1), rest),
                },
            };
            let Some(end) = end else { return Ok(None) };
            at = end;
            pattern = rest;
        }
    }

    fn longest(
        &mut self,
        at: usize,
        item: &[u8],
        least: usize,
        most: usize,
        rest: &[u8],
    ) -> Result<Option<usize>> {
        let mut count = 0;
        while count < most && self.accepts(at + count, item)? {
            count += 1;
        }
        for taken in (least..=count).rev() {
            if let Some(end) = self.descend(at + taken, rest)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    fn shortest(&mut self, mut at: usize, item: &[u8], rest: &[u8]) -> Result<Option<usize>> {
        loop {
            let end = self.descend(at, rest)?;
            if end.is_some() || !self.accepts(at, item)? {
                return Ok(end);
            }
            at += 1;
        }
    }

    fn open(&mut self, capture: Capture, at: usize, rest: &[u8]) -> Result<Option<usize>> {
        if self.captures.len() == CAPTURES_MAX {
            return Err(Error::runtime("too many captures"));
        }
        self.captures.push(capture);
        let end = self.descend(at, rest)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(end)
    }

    fn close(&mut self, at: usize, rest: &[u8]) -> Result<Option<usize>> {
        for index in (0..self.captures.len()).rev() {
            if let Capture::Open(from) = self.captures[index] {
                self.captures[index] = Capture::Closed(from, at);
                let end = self.descend(at, rest)?;
                if end.is_none() {
                    self.captures[index] = Capture::Open(from);
                }
                return Ok(end);
            }
        }
        Err(Error::runtime("invalid pattern capture"))
    }

    fn balanced(&self, at: usize, open: u8, close: u8) -> Result<Option<usize>> {
        if self.subject.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut level = 1_usize;
        for (index, &byte) in self.subject.iter().enumerate().skip(at + 1) {
            self.host.spend(self.lua, 1)?;
            if byte == close {
                level -= 1;
                if level == 0 {
                    return Ok(Some(index + 1));
                }
            } else if byte == open {
                level += 1;
            }
        }
        Ok(None)
    }

    fn is_frontier(&self, at: usize, set: &[u8]) -> Result<bool> {
        if !set.starts_with(b"[") {
            return Err(Error::runtime("missing '[' after '%f' in pattern"));
        }
        self.host.spend(self.lua, set.len())?;
        let before = self.subject[..at].last().copied().unwrap_or(0);
        let after = self.subject.get(at).copied().unwrap_or(0);
        Ok(!item_has(set, before) && item_has(set, after))
    }

    fn literal(&self, at: usize, text: &[u8]) -> Result<Option<usize>> {
        self.host.spend(self.lua, 1 + text.len() / 64)?;
        Ok(self.subject[at..]
            .starts_with(text)
            .then_some(at + text.len()))
    }

    fn accepts(&self, at: usize, item: &[u8]) -> Result<bool> {
        self.host.spend(self.lua, item.len())?;
        Ok(self
            .subject
            .get(at)
            .is_some_and(|&byte| item_has(item, byte)))
    }
}

/// Splits off the first item that matches one byte: a literal, a class or a set.
fn split_item(pattern: &[u8]) -> Result<(&[u8], &[u8])> {
    let length = match pattern {
        [] => 0,
        [b'%'] => return Err(Error::runtime("malformed pattern (ends with '%')")),
        [b'%', ..] => 2,
        [b'[', rest @ ..] => {
            let first = 1 + usize::from(rest.starts_with(b"^"));
            let mut at = first;
            loop {
                match pattern.get(at) {
                    None => return Err(Error::runtime("malformed pattern (missing ']')")),
                    Some(b']') if at > first => break at + 1,
                    Some(b'%') => at += 2,
                    Some(_) => at += 1,
                }
            }
        }
        _ => 1,
    };
    Ok(pattern.split_at(length))
}

fn item_has(item: &[u8], byte: u8) -> bool {
    match item {
        [b'.'] => true,
        [b'%', class] => class_has(*class, byte),
        [b'[', b'^', set @ .., b']'] => !set_has(set, byte),
        [b'[', set @ .., b']'] => set_has(set, byte),
        _ => item == [byte],
    }
}

fn set_has(mut set: &[u8], byte: u8) -> bool {
    loop {
        let (is_member, rest) = match set {
            [] => return false,
            [b'%', class, rest @ ..] => (class_has(*class, byte), rest),
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [member, rest @ ..] => (*member == byte, rest),
        };
        if is_member {
            return true;
        }
        set = rest;
    }
}

fn class_has(class: u8, byte: u8) -> bool {
    let is_member = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b'\t'..=b'\r' | b' '),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    is_member != class.is_ascii_uppercase()
}
