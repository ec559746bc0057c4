//! Parses a Redis URL, including the variants that client libraries and frameworks use.
//!
//! No error message quotes the URL, because in a mistyped URL the password could be anywhere.

use std::path::Path;

use redis_client::{ConnectionAddr, ConnectionInfo, IntoConnectionInfo, parse_redis_url};

/// Text that begins with one of these schemes names a server, even if the `://` is mistyped.
const SCHEMES: &[&str] = &[
    "redis",
    "rediss",
    "valkey",
    "valkeys",
    "unix",
    "redis+unix",
    "valkey+unix",
    "tcp",
    "tls",
];

/// The characters that are stripped from around a URL. `docker run --env-file` and pasting can
/// leave them there.
const QUOTES: [char; 10] = ['"', '\'', '`', '<', '>', '“', '”', '‘', '’', '\u{feff}'];

const EXPECTED: &str = "expected redis[s]://[USER:PASSWORD@]HOST[:PORT][/DATABASE]; if the \
    password has characters such as / # or ?, give it as REDISCLI_AUTH";

const MALFORMED: &str = "the URL is malformed";

/// A parsed Redis URL. The type does not implement `Debug`, because it holds a password.
pub(super) struct SourceUrl {
    /// The server, with the credentials that precede the host in the URL.
    pub(super) info: ConnectionInfo,
    /// The database that the URL names. `None` means that all databases are copied.
    pub(super) database: Option<u32>,
    /// The user name in the URL's query string.
    pub(super) user: Option<String>,
    /// The password in the URL's query string.
    pub(super) password: Option<String>,
    /// A warning for each part of the URL that is ignored.
    pub(super) warnings: Vec<String>,
}

/// True if `text` looks like a server's URL, even a mistyped one, instead of a file name.
pub(super) fn is_url(text: &str) -> bool {
    let lower = unquoted(text).to_lowercase();
    let start = lower.split([':', '/']).next().unwrap_or_default();
    let has_scheme = SCHEMES.contains(&start) && (text.contains(':') || text.contains("//"));
    let has_port = lower
        .rsplit_once(':')
        .is_some_and(|it| it.1.splitn(2, '/').all(|it| it.parse::<u16>().is_ok()));
    let has_password = lower.rsplit_once('@').is_some_and(|it| it.0.contains(':'))
        || ["password=", "pass=", "auth="]
            .iter()
            .any(|it| lower.contains(it));
    (has_scheme || has_port || has_password || text.contains("://")) && !Path::new(text).exists()
}

/// Strips the quotes around `text`, but only if `text` starts with a quote. An unquoted URL may end
/// with a password whose last character is a quote.
fn unquoted(text: &str) -> &str {
    let text = text.trim();
    if text.starts_with(QUOTES) {
        text.trim_matches(QUOTES).trim()
    } else {
        text
    }
}

