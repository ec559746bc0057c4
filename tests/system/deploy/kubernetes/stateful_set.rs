//! Takes the steps of the `StatefulSet` controller on Docker, and keeps the pods' volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use super::guide;
use super::load::Service;
use super::manifests::{Manifests, Variant, items, text};
use super::pods::{Placement, Pod, run_job, source_of};
use crate::containers::{docker, image};
use crate::support::files::temp_dir;
use crate::support::process::run_with_input;
use crate::support::{Endpoint, TIMEOUT, causet, eventually, run};

/// An installation on a Docker network of its own. Dropping it removes all its Docker objects.
pub(super) struct StatefulSet {
    manifests: Manifests,
    image: &'static str,
    network: String,
    subnet: u8,
    /// Each new pod gets an IP address that no pod has had.
    pods_created: u8,
    pods: BTreeMap<usize, Pod>,
    volumes: BTreeSet<String>,
    service: Service,
    /// The working directory of the guide's commands.
    dir: TempDir,
    is_secure: bool,
}

impl StatefulSet {
    /// Starts all pods at once, and waits until they are ready. Returns `None` if a tool is missing.
    pub(super) fn install(variant: Variant) -> Option<Self> {
        let image = image::acquire()?;
        let manifests = Manifests::render(variant)?;
        let spec = &manifests.stateful_set()["spec"];
        assert_eq!(spec["podManagementPolicy"], "Parallel");
        let replicas = spec["replicas"].to_string().parse().unwrap();
        let network = docker::unique_name(&format!("kubernetes-{variant:?}").to_lowercase());
        let mut set = Self {
            manifests,
            image,
            subnet: docker::create_network(&network),
            network,
            pods_created: 0,
            pods: BTreeMap::new(),
            volumes: BTreeSet::new(),
            service: Service::default(),
            dir: temp_dir(),
            is_secure: variant == Variant::Secure,
        };
        if set.is_secure {
            let command = guide::command("Securing", "causet credentials");
            let mut command = causet(&guide::words(&command)[1..]);
            command.current_dir(set.dir.path());
            run(command).expect_code(0);
        }
        set.scale(replicas);
        set.await_ready();
        Some(set)
    }

    pub(super) fn replicas(&self) -> usize {
        self.pods.len()
    }

    pub(super) fn service(&self) -> Service {
        self.service.clone()
    }

