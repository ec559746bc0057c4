//! The certificate that a node presents to clients.
//!
//! Files that cannot serve any client are errors: a damaged or incomplete block, or a key that does
//! not belong to the first certificate. A reload therefore keeps the previous certificate while a
//! file is half written, or while only one of the two files has been replaced.
//!
//! A certificate that only some clients refuse, or that has expired, is used and causes a warning.
//! Refusing to load such a certificate would keep a restarted node from replicating, and would help
//! no client. There is one exception: a reload does not replace a certificate that clients accept
//! by one that all clients refuse.

mod authority;
mod chain;
mod key;
mod pem;
mod trust;

use std::fmt;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};

pub use self::authority::{Authority, IssueError, Issued};
use self::chain::ChainEntry;
pub(crate) use self::trust::{ServerCheck, client_config};
use super::crypto;
use super::file::{FileError, FileSource, TextFile};

/// A certificate chain with its private key.
pub struct Certificate {
    source: FileSource,
    /// The node's own certificate, followed by those of its issuers.
    chain: Vec<ChainEntry>,
    config: Arc<ServerConfig>,
}

impl Certificate {
    /// Parses a certificate chain and its private key, both in PEM form. Both may be in the same
    /// file.
    ///
    /// # Errors
    /// [`FileError`] if the chain or the key is invalid, or if the two do not belong together.
    pub fn parse(chain_file: &TextFile, key_file: &TextFile) -> Result<Self, FileError> {
        let chain = chain::parse(chain_file)?;
        let key = key::parse(key_file)?;
        let cause = match chain.iter().position(|entry| entry.belongs_to(&*key)) {
            Some(0) => {
                return Ok(Self {
                    source: chain_file.source().clone(),
                    config: server_config(&chain, key),
                    chain,
                });
            }
            Some(index) => format!(
                "the chain is in the wrong order: it must start with the certificate of the \
                 private key, which is at line {}",
                chain[index].line
            ),
            None => format!(
                "this certificate does not match the private key in {}",
                key_file.source()
            ),
        };
        Err(chain_file.error_at(chain[0].line, cause))
    }

    /// Returns the configuration for a client's TLS connection.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.config.clone()
    }

    /// Returns the Unix time, in seconds, of the earliest expiry in the chain.
    pub fn expiry(&self) -> u64 {
        let expiries = self.chain.iter().map(ChainEntry::expiry);
        expiries.min().unwrap_or_default()
    }

    /// Returns the host names and IP addresses for which the certificate is valid.
    pub fn hosts(&self) -> Vec<String> {
        self.chain[0].hosts()
    }

    /// True if the certificate is valid for `host`, a host name or an IP address.
    pub fn covers(&self, host: &str) -> bool {
        let name = ServerName::try_from(host).ok();
        let parsed = ParsedCertificate::try_from(&self.chain[0].der).ok();
        (parsed.zip(name)).is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok())
    }

    /// Checks that this certificate may replace `in_use` at the Unix time `now`.
    ///
    /// # Errors
    /// [`FileError`] if clients would refuse this certificate, but accept `in_use`.
    pub fn check_replaces(&self, in_use: &Self, now: u64) -> Result<(), FileError> {
        match self.defects(now).into_iter().next() {
            Some((line, cause)) if in_use.defects(now).is_empty() => {
                Err(self.source.with_text("").error_at(line, cause))
            }
            _ => Ok(()),
        }
    }

    /// Returns the reasons why clients refuse the chain at the Unix time `now`. Each reason comes
    /// with the line number of the faulty certificate.
    fn defects(&self, now: u64) -> Vec<(usize, String)> {
        let dates = self.chain.iter();
        let dates = dates.filter_map(|entry| Some((entry.line, entry.why_invalid_at(now)?)));
        let mut causes = dates.collect::<Vec<_>>();
        let own = &self.chain[0];
        if !own.may_identify_server() {
            let cause =
                "this certificate is not for servers: its extendedKeyUsage lacks serverAuth";
            causes.push((own.line, cause.to_owned()));
        }
        causes
    }

    /// Returns the reasons why clients may refuse the certificate at the Unix time `now`.
    pub fn warnings(&self, now: u64) -> Vec<String> {
        let mut causes = self.defects(now);
        let own = &self.chain[0];
        if own.hosts().is_empty() {
            let cause = "this certificate has no subjectAltName, so most clients refuse it";
            causes.push((own.line, cause.to_owned()));
        }
        if own.is_authority() {
            let cause = "this certificate is marked as an authority (CA:TRUE), so some clients \
                         refuse it";
            causes.push((own.line, cause.to_owned()));
        }
        let describe = |(line, cause)| format!("{}, line {line}: {cause}", self.source);
        causes.into_iter().map(describe).collect()
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Certificate").field(&self.source).finish()
    }
}

