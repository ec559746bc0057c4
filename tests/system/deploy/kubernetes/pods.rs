//! Runs a pod's manifest as a Docker container, in place of a kubelet.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};

use super::manifests::{items, text};
use crate::containers::docker;
use crate::support::waiting::now;
use crate::support::{Request, eventually, http, run};

/// The fields that this module applies, or that have no meaning for a single container. Any other
/// field fails the test, so that no setting of the manifests goes untested unnoticed.
const KNOWN_FIELDS: [(&str, &str); 4] = [
    (
        "/spec",
        "automountServiceAccountToken containers enableServiceLinks hostname securityContext \
         subdomain terminationGracePeriodSeconds topologySpreadConstraints volumes",
    ),
    (
        "/spec/securityContext",
        "fsGroup fsGroupChangePolicy runAsGroup runAsNonRoot runAsUser seccompProfile",
    ),
    (
        "/spec/containers/0",
        "args command env image lifecycle livenessProbe name ports readinessProbe resources \
         securityContext startupProbe volumeMounts",
    ),
    (
        "/spec/containers/0/securityContext",
        "allowPrivilegeEscalation capabilities readOnlyRootFilesystem",
    ),
];

/// Where a pod runs. The names of its container and its volumes begin with that of the network.
#[derive(Debug)]
pub(super) struct Placement<'a> {
    pub(super) network: &'a str,
    pub(super) ip: String,
    pub(super) image: &'a str,
}

/// A running pod. Dropping it removes its container.
#[derive(Debug)]
pub(super) struct Pod {
    manifest: Value,
    pub(super) container: String,
    /// The published address of the pod's port.
    pub(super) address: SocketAddr,
}

impl Pod {
    /// Starts the container. Its volumes must exist.
    pub(super) fn start(manifest: Value, placement: &Placement<'_>) -> Self {
        check_fields(&manifest);
        let spec = &manifest["spec"]["containers"][0];
        let container = format!(
            "{}-{}",
            placement.network,
            text(&manifest["metadata"]["name"])
        );
        let mut flags = vec![format!("--name={container}")];
        flags.extend(network_flags(&manifest, placement));
        flags.extend(security_flags(&manifest));
        flags.extend(mount_flags(&manifest, placement.network));
        let variables = variables(&manifest);
        flags.extend(
            variables
                .iter()
                .map(|(name, it)| format!("--env={name}={it}")),
        );
        let expanded = |word| expand(text(word), &variables);
        let mut command = items(&spec["command"]).map(expanded);
        flags.extend(command.next().map(|it| format!("--entrypoint={it}")));
        flags.push(placement.image.to_owned());
        flags.extend(command.chain(items(&spec["args"]).map(expanded)));

        let label = docker::label();
        let mut arguments = vec!["run", "--detach", "--no-healthcheck", "--label", &label];
        arguments.extend(flags.iter().map(String::as_str));
        docker::run(&arguments);
        Self {
            address: docker::published(&container),
            manifest,
            container,
        }
    }

    fn spec(&self) -> &Value {
        &self.manifest["spec"]["containers"][0]
    }

    /// Runs the probe in the field `name` once.
    pub(super) fn probe(&self, name: &str) -> Result<(), String> {
        let get = &self.spec()[name]["httpGet"];
        assert_eq!(get["port"], self.spec()["ports"][0]["name"]);
        assert!(get["scheme"].is_null(), "the probes use plain HTTP");
        match http::request(self.address, &Request::new("GET", text(&get["path"]))) {
            Ok(response) if (200..400).contains(&response.status) => Ok(()),
            other => Err(format!("{name} of {}: {other:?}", self.container)),
        }
    }

    /// Waits for the startup probe as long as a kubelet would, and then for the readiness probe. It
    /// asks more often than a kubelet, so the next step follows at the earliest possible moment.
    pub(super) fn await_ready(&self) {
        let startup = |field: &str| self.spec()["startupProbe"][field].as_u64().unwrap();
        let limit = Duration::from_secs(startup("periodSeconds") * startup("failureThreshold"));
        eventually(limit, "the pod starts", || self.probe("startupProbe"));
        eventually(limit, "the pod is ready", || {
            self.probe("livenessProbe").unwrap();
            self.probe("readinessProbe")
        });
    }

    /// Runs the preStop hook and sends SIGTERM. The node must exit cleanly within the grace period.
    pub(super) fn terminate(self) {
        let start = now();
        let spec = &self.manifest["spec"];
        let hook = items(&self.spec()["lifecycle"]["preStop"]["exec"]["command"]).map(text);
        let hook: Vec<&str> = hook.collect();
        if !hook.is_empty() {
            docker::run(&[&["exec", &self.container][..], &hook].concat());
        }
        let grace = spec["terminationGracePeriodSeconds"].as_u64().unwrap();
        let left = grace.saturating_sub(start.elapsed().as_secs()).to_string();
        docker::run(&["stop", "-t", &left, &self.container]);
        docker::check(&self.container, "{{.State.ExitCode}}", "0").unwrap();
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = docker::logs(&self.container);
            eprintln!("--- log of {}\n{log}", self.container);
        }
        docker::remove(&self.container);
    }
}

