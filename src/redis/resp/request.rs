//! A command's name and arguments, as the client has sent them.

use std::fmt::NumBuffer;

/// The estimated memory overhead of one argument while its command runs, such as a key's lock or an
/// entry in a patch.
pub(crate) const ARGUMENT_WEIGHT: usize = 96;

/// One command. Its name is argument 0.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Request {
    bytes: Vec<u8>,
    /// The end of each complete argument in `bytes`.
    ends: Vec<usize>,
}

impl Request {
    /// Returns an empty request with enough capacity for a typical command.
    pub(crate) fn preallocated() -> Self {
        Self {
            bytes: Vec::with_capacity(128),
            ends: Vec::with_capacity(6),
        }
    }

    pub(crate) fn of(arguments: Vec<Vec<u8>>) -> Self {
        let mut request = Self::preallocated();
        for argument in arguments {
            request.push(&argument);
            request.end_argument();
        }
        request
    }

    /// Appends bytes to the incomplete argument.
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(crate) fn end_argument(&mut self) {
        self.ends.push(self.bytes.len());
    }

    /// Returns the number of arguments, including the name.
    pub fn count(&self) -> usize {
        self.ends.len()
    }

    /// Returns the bytes of all arguments together.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the request's estimated memory, which counts against the budget for request bodies.
    pub(crate) fn weight(&self) -> usize {
        self.size() + self.count() * ARGUMENT_WEIGHT
    }

    /// Returns a bound on the bytes that [`Request::encode`] appends.
    pub(crate) fn encoded_size_max(&self) -> usize {
        self.size() + 16 * (self.count() + 1)
    }

    /// Appends the request in RESP.
    pub(crate) fn encode(&self, output: &mut Vec<u8>) {
        self.encode_as(self.argument(0), output);
    }

    /// Like [`Request::encode`], but with another command name.
    pub(crate) fn encode_as(&self, name: &[u8], output: &mut Vec<u8>) {
        write_header(output, b'*', self.count());
        for argument in std::iter::once(name).chain(self.arguments(1)) {
            write_header(output, b'$', argument.len());
            output.extend_from_slice(argument);
            output.extend_from_slice(b"\r\n");
        }
    }

    /// Returns an argument that must exist.
    pub(crate) fn argument(&self, index: usize) -> &[u8] {
        let start = index
            .checked_sub(1)
            .map_or(0, |previous| self.ends[previous]);
        &self.bytes[start..self.ends[index]]
    }

    /// Frees the spare capacity, before a long wait.
    pub(crate) fn shrink(&mut self) {
        // A clone is used instead of `shrink_to_fit`, because the allocator would shrink a small
        // block in place, and so free nothing.
        *self = self.clone();
    }

    /// True if the command's first arguments are `words`, a list of keywords separated by spaces.
    pub(crate) fn continues_with(&self, words: &str) -> bool {
        let mut arguments = self.arguments(1);
        words
            .split(' ')
            .all(|word| arguments.next().is_some_and(|it| is_word(it, word)))
    }

    /// Iterates over the arguments from index `first` on.
    pub fn arguments(&self, first: usize) -> impl ExactSizeIterator<Item = &[u8]> + Clone {
        (first..self.count()).map(|index| self.argument(index))
    }
}

/// True if `argument` is the keyword `word`, in any case.
pub(crate) fn is_word(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

/// Appends a line of RESP with the byte for its type, and a number.
pub(super) fn write_header(output: &mut Vec<u8>, kind: u8, number: impl TryInto<i64>) {
    let number = number.try_into().unwrap_or(i64::MAX);
    output.push(kind);
    output.extend_from_slice(number.format_into(&mut NumBuffer::new()).as_bytes());
    output.extend_from_slice(b"\r\n");
}
