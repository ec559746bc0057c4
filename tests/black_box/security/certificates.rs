//! The files of a node's certificate: their forms, their errors and their reloading.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, date_time_ymd};

use crate::support::credentials::{Authority, Certificate};
use crate::support::files::{TempDir, path_in, replace, temp_dir};
use crate::support::{
    Credentials, Endpoint, Replica, Request, TIMEOUT, causet, http, ports, run, tools, until,
};

const OUTDATED: &str = r#"causet_credentials_outdated{kind="certificate"}"#;
const EXPIRY: &str = "causet_certificate_expiry_timestamp_seconds";

/// A directory that is updated as Kubernetes updates a mounted Secret: each file is a link into
/// `..data`, which is a link that a rename replaces.
struct Mount {
    directory: TempDir,
    version: u32,
}

impl Mount {
    fn new(chain: &str, key: &str) -> Self {
        let directory = temp_dir();
        let version = 0;
        let mut mount = Self { directory, version };
        mount.swap(chain, key);
        for name in ["tls.crt", "tls.key"] {
            symlink(format!("..data/{name}"), mount.path(name)).unwrap();
        }
        mount
    }

    fn path(&self, name: &str) -> String {
        path_in(&self.directory, name)
    }

    fn swap(&mut self, chain: &str, key: &str) {
        let previous = self.path(&format!("..{}", self.version));
        self.version += 1;
        let next = format!("..{}", self.version);
        fs::create_dir(self.path(&next)).unwrap();
        fs::write(self.path(&format!("{next}/tls.crt")), chain).unwrap();
        fs::write(self.path(&format!("{next}/tls.key")), key).unwrap();
        symlink(next, self.path("..data_tmp")).unwrap();
        fs::rename(self.path("..data_tmp"), self.path("..data")).unwrap();
        let _ = fs::remove_dir_all(previous);
    }
}

/// Starts a replica that also serves plain HTTP, so that its metrics need no valid certificate.
fn start(chain_file: &str, key_file: &str) -> Replica {
    let files = [("tls-cert-file", chain_file), ("tls-key-file", key_file)];
    let builder = Replica::builder().settings(&files);
    builder.settings(&[("plain-http", "allow")]).start()
}

fn await_log(replica: &Replica, text: &str) {
    until(TIMEOUT, text, || replica.log().contains(text));
}

#[track_caller]
fn await_outdated(replica: &Replica, gauge: f64) {
    until(TIMEOUT, OUTDATED, || {
        replica.metrics().value(OUTDATED) == Some(gauge)
    });
}

/// Guards against missing the second swap of a mounted certificate, and against dropping the good
/// certificate because of a half-written file.
#[test]
fn every_swap_of_a_mount_is_followed_and_an_incomplete_one_changes_nothing() {
    let authority = Authority::new();
    let [first, second, third, fourth] = [(); 4].map(|()| authority.issue());
    let mut mount = Mount::new(&first.pem, &first.key_pem);
    fs::write(mount.path("ca.pem"), authority.pem()).unwrap();
    let replica = start(&mount.path("tls.crt"), &mount.path("tls.key"));
    let endpoint = Endpoint::from(replica.address()).trusting(&authority.pem());
    let presents = |expected: &Certificate| endpoint.connect().certificate() == expected.der;
    let mut old_connection = endpoint.connect();
    for next in [&second, &third] {
        mount.swap(&next.pem, &next.key_pem);
        until(TIMEOUT, "the swap is followed", || presents(next));
        let response = old_connection.request(&Request::new("GET", "/view"));
        response.unwrap().expect_status(200);
    }
    await_outdated(&replica, 0.0);

    let chain = fourth.pem.clone() + &authority.pem();
    let half_written = &chain[..fourth.pem.len() + 100];
    for (chain, key, cause) in [
        (half_written, &fourth.key_pem, "this block is cut off"),
        (&chain, &third.key_pem, "does not match the private key"),
    ] {
        mount.swap(chain, key);
        await_log(&replica, cause);
        await_outdated(&replica, 1.0);
        assert!(presents(&third), "{cause}");
    }
    fs::write(mount.path("tls.key"), &fourth.key_pem).unwrap();
    until(TIMEOUT, "the key has arrived", || presents(&fourth));
    await_outdated(&replica, 0.0);
    assert_eq!(replica.log().matches("stays in use").count(), 2);
}

#[test]
fn an_expired_certificate_is_reported_in_the_log_and_the_metrics() {
    let credentials = Credentials::new();
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.not_after = date_time_ymd(2001, 1, 1);
    credentials.set_certificate(&credentials.authority.issue_with(params));
    let replica = Replica::builder().settings(&credentials.tls_settings());
    let replica = replica.settings(&[("plain-http", "allow")]).spawn();
    await_log(&replica, "line 1: this certificate expired at 2001-01-01T");
    until(TIMEOUT, "the metrics have the date", || {
        let metrics = http::request(replica.address(), &Request::new("GET", "/metrics"));
        metrics.is_ok_and(|it| it.text().contains(&format!("\n{EXPIRY} 978307200\n")))
    });
}

