//! Credentials stay out of logs, errors, responses, metrics and process arguments.
//!
//! Similar stores have printed them at trace level, and in the errors about a malformed file. These
//! tests collect everything that the program emits with all logs on, and search it for a part of
//! any credential in any usual notation.

use std::collections::BTreeSet;
use std::fs;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject;

use crate::support::credentials::new_secret;
use crate::support::files::{replace, temp_dir};
use crate::support::requests::{get, put};
use crate::support::{
    Cluster, Credentials, Metadata, Process, Replica, Request, Signal, TIMEOUT, causet, ports, run,
    until,
};

const TRACE: (&str, &str) = ("CAUSET_LOG", "trace");

/// The credentials of a test, and the output that must not contain them.
#[derive(Debug, Default)]
struct Audit {
    /// Texts that would each reveal a part of a credential.
    needles: Vec<String>,
    lines: BTreeSet<String>,
}

impl Audit {
    /// Watches a secret or a token, both as text and as the bytes that its digits stand for.
    fn watch(&mut self, credential: &str) {
        let digits = credential.trim().trim_start_matches("causet_");
        self.watch_bytes(digits.as_bytes());
        self.watch_bytes(&hex::decode(digits).unwrap());
    }

    /// Watches the private part of an elliptic-curve key. The rest of its file is public.
    fn watch_key(&mut self, pem: &str) {
        // In RFC 5915, version 1 and the tag of an octet string precede the length and the scalar.
        const PRELUDE: [u8; 4] = [0x02, 0x01, 0x01, 0x04];
        let key = PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes()).unwrap();
        let der = key.secret_pkcs8_der();
        let length_at = der.windows(4).position(|it| it == PRELUDE).unwrap() + 4;
        self.watch_bytes(&der[length_at + 1..][..der[length_at].into()]);
    }

    /// Watches both ends of `bytes`, so that a truncated credential is found too.
    fn watch_bytes(&mut self, bytes: &[u8]) {
        for part in [&bytes[..14], &bytes[bytes.len() - 14..]] {
            let arrays = [
                format!("{part:?}"),
                format!("{part:x?}"),
                format!("{part:02x?}"),
            ];
            let arrays = arrays.map(|it| it.trim_matches(['[', ']']).to_owned());
            self.needles.extend(arrays);
            self.needles
                .extend([hex::encode(part), hex::encode_upper(part)]);
            // The base64 of a longer text contains one of these, whatever the offset of the part.
            for aligned in part.windows(12) {
                self.needles.push(BASE64_STANDARD.encode(aligned));
                self.needles.push(BASE64_URL_SAFE.encode(aligned));
            }
        }
    }

    fn collect(&mut self, output: &str) {
        self.lines.extend(output.lines().map(str::to_owned));
    }

    fn collect_arguments(&mut self, pid: u32) {
        if cfg!(target_os = "linux") {
            let arguments = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap();
            assert!(arguments.contains("causet"), "{arguments:?}");
            self.collect(&arguments);
        }
    }

    /// Runs a command with all logs on, and returns its exit code.
    fn collect_command(&mut self, mut command: std::process::Command) -> Option<i32> {
        command.envs([TRACE]);
        let finished = run(command);
        self.collect(&finished.stdout);
        self.collect(&finished.stderr);
        finished.code
    }

    /// Returns the collected lines that reveal a credential.
    fn leaks(&self) -> Vec<&String> {
        let lines: Vec<_> = self.lines.iter().map(String::as_str).collect();
        let all = lines.join("\n");
        let needles = BTreeSet::from_iter(&self.needles);
        let found: Vec<_> = needles.into_iter().filter(|it| all.contains(*it)).collect();
        let reveals = |line: &&String| found.iter().any(|needle| line.contains(*needle));
        self.lines.iter().filter(reveals).collect()
    }

    #[track_caller]
    fn assert_clean(&self) {
        assert!(!self.needles.is_empty() && !self.lines.is_empty());
        let leaks = self.leaks();
        assert!(leaks.is_empty(), "{leaks:#?}");
    }
}

fn audit_of(credentials: &Credentials) -> Audit {
    let mut audit = Audit::default();
    audit.watch(&credentials.secret);
    audit.watch(credentials.token());
    audit.watch_key(&credentials.key_pem());
    audit
}

/// Returns mistaken contents for a file of credentials. Each holds a credential, and is invalid in
/// every such file.
fn bad_contents(credentials: &Credentials) -> Vec<String> {
    let secret = &credentials.secret;
    let token = credentials.token();
    let key = credentials.key_pem();
    let truncated_key = &key[..key.len() - 30];
    vec![
        secret[1..].to_owned(),
        format!("SECRET={secret}\n"),
        format!("{token}\n"),
        format!("name {token} admin\n"),
        format!("{{\"token\": \"{token}\"}}\n"),
        truncated_key.to_owned(),
        truncated_key.replace('\n', "\\n"),
        truncated_key.replace('\n', " "),
    ]
}