fn server_config(chain: &[ChainEntry], key: Arc<dyn SigningKey>) -> Arc<ServerConfig> {
    let chain = chain.iter().map(|entry| entry.der.clone()).collect();
    let certified = SingleCertAndKey::from(CertifiedKey::new(chain, key));
    let mut config = ServerConfig::builder_with_provider(crypto::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports TLS 1.2 and 1.3")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(certified));
    // List HTTP/1.0 too, because rustls refuses a client that offers no listed protocol, such as
    // `curl --http1.0`.
    config.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
    Arc::new(config)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;
    use rustls::version::{TLS12, TLS13};
    use rustls::{ClientConfig, ClientConnection, Connection, RootCertStore, ServerConnection};

    use super::*;
    use crate::time::{SystemClock, WallClock};

    const DAY: u64 = 86_400;
    /// 2030-01-01T00:00:00Z.
    const NOW: u64 = 1_893_456_000;

    fn file(name: &str, text: &str) -> TextFile {
        FileSource::new("--file", Path::new(name)).with_text(text)
    }

    fn parse(chain: &str, key: &str) -> Result<Certificate, FileError> {
        Certificate::parse(&file("chain", chain), &file("key", key))
    }

    /// Returns a new authority, and a certificate that it has issued.
    fn issue(now: u64) -> (Issued, Issued) {
        let ca = Authority::create(now).unwrap();
        let authority = Authority::parse(&file("ca", &ca.certificate), &file("ca-key", &ca.key));
        let hosts = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
        let server = authority.unwrap().issue(&hosts, now).unwrap();
        (ca, server)
    }

    fn transfer(from: &mut Connection, to: &mut Connection) {
        let mut bytes = Vec::new();
        while from.wants_write() {
            from.write_tls(&mut bytes).unwrap();
        }
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            to.read_tls(&mut rest).unwrap();
            to.process_new_packets().unwrap();
        }
    }

    #[test]
    fn a_client_that_trusts_the_authority_connects_with_tls_1_2_and_1_3() {
        let (ca, issued) = issue(SystemClock.now_ms() / 1000);
        let certificate = parse(&issued.certificate, &issued.key).unwrap();
        assert_eq!(certificate.hosts(), ["localhost", "127.0.0.1", "::1"]);
        let mut roots = RootCertStore::empty();
        let root = CertificateDer::from_pem_slice(ca.certificate.as_bytes());
        roots.add(root.unwrap()).unwrap();
        for (version, host) in [(&TLS12, "localhost"), (&TLS13, "127.0.0.1")] {
            let config = ClientConfig::builder_with_provider(crypto::provider());
            let config = config.with_protocol_versions(&[version]).unwrap();
            let mut config = config
                .with_root_certificates(roots.clone())
                .with_no_client_auth();
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
            let client = ClientConnection::new(Arc::new(config), host.try_into().unwrap());
            let server = ServerConnection::new(certificate.server_config());
            let mut client = client.unwrap().into();
            let mut server = server.unwrap().into();
            for _ in 0..3 {
                transfer(&mut client, &mut server);
                transfer(&mut server, &mut client);
            }
            assert!(!client.is_handshaking());
            assert_eq!(client.alpn_protocol(), Some(&b"http/1.1"[..]));
        }
    }

    #[test]
    fn the_layout_of_the_text_does_not_matter() {
        let (ca, server) = issue(NOW);
        let combined = [server.certificate, ca.certificate, server.key].concat();
        let attributes = "Bag Attributes\n    localKeyID: 01 02\nsubject=CN = a\n-----BEGIN";
        for text in [
            combined.replace('\n', "\r\n"),
            combined.replace('\n', "  \n\n\t  "),
            combined.replace('\n', " "),
            combined.replace("-----\n-----", "----------"),
            combined.replace("-----BEGIN", "\u{feff}-----BEGIN"),
            combined.replace("-----BEGIN", attributes),
            combined.replace("PRIVATE KEY", "EC PRIVATE KEY"),
            combined.trim_end().to_owned(),
        ] {
            assert_eq!(parse(&text, &text).unwrap().chain.len(), 2, "{text}");
        }
    }

    /// A cut between two blocks leaves a valid shorter chain, which no parser can detect.
    #[test]
    fn a_file_that_is_cut_off_inside_any_block_is_refused() {
        let (ca, server) = issue(NOW);
        let chain = [&*server.certificate, ca.certificate.trim_end()].concat();
        for length in 0..chain.len() {
            let is_between = chain[..length].trim_end() == server.certificate.trim_end();
            let parsed = parse(&chain[..length], &server.key);
            assert_eq!(parsed.is_ok(), is_between, "{}", &chain[..length]);
        }
        for length in 0..server.key.trim_end().len() {
            assert!(parse(&chain, &server.key[..length]).is_err(), "{length}");
        }
    }

    #[test]
    fn an_error_names_the_file_the_line_and_the_cause_and_quotes_nothing() {
        let (ca, server) = issue(NOW);
        let cert = &*server.certificate;
        let key = &*server.key;
        let refused = |chain: &str, key: &str, expected: &str| {
            let message = parse(chain, key).unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
            let mut encoded = key.lines().chain(chain.lines()).filter(|it| it.len() == 64);
            assert!(encoded.all(|it| !message.contains(&it[..8])), "{message}");
        };
        let after = |text: &str| text.lines().count() + 1;
        refused(key, cert, "chain, line 1: this is a private key");
        refused(cert, cert, "key, line 1: this is a certificate");
        refused(cert, &ca.key, "not match the private key in --file key");
        refused(cert, " \n", "key: the file is empty");
        refused(cert, "hello", "key: the file is not in PEM form");
        refused(cert, &STANDARD.encode(key), "base64 -d");
        refused(cert, &key[1..], "has no BEGIN line");
        refused(cert, &key.replacen('M', "?", 1), "it is not base64");
        refused(cert, &key.replacen('M', "A", 1), "key is damaged");
        refused(&cert.replacen('M', "A", 1), key, "not an X.509");
        let second = format!("key, line {}: this is a second", after(key));
        refused(cert, &key.repeat(2), &second);
        let order = format!("which is at line {}", after(&ca.certificate));
        refused(&[&ca.certificate, cert].concat(), key, &order);
        let cut = format!("chain, line {}: this block is cut off", after(cert));
        refused(&[cert, &ca.certificate[..99]].concat(), key, &cut);
    }

    #[test]
    fn a_certificate_that_clients_may_refuse_is_used_with_a_warning() {
        let (ca, server) = issue(NOW);
        let certificate = parse(&server.certificate, &server.key).unwrap();
        assert_eq!(certificate.expiry(), NOW + 730 * DAY);
        let at = |now| certificate.warnings(now).concat();
        assert_eq!(at(NOW), "");
        assert!(at(NOW - 2 * DAY).contains("not valid before 2029-12-31T00:00:00Z"));
        assert!(at(NOW + 731 * DAY).contains("line 1: this certificate expired at 2032-01-01T"));
        let warnings = parse(&ca.certificate, &ca.key).unwrap().warnings(NOW);
        assert!(warnings[0].contains("subjectAltName") && warnings[1].contains("CA:TRUE"));
    }

    #[test]
    fn an_expired_issuer_counts_as_the_expiry_of_the_chain() {
        let old = Authority::create(NOW - 3651 * DAY).unwrap();
        let (_, server) = issue(NOW);
        let chain = [server.certificate, old.certificate].concat();
        let certificate = parse(&chain, &server.key).unwrap();
        assert_eq!(certificate.expiry(), NOW - DAY);
        assert_eq!(certificate.warnings(NOW).len(), 1);
    }

    #[test]
    fn only_an_authority_that_causet_created_can_sign() {
        let (_, other) = issue(NOW);
        let parsed = Authority::parse(&file("ca", &other.certificate), &file("key", &other.key));
        assert!(parsed.is_err_and(|error| error.to_string().contains("did not create")));
    }
}