    /// Returns the address of a pod, with the admin's credentials if it needs any.
    pub(super) fn endpoint(&self, ordinal: usize) -> Endpoint {
        let endpoint = Endpoint::from(self.pods[&ordinal].address);
        if !self.is_secure {
            return endpoint;
        }
        let endpoint = endpoint.trusting(&self.read("credentials/ca.pem"));
        endpoint.with_token(self.read("credentials/admin-token").trim())
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.dir.path().join(path)).unwrap()
    }

    pub(super) fn create_pod(&mut self, ordinal: usize) {
        let manifest = self.manifests.pod_number(ordinal);
        for volume in items(&manifest["spec"]["volumes"]) {
            self.provide(volume, &manifest["spec"]["securityContext"]["fsGroup"]);
        }
        self.pods_created += 1;
        let placement = Placement {
            network: &self.network,
            ip: format!("10.231.{}.{}", self.subnet, self.pods_created + 1),
            image: self.image,
        };
        self.pods.insert(ordinal, Pod::start(manifest, &placement));
    }

    /// Runs the `CronJob` once, and returns the path of its export.
    pub(super) fn back_up(&mut self) -> String {
        let pod = self.manifests.backup_pod();
        for volume in items(&pod["spec"]["volumes"]) {
            self.provide(volume, &pod["spec"]["securityContext"]["fsGroup"]);
        }
        run_job(&pod, &self.network, self.image).trim().to_owned()
    }

    /// Ends a pod gracefully. The other pods must stay ready.
    pub(super) fn delete_pod(&mut self, ordinal: usize) {
        self.service.remove_soon(ordinal);
        self.pods.remove(&ordinal).unwrap().terminate();
        for pod in self.pods.values() {
            pod.probe("readinessProbe").unwrap();
        }
    }

    /// Waits until all pods are ready, and adds them to the Service. It leaves out
    /// `minReadySeconds`, which only adds a margin.
    pub(super) fn await_ready(&self) {
        for (ordinal, pod) in &self.pods {
            pod.await_ready();
            self.service.add(*ordinal, self.endpoint(*ordinal));
        }
    }

    fn scale(&mut self, replicas: usize) {
        (self.replicas()..replicas).for_each(|ordinal| self.create_pod(ordinal));
        (replicas..self.replicas()).for_each(|ordinal| self.delete_pod(ordinal));
    }

    /// Carries out a kubectl command of the guide, and returns what a command in a pod has printed.
    #[track_caller]
    pub(super) fn run(&mut self, command: &str) -> String {
        match guide::words(command).strip_prefix(&["kubectl"]).unwrap() {
            ["scale", "statefulset", "causet", "--replicas", count] => {
                self.scale(count.parse().unwrap());
            }
            ["rollout", "status", "statefulset", "causet"] => self.await_ready(),
            ["wait", "--for", "delete", pod, ..] => {
                assert_eq!(*pod, format!("pod/causet-{}", self.replicas()));
            }
            ["delete", "pvc", claim] => {
                let volume = self.volumes.take(&format!("{}-{claim}", self.network));
                docker::run(&["volume", "rm", &volume.unwrap()]);
            }
            ["exec", "-i", pod, "--", command @ .., "<", file] => {
                return self.exec(pod, command, &self.read(file));
            }
            ["exec", pod, "--", command @ ..] => return self.exec(pod, command, ""),
            _ => panic!("not translated to Docker: {command}"),
        }
        String::new()
    }

    /// Runs a command in a pod. Only `causet status` is repeated: under load it may see a lag.
    #[track_caller]
    fn exec(&self, pod: &str, command: &[&str], input: &str) -> String {
        let container = format!("{}-{pod}", self.network);
        let arguments = [&["exec", "--interactive", &container][..], command].concat();
        eventually(TIMEOUT, "the cluster is well", || {
            let output = run_with_input(docker::command(&arguments), input);
            if command[1] == "status" && output.code != Some(0) {
                return Err(output);
            }
            Ok(output.expect_code(0).stdout)
        })
    }

    /// Creates a pod's volume unless it exists. As under a kubelet, it belongs to root and `group`.
    fn provide(&mut self, volume: &Value, group: &Value) {
        let name = format!("{}-{}", self.network, source_of(volume));
        if !self.volumes.insert(name.clone()) {
            return;
        }
        let label = docker::label();
        docker::run(&["volume", "create", "--label", &label, &name]);
        let script = format!(
            "set -e; cd /volume\n{}chgrp -R {group} .",
            self.contents(volume)
        );
        let mount = format!("--volume={name}:/volume");
        let mut shell = docker::command(&["run", "--rm", "--interactive", "--label", &label]);
        shell.args([
            "--network=none",
            "--user=0",
            "--entrypoint=sh",
            &mount,
            self.image,
        ]);
        run_with_input(shell, &script).expect_code(0);
    }

    /// Returns the shell commands that fill a new volume.
    fn contents(&self, volume: &Value) -> String {
        let write = |name: &str, contents: &str, source: &Value| {
            let mode = source["defaultMode"].as_u64().unwrap_or(0o644);
            let quoted = contents.replace('\'', r"'\''");
            format!("printf %s '{quoted}' > {name}; chmod {mode:o} {name}\n")
        };
        if let Some(secret) = volume.get("secret") {
            let create = format!("kubectl create secret generic {} ", source_of(volume));
            let create = guide::command("Securing", &create);
            let files = create.split("--from-file").skip(1).map(str::trim);
            let name = |file| Path::new(file).file_name().unwrap().to_string_lossy();
            (files.map(|file| write(&name(file), &self.read(file), secret))).collect()
        } else if let Some(map) = volume.get("configMap") {
            let data = &self.manifests.find("ConfigMap", source_of(volume))["data"];
            let entries = data.as_object().unwrap().iter();
            (entries.map(|(name, value)| write(name, text(value), map))).collect()
        } else {
            // A freshly formatted disk is not empty.
            "mkdir lost+found; chmod 2775 .; chmod 2770 lost+found\n".to_owned()
        }
    }
}

impl Drop for StatefulSet {
    fn drop(&mut self) {
        self.pods.clear();
        for volume in &self.volumes {
            let _ = docker::try_run(&["volume", "rm", volume]);
        }
        docker::remove_network(&self.network);
    }
}
