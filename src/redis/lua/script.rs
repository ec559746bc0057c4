//! A script's source, its hash, and its optional first line, such as `#!lua flags=no-writes`.

/// The size limit of a script. The compiler cannot be interrupted, and takes quadratic time for
/// some expressions.
pub(crate) const SOURCE_MAX_BYTES: usize = 128 * 1024;

/// The SHA-1 of a script's source.
pub(crate) type ScriptHash = [u8; 20];

/// A Lua script: its source text, which may or may not compile, and the hash that identifies it.
#[derive(Debug)]
pub(crate) struct Script {
    source: Box<[u8]>,
    hash: ScriptHash,
    shebang: Result<Shebang, String>,
}

impl Script {
    pub(crate) fn new(source: &[u8]) -> Self {
        Self {
            source: source.into(),
            hash: sha1(source),
            shebang: Shebang::parse(source),
        }
    }

    pub(crate) fn hash(&self) -> ScriptHash {
        self.hash
    }

    pub(crate) fn source(&self) -> &[u8] {
        &self.source
    }

    /// True if the script has the flag `no-writes`. The caller must then refuse the script's
    /// writes.
    pub(crate) fn is_read_only(&self) -> bool {
        self.shebang
            .as_ref()
            .is_ok_and(|shebang| shebang.is_read_only)
    }

    /// Returns the text to compile, or the reason why the script is invalid.
    pub(super) fn body(&self) -> Result<&[u8], String> {
        if self.source().len() > SOURCE_MAX_BYTES {
            return Err(format!(
                "the script is longer than {SOURCE_MAX_BYTES} bytes"
            ));
        }
        Ok(&self.source[self.shebang.clone()?.length..])
    }
}

pub(super) fn sha1(bytes: &[u8]) -> ScriptHash {
    sha1_smol::Sha1::from(bytes).digest().bytes()
}

#[derive(Debug, Clone, Default)]
struct Shebang {
    /// The length of the first line, not counting the line feed. The line feed stays in the body,
    /// so that line numbers do not shift.
    length: usize,
    is_read_only: bool,
}

impl Shebang {
    fn parse(source: &[u8]) -> Result<Self, String> {
        if !source.starts_with(b"#!") {
            return Ok(Self::default());
        }
        let length = source
            .iter()
            .take(1024)
            .position(|&byte| byte == b'\n')
            .ok_or("Invalid script shebang")?;
        let line = String::from_utf8_lossy(&source[..length]);
        let mut words = line.split_ascii_whitespace();
        let engine = words.next().unwrap_or_default();
        if engine != "#!lua" {
            return Err(format!("Unexpected engine in script shebang: {engine}"));
        }
        let mut is_read_only = false;
        for word in words {
            let flags = word
                .strip_prefix("flags=")
                .ok_or_else(|| format!("Unknown lua shebang option: {word}"))?;
            for flag in flags.split_terminator(',') {
                match flag {
                    "no-writes" => is_read_only = true,
                    "allow-oom" | "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                    _ => return Err(format!("Unexpected flag in script shebang: {flag}")),
                }
            }
        }
        Ok(Self {
            length,
            is_read_only,
        })
    }
}