/// Returns the paths of the four files that a node reads.
fn files(credentials: &Credentials) -> Vec<&str> {
    let settings = credentials.settings().into_iter();
    settings.map(|(_, path)| path).collect()
}

#[test]
fn the_audit_finds_a_credential_in_every_notation() {
    let credentials = Credentials::new();
    let secret = &credentials.secret;
    let token = credentials.token();
    let bytes = hex::decode(secret).unwrap();
    for leak in [
        secret.to_uppercase(),
        secret[..40].to_owned(),
        BASE64_STANDARD.encode(&bytes),
        BASE64_STANDARD.encode(format!("user:{token}")),
        format!("Secret({bytes:?})"),
        format!("{:?}", token.as_bytes()),
        format!("Bearer {token}"),
        credentials.key_pem(),
    ] {
        let mut audit = audit_of(&credentials);
        audit.collect(&leak);
        assert!(!audit.leaks().is_empty(), "{leak}");
    }
}

/// Guards against the mistake of logging or echoing a credential while a node serves and refuses
/// clients and peers, and reloads good and bad files.
#[test]
fn a_running_cluster_reveals_no_credential() {
    let credentials = Credentials::new();
    let mut audit = audit_of(&credentials);
    let builders = [(); 2].map(|()| Replica::builder().settings(&credentials.settings()));
    let mut cluster = Cluster::spawn(builders.map(|it| it.variables(&[TRACE])).into());
    cluster.await_ready();
    cluster.await_links(TIMEOUT);

    send_requests(&mut audit, &cluster[0], &credentials);
    run_commands(&mut audit, &cluster[0], &credentials);
    refuse_a_stranger(&mut audit, &cluster[0]);
    reload_good_files(&mut audit, &cluster[0], &credentials);
    let tokens = fs::read(credentials.tokens_file()).unwrap();
    reload_bad_files(&cluster[0], &credentials);
    fs::write(credentials.tokens_file(), tokens).unwrap();
    for node in cluster.iter() {
        until(TIMEOUT, "the token works again", || {
            node.fetch("/metrics").status == 200
        });
        audit.collect_arguments(node.pid());
        for target in ["/metrics", "/shard/status", "/internal/v1/digest", "/ready"] {
            audit.collect(node.fetch(target).expect_status(200).text());
        }
    }
    cluster.stop_all();
    for node in cluster.iter() {
        assert!(
            node.log().contains("TRACE"),
            "the log is not at trace level"
        );
        audit.collect(&node.log());
    }
    audit.assert_clean();
}

/// Presents tokens in right and wrong ways, with and without TLS.
fn send_requests(audit: &mut Audit, node: &Replica, credentials: &Credentials) {
    let token = credentials.token();
    let unknown = format!("causet_{}", new_secret());
    audit.watch(&unknown);
    let read = || get("k", &Metadata::none());
    let requests = [
        put("k", "1", &Metadata::none()),
        Request::new("PUT", "/view").body("{}"),
        Request::new("POST", "/internal/v1/join"),
        Request::new("GET", &format!("/kvs/k?access_token={token}")),
        read().header("Authorization", &format!("Bearer {unknown}")),
        read().header("Authorization", &format!("Bearer {token} {token}")),
        read().header("Authorization", &format!("Basic {token}")),
        read().header("Authorization", token),
        read().header("Authorization", &format!("Bearer {token}\x7f")),
        read().header("Content-Length", "many"),
    ];
    for client in [node.endpoint(), node.endpoint().without_tls()] {
        for request in &requests {
            let response = client.request(request);
            audit.collect(&format!("{response:?}{}", response.text()));
        }
    }
}

fn run_commands(audit: &mut Audit, node: &Replica, credentials: &Credentials) {
    let token = credentials.token();
    for arguments in [&["put", "k", "2"][..], &["status"], &["export"], &["view"]] {
        assert_eq!(audit.collect_command(node.cli_command(arguments)), Some(0));
        for (wrong, code) in [
            (&token[..token.len() - 1], 1),
            (&format!("{token}\n{token}"), 2),
        ] {
            let mut command = node.cli_command(arguments);
            command.env("CAUSET_TOKEN", wrong);
            assert_eq!(audit.collect_command(command), Some(code), "{arguments:?}");
        }
    }
    let url = format!("https://user:{token}@{}", node.name());
    for arguments in [
        &["token", "list", "--tokens-file", credentials.tokens_file()][..],
        &["token", "list", "--tokens-file", &credentials.token_file()],
        &[
            "token",
            "remove",
            token,
            "--tokens-file",
            credentials.tokens_file(),
        ],
        &["status", "--token-file", token],
        &["status", "--token-file", &credentials.key_file],
        &["status", "--ca-file", &credentials.key_file],
        &["status", "--node", &url],
        &["get", "k", "--node", &url],
        &["status", "--help"],
    ] {
        audit.collect_command(node.cli_command(arguments));
    }
}