impl SourceUrl {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let bare = unquoted(text);
        let mut url = Self::parse_bare(bare).map_err(|cause| format!("{cause}; {EXPECTED}"))?;
        if bare != text.trim() {
            url.warnings
                .push("the quotes around the URL are ignored".to_owned());
        }
        Ok(url)
    }

    fn parse_bare(text: &str) -> Result<Self, &'static str> {
        let url = parse_redis_url(text).ok_or_else(|| why_unreadable(text))?;
        match url.fragment() {
            Some("insecure") => return Err("use --source-insecure in place of #insecure"),
            Some(_) => return Err(MALFORMED),
            None => {}
        }
        let pairs = url.query_pairs();
        let query = Query::of(pairs.map(|(name, value)| (name.into_owned(), value.into_owned())));
        let is_socket = url.scheme().ends_with("unix");
        // An `@` after the host means that a / or ? in the password has ended the host early. The
        // URL is refused, because messages would show the start of the password as a port.
        if !is_socket && url.path().contains('@') || query.ignored.iter().any(|it| it.contains('@'))
        {
            return Err(MALFORMED);
        }
        let path = Some(url.path().trim_matches('/')).filter(|it| !it.is_empty() && !is_socket);
        let numbers = [query.database.as_deref(), path, query.index.as_deref()];
        let numbers = numbers.into_iter().flatten().map(str::parse::<u32>);
        let numbers: Result<Vec<_>, _> = numbers.collect();
        let numbers = numbers.or(Err("the URL's database is not a number"))?;
        let database = numbers.first().copied();
        let mut warnings = query.warnings();
        if let Some(used) = database.filter(|used| numbers.iter().any(|it| it != used)) {
            warnings.push(format!(
                "the URL names different databases; only {used} is read"
            ));
        }
        let mut info = url.into_connection_info().or(Err(MALFORMED))?;
        if let (true, ConnectionAddr::Tcp(host, port)) = (query.asks_for_tls, info.addr().clone()) {
            info = info.set_addr(ConnectionAddr::TcpTls {
                host,
                port,
                insecure: false,
                tls_params: None,
            });
        }
        Ok(Self {
            info,
            database,
            user: query.user,
            password: query.password,
            warnings,
        })
    }
}

fn why_unreadable(text: &str) -> &'static str {
    let Some((scheme, rest)) = text.split_once("://") else {
        return "the source is no file, and does not begin with redis://";
    };
    let scheme = scheme.to_ascii_lowercase();
    if scheme.contains("sentinel") {
        "the URL names Sentinels; name their master, which `SENTINEL MASTERS` shows"
    } else if scheme.contains("cluster") {
        "the URL names a Redis Cluster, but causet copies only a single server"
    } else if scheme.contains("socket") {
        "a socket is named as unix:///PATH"
    } else if scheme.contains(['=', ':', ' ']) {
        "other text precedes the URL"
    } else if matches!(&*scheme, "http" | "https" | "ftp" | "s3" | "gs" | "file") {
        "only a Redis is read from a URL; give a file by its path, or on standard input"
    } else if !SCHEMES.contains(&&*scheme) || matches!(&*scheme, "tcp" | "tls") {
        "the URL has an unknown scheme"
    } else if rest.rsplit('@').next().is_some_and(|it| it.contains(',')) {
        "the URL names several servers; name only the master"
    } else {
        MALFORMED
    }
}

/// The query parameters of a URL. Their names differ between client libraries.
#[derive(Default)]
struct Query {
    /// The parameter `db` or `database`. It takes precedence over a database in the URL's path.
    database: Option<String>,
    /// The parameter `dbindex` (Symfony's name) or `dbnum`. A database in the URL's path takes
    /// precedence over this parameter.
    index: Option<String>,
    user: Option<String>,
    password: Option<String>,
    asks_for_tls: bool,
    /// The names of all other parameters.
    ignored: Vec<String>,
}

impl Query {
    fn of(pairs: impl Iterator<Item = (String, String)>) -> Self {
        let mut query = Self::default();
        for (name, value) in pairs {
            let lower = value.to_ascii_lowercase();
            let field = match &*name.to_ascii_lowercase().replace(['_', '-'], "") {
                "db" | "database" => &mut query.database,
                "dbindex" | "dbnum" => &mut query.index,
                "user" | "username" => &mut query.user,
                "password" | "pass" | "auth" => &mut query.password,
                "ssl" | "tls" if matches!(&*lower, "true" | "1") => {
                    query.asks_for_tls = true;
                    continue;
                }
                _ => {
                    query.ignored.push(name);
                    continue;
                }
            };
            field.get_or_insert(value);
        }
        query
    }