/// Runs the pod of a job to its successful end, and returns its output. Its volumes must exist.
pub(super) fn run_job(pod: &Value, network: &str, image: &str) -> String {
    let mut command = docker::command(&[
        "run",
        "--rm",
        "--dns=127.0.0.1",
        "--network",
        network,
        "--label",
        &docker::label(),
    ]);
    command
        .args(security_flags(pod))
        .args(mount_flags(pod, network));
    command.args(
        variables(pod)
            .iter()
            .map(|(name, it)| format!("--env={name}={it}")),
    );
    command
        .arg(image)
        .args(items(&pod["spec"]["containers"][0]["args"]).map(text));
    run(command).expect_code(0).stdout
}

fn check_fields(pod: &Value) {
    for (pointer, known) in KNOWN_FIELDS {
        for field in pod.pointer(pointer).unwrap().as_object().unwrap().keys() {
            let is_known = known.split(' ').any(|it| it == field);
            assert!(is_known, "{pointer}/{field} is not translated to Docker");
        }
    }
    // The container gets neither the Services' variables nor a token.
    assert_eq!(pod["spec"]["enableServiceLinks"], false);
    assert_eq!(pod["spec"]["automountServiceAccountToken"], false);
    assert_eq!(items(&pod["spec"]["containers"]).count(), 1);
}

fn network_flags(pod: &Value, placement: &Placement<'_>) -> [String; 6] {
    let host = text(&pod["spec"]["hostname"]);
    let subdomain = text(&pod["spec"]["subdomain"]);
    let namespace = text(&pod["metadata"]["namespace"]);
    let port = &pod["spec"]["containers"][0]["ports"][0]["containerPort"];
    [
        format!("--network={}", placement.network),
        format!("--ip={}", placement.ip),
        format!("--hostname={host}"),
        format!("--network-alias={host}.{subdomain}.{namespace}.svc"),
        // The name of an absent pod must fail at once, without a query to an outside server.
        "--dns=127.0.0.1".to_owned(),
        format!("--publish=127.0.0.1::{port}"),
    ]
}

fn security_flags(pod: &Value) -> Vec<String> {
    let shared = &pod["spec"]["securityContext"];
    let container = &pod["spec"]["containers"][0];
    let own = &container["securityContext"];
    // Docker applies its default profile unasked.
    assert_eq!(shared["seccompProfile"], json!({"type": "RuntimeDefault"}));
    let memory = text(&container["resources"]["limits"]["memory"]);
    let mut flags = vec![
        format!("--user={}:{}", shared["runAsUser"], shared["runAsGroup"]),
        format!("--group-add={}", shared["fsGroup"]),
        format!("--read-only={}", own["readOnlyRootFilesystem"] == true),
        format!("--memory={}", memory.trim_end_matches('i')),
    ];
    if own["allowPrivilegeEscalation"] == false {
        flags.push("--security-opt=no-new-privileges".to_owned());
    }
    let dropped = items(&own["capabilities"]["drop"]);
    flags.extend(dropped.map(|it| format!("--cap-drop={}", text(it))));
    flags
}

/// Returns the name of the claim, the Secret or the `ConfigMap` behind a volume of a pod.
pub(super) fn source_of(volume: &Value) -> &str {
    let names = [
        "/persistentVolumeClaim/claimName",
        "/secret/secretName",
        "/configMap/name",
    ];
    text(names.iter().find_map(|it| volume.pointer(it)).unwrap())
}

fn mount_flags(pod: &Value, prefix: &str) -> Vec<String> {
    let flag = |mount: &Value| {
        let mut volumes = items(&pod["spec"]["volumes"]);
        let volume = volumes.find(|it| it["name"] == mount["name"]).unwrap();
        let is_writable = volume["persistentVolumeClaim"].is_object() && mount["readOnly"] != true;
        let mode = if is_writable { "rw" } else { "ro" };
        let source = source_of(volume);
        let target = text(&mount["mountPath"]);
        format!("--volume={prefix}-{source}:{target}:{mode},nocopy")
    };
    let mounts = items(&pod["spec"]["containers"][0]["volumeMounts"]);
    mounts.map(flag).collect()
}

/// Returns the environment. As in Kubernetes, a value can refer only to earlier variables.
fn variables(pod: &Value) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    for variable in items(&pod["spec"]["containers"][0]["env"]) {
        let value = match variable["value"].as_str() {
            Some(value) => expand(value, &variables),
            None => field(pod, text(&variable["valueFrom"]["fieldRef"]["fieldPath"])).to_owned(),
        };
        variables.push((text(&variable["name"]).to_owned(), value));
    }
    variables
}

/// Returns a field of the downward API. A missing label is empty.
fn field<'a>(pod: &'a Value, path: &str) -> &'a str {
    let metadata = &pod["metadata"];
    let path = path.strip_prefix("metadata.").unwrap();
    match path.strip_prefix("labels['") {
        Some(label) => (metadata["labels"][label.trim_end_matches("']")].as_str()).unwrap_or(""),
        None => text(&metadata[path]),
    }
}

fn expand(template: &str, variables: &[(String, String)]) -> String {
    let replace =
        |text: String, (name, value): &(String, String)| text.replace(&format!("$({name})"), value);
    variables.iter().fold(template.to_owned(), replace)
}