fn refuse_a_stranger(audit: &mut Audit, node: &Replica) {
    let others = Credentials::new();
    audit.watch(&others.secret);
    let stranger = Replica::builder().settings(&others.secret_settings());
    let stranger = stranger.variables(&[TRACE]).view(node.name()).spawn();
    until(TIMEOUT, "the stranger is refused", || {
        let is_refusal = |line: &str| line.contains("WARN") && line.contains("secret");
        stranger.log().lines().any(is_refusal)
    });
    audit.collect(&stranger.log());
}

fn reload_good_files(audit: &mut Audit, node: &Replica, credentials: &Credentials) {
    let secret = new_secret();
    let certificate = credentials.authority.issue();
    let reader = credentials.add_token("reader", &["--read", "public/"]);
    audit.watch(&secret);
    audit.watch(&reader);
    audit.watch_key(&certificate.key_pem);
    credentials.set_secrets(&[&credentials.secret, &secret]);
    credentials.set_certificate(&certificate);
    until(TIMEOUT, "all files are reloaded", || {
        node.log().matches("reloaded --").count() >= 3
    });
    let refusal = node.endpoint().with_token(&reader).fetch("/kvs/k");
    audit.collect(refusal.expect_status(403).text());
}

/// The parsers are those of the start, whose test tries all contents. This step tries two.
fn reload_bad_files(node: &Replica, credentials: &Credentials) {
    let warnings = || node.log().matches(" in use").count();
    for contents in bad_contents(credentials).iter().step_by(5) {
        let before = warnings();
        for path in files(credentials) {
            replace(path, contents);
        }
        until(TIMEOUT, "all files are rejected", || {
            warnings() >= before + 3
        });
    }
}

/// Guards against the mistake of quoting a malformed file, or a credential that was given in place
/// of a path, in the error that ends a start.
#[test]
fn a_failed_start_reveals_no_credential() {
    let credentials = Credentials::new();
    let mut audit = audit_of(&credentials);
    let address = ports::unused_address();
    let bad_file = credentials.path("bad");
    let mut start_with = |wrong_flag: &str, wrong_value: &str| {
        let mut command = causet(&["replica", "--listen=127.0.0.1"]);
        command.env("SOCKET_ADDRESS", &address);
        for (flag, value) in credentials.settings() {
            let value = if flag == wrong_flag {
                wrong_value
            } else {
                value
            };
            command.arg(format!("--{flag}={value}"));
        }
        assert_eq!(audit.collect_command(command), Some(2), "{wrong_flag}");
    };
    for (flag, _) in credentials.settings() {
        for contents in bad_contents(&credentials) {
            replace(&bad_file, contents);
            start_with(flag, &bad_file);
        }
        for value in [
            &credentials.secret,
            credentials.token(),
            &credentials.key_pem(),
        ] {
            start_with(flag, value);
        }
    }
    audit.assert_clean();
}

/// Guards against the mistake of handing credentials to child processes as arguments. The printed
/// commands read the token from its file, so the output holds none either.
#[test]
fn a_secured_local_cluster_reveals_no_credential() {
    let directory = temp_dir();
    let ports = ports::take_range(2);
    let mut command = causet(&["cluster", "--secure", "--nodes=2"]);
    command.arg(format!("--base-port={}", ports.start));
    command.arg("--data-dir").arg(directory.path());
    command.envs([TRACE]);
    let cluster = Process::spawn(command);
    cluster.await_stdout_line("Ctrl-C ends");

    let mut audit = Audit::default();
    let files = directory.path().join("credentials");
    let read = |name| fs::read_to_string(files.join(name)).unwrap();
    audit.watch(&read("cluster-secret"));
    audit.watch(&read("admin-token"));
    audit.watch_key(&read("key.pem"));
    audit.watch_key(&read("ca-key.pem"));
    let stdout = cluster.stdout();
    let children: Vec<_> = stdout.split("(process ").skip(1).collect();
    assert_eq!(children.len(), 2, "{stdout}");
    for child in children {
        audit.collect_arguments(child.split([')', ',']).next().unwrap().parse().unwrap());
    }
    audit.collect_arguments(cluster.pid());
    cluster.signal(Signal::TERM);
    let finished = cluster.finish().expect_code(0);
    assert!(finished.stderr.contains("TRACE"), "{}", finished.stderr);
    audit.collect(&finished.stdout);
    audit.collect(&finished.stderr);
    audit.assert_clean();
}
