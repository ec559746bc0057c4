//! Renders the guide's kustomization with kubectl.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use serde_json::{Deserializer, Value, json};

use super::guide;
use crate::support::files::{path_in, temp_dir};
use crate::support::process::run_with_input;
use crate::support::{run, tools};

/// The ways to install that the guide describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Variant {
    /// With backups, like `Secure`.
    Base,
    Secure,
    /// The base, with a list of the pods' zones.
    Zoned,
    /// The base, with the Redis port.
    Redis,
    /// The same with a cache.
    RedisCache,
}

/// The rendered objects.
#[derive(Debug)]
pub(super) struct Manifests(Vec<Value>);

/// Returns a kubectl command that ignores the user's own clusters.
pub(super) fn kubectl(arguments: &[&str]) -> Command {
    let mut command = Command::new("kubectl");
    command.env("KUBECONFIG", "/dev/null").args(arguments);
    command
}

/// Returns the elements of an array that may be absent.
pub(super) fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

#[track_caller]
pub(super) fn text(string: &Value) -> &str {
    string.as_str().unwrap()
}

impl Manifests {
    /// Returns `None` if kubectl is missing, and the test must be skipped.
    pub(super) fn render(variant: Variant) -> Option<Self> {
        tools::require_program("kubectl", &["version", "--client"])?;
        let base = guide::code("Installing", "yaml");
        let backups = guide::code("Backups", "yaml");
        let kustomization = match variant {
            Variant::Base => base + &backups,
            Variant::Redis => base + &guide::code("The Redis port", "yaml").replace("-cache", ""),
            Variant::RedisCache => base + &guide::code("The Redis port", "yaml"),
            Variant::Secure => {
                base.replace("kubernetes/base", "kubernetes/secure")
                    + &backups.replace("/backup", "/secure-backup")
            }
            Variant::Zoned => base + &guide::code("Zones", "yaml"),
        };
        let dir = temp_dir();
        let deploy = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy");
        symlink(deploy, path_in(&dir, "deploy")).unwrap();
        let own = path_in(&dir, "my-cluster");
        fs::create_dir(&own).unwrap();
        fs::write(format!("{own}/kustomization.yaml"), kustomization).unwrap();
        let yaml = run(kubectl(&["kustomize", &own])).expect_code(0);
        assert_eq!(yaml.stderr, "", "kustomize has warnings");

        // An empty local patch converts YAML to JSON without a server.
        let convert = "patch --local --filename - --type merge --patch {} --output json";
        let json = run_with_input(kubectl(&guide::words(convert)), &yaml.stdout).expect_code(0);
        let objects = Deserializer::from_str(&json.stdout).into_iter();
        Some(Self(objects.map(Result::unwrap).collect()))
    }

    pub(super) fn objects(&self) -> &[Value] {
        &self.0
    }

    #[track_caller]
    pub(super) fn find(&self, kind: &str, name: &str) -> &Value {
        let is_wanted = |it: &&Value| it["kind"] == kind && it["metadata"]["name"] == name;
        self.0.iter().find(is_wanted).unwrap()
    }

    pub(super) fn stateful_set(&self) -> &Value {
        self.find("StatefulSet", "causet")
    }

    /// Returns a pod of the `CronJob`.
    pub(super) fn backup_pod(&self) -> Value {
        let job = self.find("CronJob", "causet-backup");
        let spec = &job["spec"]["jobTemplate"]["spec"]["template"]["spec"];
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": job["metadata"], "spec": spec})
    }

    /// Returns the first pod.
    pub(super) fn pod(&self) -> Value {
        self.pod_number(0)
    }

    /// Returns a pod as the `StatefulSet` controller makes it from the template.
    pub(super) fn pod_number(&self, ordinal: usize) -> Value {
        let set = self.stateful_set();
        let name = format!("{}-{ordinal}", text(&set["metadata"]["name"]));
        let mut pod = set["spec"]["template"].clone();
        let claims = items(&set["spec"]["volumeClaimTemplates"]).map(|claim| {
            let volume = text(&claim["metadata"]["name"]);
            let claim = json!({"claimName": format!("{volume}-{name}")});
            json!({"name": volume, "persistentVolumeClaim": claim})
        });
        let volumes = items(&pod["spec"]["volumes"]).cloned().chain(claims);
        pod["spec"]["volumes"] = volumes.collect();
        pod["spec"]["hostname"] = json!(name);
        pod["spec"]["subdomain"] = set["spec"]["serviceName"].clone();
        pod["metadata"]["name"] = json!(name);
        pod["metadata"]["namespace"] = set["metadata"]["namespace"].clone();
        pod["apiVersion"] = json!("v1");
        pod["kind"] = json!("Pod");
        pod
    }
}
