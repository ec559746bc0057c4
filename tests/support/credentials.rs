//! A directory with a cluster secret, a certificate and tokens, as an operator would prepare it.
//!
//! Pass some or all of its settings to a replica:
//!
//! ```text
//! let credentials = Credentials::new();
//! let cluster = Cluster::with_settings(3, &credentials.settings());
//! cluster[0].create("key", "1");                                     // TLS and all grants
//! cluster[0].endpoint().with_token(&reader).fetch("/kvs/key");       // another token
//! cluster[0].endpoint().without_token().without_tls().fetch("/health");
//! ```
//!
//! A replica's clients find their own credentials beside the files that its flags name: the CA in
//! [`CA_FILE`] beside the certificate, and a token in [`TOKEN_FILE`] beside the tokens file.

use std::fs;
use std::sync::OnceLock;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};

use super::files::{TempDir, path_in, replace, temp_dir};
use super::process::{causet, run};

pub(crate) const CA_FILE: &str = "ca.pem";
pub(crate) const TOKEN_FILE: &str = "token";

/// The flags of `causet token add` that grant everything.
pub(crate) const ALL_GRANTS: &[&str] = &["--read-all", "--write-all", "--admin"];

/// Returns a new cluster secret, as 64 hexadecimal digits.
pub(crate) fn new_secret() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}

/// The files of one cluster. Declare its variable before the replicas, because dropping it removes
/// the files.
#[derive(Debug)]
pub(crate) struct Credentials {
    directory: TempDir,
    /// The first secret. [`Credentials::set_secrets`] does not change it.
    pub(crate) secret: String,
    /// The issuer of the first certificate.
    pub(crate) authority: Authority,
    pub(crate) secret_file: String,
    pub(crate) cert_file: String,
    pub(crate) key_file: String,
    pub(crate) ca_file: String,
    tokens_file: String,
    /// Adding a token starts a process, so the first use of a token does it.
    token: OnceLock<String>,
}

impl Credentials {
    pub(crate) fn new() -> Self {
        let directory = temp_dir();
        let credentials = Self {
            secret: new_secret(),
            authority: Authority::new(),
            secret_file: path_in(&directory, "secret"),
            cert_file: path_in(&directory, "cert.pem"),
            key_file: path_in(&directory, "key.pem"),
            ca_file: path_in(&directory, CA_FILE),
            tokens_file: path_in(&directory, "tokens"),
            token: OnceLock::new(),
            directory,
        };
        credentials.set_secrets(&[&credentials.secret]);
        credentials.set_certificate(&credentials.authority.issue());
        replace(&credentials.ca_file, credentials.authority.pem());
        credentials
    }

    /// Returns the settings for the secret, TLS and tokens together.
    pub(crate) fn settings(&self) -> Vec<(&str, &str)> {
        let secret = self.secret_settings();
        let tls = self.tls_settings();
        [secret, tls, self.token_settings()].concat()
    }

    pub(crate) fn secret_settings(&self) -> Vec<(&str, &str)> {
        vec![("cluster-secret-file", &self.secret_file)]
    }

    pub(crate) fn tls_settings(&self) -> Vec<(&str, &str)> {
        let cert = &self.cert_file;
        let key = &self.key_file;
        vec![("tls-cert-file", cert), ("tls-key-file", key)]
    }

    pub(crate) fn token_settings(&self) -> Vec<(&str, &str)> {
        vec![("tokens-file", self.tokens_file())]
    }

    /// Returns the path for another file in the same directory.
    pub(crate) fn path(&self, name: &str) -> String {
        path_in(&self.directory, name)
    }

    /// Replaces the list in the secret file.
    pub(crate) fn set_secrets(&self, entries: &[&str]) {
        replace(&self.secret_file, entries.join("\n") + "\n");
    }

    /// Replaces the certificate and its key, one file after the other.
    pub(crate) fn set_certificate(&self, certificate: &Certificate) {
        replace(&self.key_file, &certificate.key_pem);
        replace(&self.cert_file, &certificate.pem);
    }

    /// Returns the token named `all`, which has all grants.
    pub(crate) fn token(&self) -> &str {
        self.token.get_or_init(|| {
            let token = self.add_token("all", ALL_GRANTS);
            replace(&self.path(TOKEN_FILE), format!("{token}\n"));
            token
        })
    }

    /// Returns the path of a client's file that holds [`Credentials::token`].
    pub(crate) fn token_file(&self) -> String {
        self.token();
        self.path(TOKEN_FILE)
    }

    /// Returns the path of the nodes' tokens file, which lists [`Credentials::token`].
    pub(crate) fn tokens_file(&self) -> &str {
        self.token();
        &self.tokens_file
    }

    /// Runs `causet token add` with the flags in `grants`, and returns the token.
    #[track_caller]
    pub(crate) fn add_token(&self, name: &str, grants: &[&str]) -> String {
        let mut command = causet(&["token", "add", name, "--tokens-file", &self.tokens_file]);
        command.args(grants);
        run(command).expect_code(0).stdout.trim_end().to_owned()
    }

    #[track_caller]
    pub(crate) fn remove_token(&self, name: &str) {
        let arguments = ["token", "remove", name, "--tokens-file", &self.tokens_file];
        run(causet(&arguments)).expect_code(0);
    }

    /// Returns the present contents of the key file.
    pub(crate) fn key_pem(&self) -> String {
        fs::read_to_string(&self.key_file).expect("a readable key file")
    }
}

/// A certificate authority.
#[derive(Debug)]
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

/// A server's certificate with its private key.
#[derive(Debug, Clone)]
pub(crate) struct Certificate {
    pub(crate) pem: String,
    /// The form that `Connection::certificate` returns.
    pub(crate) der: Vec<u8>,
    pub(crate) key_pem: String,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let mut params = CertificateParams::default();
        let name = format!("test CA {}", rand::random::<u32>());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Self(CertifiedIssuer::self_signed(params, new_key()).unwrap())
    }

    /// Returns the CA's own certificate, which clients trust.
    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Issues a certificate with a new key for `localhost`, `::1`, 127.0.0.1 to 127.0.0.16, and the
    /// regions of the simulated wide-area network.
    pub(crate) fn issue(&self) -> Certificate {
        let mut names = vec!["localhost".to_owned(), "::1".to_owned()];
        names.extend((1..=16).map(|host| format!("127.0.0.{host}")));
        names.extend((1..=3).map(|host| format!("192.0.2.{host}")));
        self.issue_with(CertificateParams::new(names).unwrap())
    }

    /// Issues a certificate with a new key, and the names and dates in `params`.
    pub(crate) fn issue_with(&self, mut params: CertificateParams) -> Certificate {
        // Python's strict verification requires the key identifier.
        params.use_authority_key_identifier_extension = true;
        if params.extended_key_usages.is_empty() {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        }
        let key = new_key();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        Certificate {
            pem: certificate.pem(),
            der: certificate.der().to_vec(),
            key_pem: key.serialize_pem(),
        }
    }
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap()
}
