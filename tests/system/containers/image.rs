//! Chooses the image that the tests run, and builds it at most once per test run.

use std::env;
use std::sync::OnceLock;

use super::docker;
use crate::rigs::CONTAINERS;
use crate::support::tools;

const VARIABLE: &str = "CAUSET_CONTAINER_IMAGE";
const DEFAULT: &str = "causet";
const DOCKERFILE: &str = include_str!("../../../Dockerfile");

/// Waits until one more container test may run, and returns the image's name. Returns `None` if the
/// test must be skipped.
///
/// # Panics
/// If `CAUSET_CONTAINER_IMAGE` names an image but Docker is unavailable, or if the build fails.
pub(crate) fn acquire() -> Option<&'static str> {
    static IMAGE: OnceLock<Result<Option<String>, String>> = OnceLock::new();
    let image = IMAGE.get_or_init(prepare).as_ref();
    let image = image.unwrap_or_else(|error| panic!("{error}")).as_deref();
    let image = tools::require("Docker and the base images of the Dockerfile", image)?;
    CONTAINERS.take_slot();
    Some(image)
}

fn prepare() -> Result<Option<String>, String> {
    let named = env::var(VARIABLE).ok().filter(|name| !name.is_empty());
    if !docker::is_available() {
        return match named {
            Some(_) => Err(format!("{VARIABLE} is set, but Docker is unavailable")),
            None => Ok(None),
        };
    }
    docker::sweep();
    if named.is_some() {
        return Ok(named);
    }
    if !has_base_images() {
        return Ok(None);
    }
    docker::try_run(&["build", "--tag", DEFAULT, env!("CARGO_MANIFEST_DIR")])?;
    Ok(Some(DEFAULT.to_owned()))
}

/// True if Docker has each base image or can pull it. On a machine without access to a registry,
/// run `scripts/base-images.sh` to create the base images.
fn has_base_images() -> bool {
    let lines = DOCKERFILE.lines();
    let mut images = lines.filter_map(|line| line.strip_prefix("FROM ")?.split(' ').next());
    images.all(|image| {
        docker::try_run(&["image", "inspect", image]).is_ok()
            || docker::try_run(&["pull", "--quiet", image]).is_ok()
    })
}