    fn warnings(&self) -> Vec<String> {
        // If the query has a password, the ignored parameters are not named. They may be the rest
        // of a password that contains &.
        if self.password.is_some() && !self.ignored.is_empty() {
            return vec![
                "the URL has parameters that are ignored; write a & of the password as %26"
                    .to_owned(),
            ];
        }
        let describe = |name: &String| {
            let lower = name.to_ascii_lowercase();
            let mentions = |words: &[&str]| words.iter().any(|it| lower.contains(it));
            let advice = if mentions(&["prefix", "namespace"]) {
                "; select keys with --match"
            } else if mentions(&["ssl", "tls", "cert", "verify"]) {
                "; TLS takes rediss:// and the flags --source-…"
            } else if mentions(&["db", "database"]) {
                "; name a database as in redis://HOST/2"
            } else {
                ""
            };
            format!("the URL's parameter {name:?} is ignored{advice}")
        };
        self.ignored.iter().map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_database_is_read_in_the_spellings_of_libraries() {
        for (text, database, warning) in [
            ("redis://old", None, ""),
            ("redis://old/2", Some(2), ""),
            ("redis://old?db=2", Some(2), ""),
            ("redis://old?Database=2", Some(2), ""),
            ("redis://old/2?dbindex=2", Some(2), ""),
            ("unix:///run/r.sock?dbindex=2", Some(2), ""),
            ("'redis://old/2'", Some(2), "quotes"),
            ("redis://old/1?db=2", Some(2), "different databases"),
            ("redis://old/1?dbindex=2", Some(1), "different databases"),
            ("redis://old?dbno=2", None, "\"dbno\" is ignored"),
            ("redis://old?prefix=app", None, "--match"),
            ("redis://old?auth=s3&cret", None, "%26"),
        ] {
            let url = SourceUrl::parse(text).unwrap();
            let warnings = url.warnings.concat();
            assert_eq!(url.database, database, "{text}");
            assert_eq!(warnings.is_empty(), warning.is_empty(), "{text}");
            assert!(warnings.contains(warning), "{warnings}");
            assert!(!warnings.contains("cret"), "{warnings}");
        }
    }

    #[test]
    fn the_query_may_hold_credentials_and_ask_for_tls() {
        let url = SourceUrl::parse("redis://old?username=ann&password=p@ss&ssl=True").unwrap();
        assert_eq!(url.user.as_deref(), Some("ann"));
        assert_eq!(url.password.as_deref(), Some("p@ss"));
        assert!(matches!(url.info.addr(), ConnectionAddr::TcpTls { .. }));
    }

    #[test]
    fn an_unusable_url_gets_its_cause_and_is_not_quoted() {
        for (text, cause) in [
            ("redis+sentinel://:s3cret@a:26379/main", "Sentinels"),
            ("\"sentinel://:s3cret@a:26379\"", "Sentinels"),
            ("redis-cluster://:s3cret@a", "Redis Cluster"),
            ("redis+socket:///r.sock?password=s3cret", "unix:///PATH"),
            ("REDIS_URL=redis://:s3cret@a", "other text"),
            ("reddis://:s3cret@a", "unknown scheme"),
            ("https://ann:s3cret@a/backup.jsonl", "by its path"),
            ("redis://:s3cret@a:1,b:2", "several servers"),
            ("ann:s3cret@a", "does not begin"),
            ("a:6379/2", "does not begin"),
            ("a:6379,password=s3cret", "does not begin"),
            ("rediss://:s3cret@a#insecure", "--source-insecure"),
            ("redis://:s3cret@a/0/cache", "not a number"),
            ("redis://a?dbindex=s3cret", "not a number"),
            ("redis://ann:12?s3cret@a", "malformed"),
            ("redis://ann:12/s3cret@a", "malformed"),
        ] {
            assert!(is_url(text), "{text}");
            let error = SourceUrl::parse(text).err().unwrap();
            assert!(error.contains(cause), "{text}: {error}");
            assert!(!error.contains("s3cret"), "{error}");
        }
        for name in ["backup.jsonl", "redis/keys.jsonl", "a@10:00.jsonl", "-"] {
            assert!(!is_url(name), "{name}");
        }
    }
}