#[test]
fn a_certificate_that_clients_refuse_does_not_replace_a_valid_one() {
    let authority = Authority::new();
    let valid = authority.issue();
    let mut mount = Mount::new(&valid.pem, &valid.key_pem);
    let replica = start(&mount.path("tls.crt"), &mount.path("tls.key"));
    let endpoint = Endpoint::from(replica.address()).trusting(&authority.pem());
    let [mut expired, mut future, mut for_clients] =
        [(); 3].map(|()| CertificateParams::new(["localhost".to_owned()]).unwrap());
    expired.not_after = date_time_ymd(2001, 1, 1);
    future.not_before = date_time_ymd(3001, 1, 1);
    for_clients.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    for (params, cause) in [
        (expired, "replace it"),
        (future, "check this machine's clock"),
        (for_clients, "lacks serverAuth"),
    ] {
        let refused = authority.issue_with(params);
        mount.swap(&refused.pem, &refused.key_pem);
        let warning = format!("{cause}; the last good version stays in use");
        await_log(&replica, &warning);
        assert!(endpoint.connect().certificate() == valid.der, "{cause}");
        await_outdated(&replica, 1.0);
    }
}

/// Runs a shell script with OpenSSL in a new directory. Returns `None` if OpenSSL is missing.
fn openssl(script: &str) -> Option<TempDir> {
    tools::require_program("openssl", &["version"])?;
    let directory = temp_dir();
    let mut shell = Command::new("sh");
    shell.args(["-eu", "-c", script]).current_dir(&directory);
    run(shell).expect_code(0);
    Some(directory)
}

/// Guards against refusing a valid key because of its form, trailing newlines, CRLF or a byte order
/// mark.
#[test]
fn the_files_that_openssl_and_windows_write_are_accepted() {
    let Some(directory) = openssl(
        r"
        openssl ecparam -name prime256v1 -genkey -out sec1.key
        openssl genrsa -traditional -out pkcs1.key 2048
        openssl genpkey -algorithm ed25519 -out ed25519.key
        openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-384 -out pkcs8.key
        for name in sec1 pkcs1 ed25519 pkcs8; do
          openssl req -x509 -key $name.key -subj /CN=a -out $name.crt \
            -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE
        done
        openssl pkcs12 -export -in pkcs1.crt -inkey pkcs1.key -passout pass: |
          openssl pkcs12 -nodes -passin pass: -out bags.pem
        for end in crt key; do
          { printf '\357\273\277'; awk -v ORS='\r\n' 1 sec1.$end; echo; } > windows.$end
        done",
    ) else {
        return;
    };
    let path = |name| path_in(&directory, name);
    for (chain, key, trusted) in [
        ("windows.crt", "windows.key", "sec1.crt"),
        ("pkcs1.crt", "pkcs1.key", "pkcs1.crt"),
        ("ed25519.crt", "ed25519.key", "ed25519.crt"),
        ("pkcs8.crt", "pkcs8.key", "pkcs8.crt"),
        ("bags.pem", "bags.pem", "pkcs1.crt"),
    ] {
        let trusted = fs::read_to_string(path(trusted)).unwrap();
        replace(&path("ca.pem"), &trusted);
        let replica = start(&path(chain), &path(key));
        let endpoint = Endpoint::from(replica.address()).trusting(&trusted);
        endpoint.fetch("/ready").expect_status(200);
    }
}

/// Guards against an obscure error for a bad certificate or key file.
#[test]
fn a_bad_file_stops_the_start_with_its_name_its_line_and_the_cause() {
    let Some(directory) = openssl(
        r"
        for name in key other; do openssl ecparam -name prime256v1 -genkey -noout -out $name; done
        openssl req -x509 -key key -subj /CN=a -out cert
        openssl req -x509 -key other -subj /CN=b | cat - cert > reversed
        openssl req -new -key key -subj /CN=a -out csr
        openssl pkey -in key -aes128 -passout pass:word -out locked
        openssl ec -in key -aes128 -passout pass:word -out legacy
        openssl pkey -in key -outform der -out key.der
        openssl pkey -in key -pubout -out public
        openssl x509 -in cert -outform der -out cert.der
        openssl pkcs12 -export -in cert -inkey key -passout pass: -out both.p12
        openssl crl2pkcs7 -nocrl -certfile cert -out bundle
        openssl genrsa -out short 1024
        { echo; head -n 3 key; } > cut",
    ) else {
        return;
    };
    let encoded = fs::read_to_string(path_in(&directory, "key")).unwrap();
    for (chain, key, expected) in [
        (
            "key",
            "cert",
            "cert-file key, line 1: this is a private key",
        ),
        ("csr", "key", "csr, line 1: this is a certificate signing"),
        (
            "reversed",
            "key",
            "reversed, line 1: the chain is in the wrong",
        ),
        ("cert.der", "key", "cert.der: the file is not text but DER"),
        (
            "both.p12",
            "key",
            "both.p12: the file is not text but a PKCS#12",
        ),
        ("bundle", "key", "bundle, line 1: this is a PKCS#7"),
        (
            "cert",
            "other",
            "not match the private key in --tls-key-file other",
        ),
        (
            "cert",
            "locked",
            "locked, line 1: the private key is encrypted",
        ),
        (
            "cert",
            "legacy",
            "legacy, line 1: the private key is encrypted",
        ),
        ("cert", "key.der", "key.der: the file is not text but DER"),
        ("cert", "public", "public, line 1: this is a public key"),
        ("cert", "short", "use RSA with 2048 to 8192 bits"),
        ("cert", "cut", "key-file cut, line 2: this block is cut off"),
        (
            "cert",
            "missing",
            "key-file missing: the file does not exist",
        ),
    ] {
        let mut command = causet(&["replica", "--tls-cert-file", chain, "--tls-key-file", key]);
        command
            .args(["--listen", "127.0.0.1"])
            .current_dir(&directory);
        command.env("SOCKET_ADDRESS", ports::unused_address());
        let message = run(command).expect_code(2).stderr;
        assert!(message.contains(expected), "{expected}: {message}");
        assert_eq!(message.lines().count(), 1, "{message}");
        assert!(encoded.lines().all(|line| !message.contains(line)));
    }
}
