//! A kube-apiserver with its etcd, on loopback.

use std::fs;
use std::process::Command;

use rcgen::KeyPair;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::guide;
use super::manifests::kubectl;
use crate::support::files::{path_in, temp_dir};
use crate::support::ports::{self, loopback};
use crate::support::process::run_with_input;
use crate::support::{Credentials, Endpoint, Process, TIMEOUT, http, run, slots, tools, until};

/// A running server that has the guide's namespace. Dropping it ends both processes.
pub(super) struct ApiServer {
    _processes: [Process; 2],
    endpoint: Endpoint,
    credentials: Credentials,
    dir: TempDir,
}

impl ApiServer {
    /// Returns `None` if a program is missing, and the test must be skipped.
    pub(super) fn start() -> Option<Self> {
        tools::require_program("kubectl", &["version", "--client"])?;
        let etcd = tools::require_program("etcd", &["--version"])?;
        let mut command = tools::require_program("kube-apiserver", &["--version"])?;
        slots::HEAVY.take_slot();
        let dir = temp_dir();
        let credentials = Credentials::new();
        let port = ports::take();
        let (etcd, etcd_url) = start_etcd(etcd, &dir);
        let key = KeyPair::generate().unwrap();
        let token = credentials.token();
        let file = |name: &str, contents: String| {
            fs::write(path_in(&dir, name), contents).unwrap();
            path_in(&dir, name)
        };
        let tokens = file("tokens.csv", format!("{token},admin,1,system:masters\n"));
        let signing_key = file("key.pem", key.serialize_pem());
        let public_key = file("public.pem", key.public_key_pem());
        command.args([
            &format!("--etcd-servers={etcd_url}"),
            &format!("--secure-port={port}"),
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/24",
            &format!("--tls-cert-file={}", credentials.cert_file),
            &format!("--tls-private-key-file={}", credentials.key_file),
            &format!("--token-auth-file={tokens}"),
            "--anonymous-auth=false",
            "--service-account-issuer=https://localhost",
            &format!("--service-account-signing-key-file={signing_key}"),
            &format!("--service-account-key-file={public_key}"),
            // Otherwise the control would be refused before it reaches the pod security check.
            "--allow-privileged=true",
        ]);
        let endpoint = Endpoint::from(loopback(port)).with_token(token);
        let server = Self {
            _processes: [Process::spawn(command), etcd],
            endpoint: endpoint.trusting(&credentials.authority.pem()),
            credentials,
            dir,
        };
        until(8 * TIMEOUT, "the API server is ready", || {
            http::status(&server.endpoint, "/readyz") == Some(200)
        });
        server.create_namespace();
        Some(server)
    }

    fn create_namespace(&self) {
        let create = guide::command("Installing", "kubectl create namespace");
        let label = guide::command("Installing", "kubectl label namespace");
        assert!(label.ends_with("/enforce=restricted"), "{label}");
        // No controller runs that would create this account.
        let namespace = guide::words(&create)[3];
        let account = format!("kubectl create serviceaccount default --namespace {namespace}");
        for command in [&create, &label, &account] {
            run(self.kubectl(&guide::words(command)[1..])).expect_code(0);
        }
    }

    fn kubectl(&self, arguments: &[&str]) -> Command {
        let mut command = kubectl(arguments);
        command.args(["--server", &self.endpoint.url()]);
        command.args(["--tls-server-name", "localhost"]);
        command.args(["--certificate-authority", &self.credentials.ca_file]);
        command.args(["--token", self.credentials.token()]);
        command.args(["--cache-dir", &path_in(&self.dir, "cache")]);
        command
    }

    /// Has the server validate and admit `objects`, without storing them. A warning is an error
    /// too.
    pub(super) fn admit(&self, objects: &[Value]) -> Result<(), String> {
        let create = "create --filename - --dry-run=server --validate=strict --warnings-as-errors";
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        let output = run_with_input(self.kubectl(&guide::words(create)), &list.to_string());
        if output.code != Some(0) {
            return Err(output.stderr);
        }
        assert_eq!(output.stdout.lines().count(), objects.len(), "{output:?}");
        Ok(())
    }
}

/// Returns the process and its URL for clients.
fn start_etcd(mut command: Command, dir: &TempDir) -> (Process, String) {
    let [clients, peers] = [(); 2].map(|()| format!("http://{}", ports::unused_address()));
    command.args(["--data-dir", &path_in(dir, "etcd"), "--unsafe-no-fsync"]);
    command.args(["--listen-client-urls", &clients]);
    command.args(["--advertise-client-urls", &clients]);
    command.args(["--listen-peer-urls", &peers]);
    command.args(["--initial-advertise-peer-urls", &peers]);
    command.args(["--initial-cluster", &format!("default={peers}")]);
    (Process::spawn(command), clients)
}
