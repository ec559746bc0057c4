//! Determines how much memory this process may use.

use std::fs;
use std::path::Path;
use std::process::Command;

/// Returns the machine's memory in bytes, or the process's cgroup limit if that is lower, as in a
/// container or a systemd service. Returns `None` if the system does not tell.
pub(super) fn usable() -> Option<u64> {
    if cfg!(target_os = "macos") {
        let mut sysctl = Command::new("/usr/sbin/sysctl");
        let output = sysctl.args(["-n", "hw.memsize"]).output().ok()?;
        return str::from_utf8(&output.stdout).ok()?.trim().parse().ok();
    }
    usable_from(|path| fs::read_to_string(path).ok())
}

fn usable_from(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo"))?;
    let machine = machine
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let machine: u64 = machine.trim().strip_suffix(" kB")?.parse().ok()?;
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let limits = groups
        .lines()
        .filter_map(|group| cgroup_limit(group, &read));
    limits.chain([machine << 10]).min()
}

/// Returns the lowest memory limit of a cgroup and its ancestors. `group` is a line of
/// `/proc/self/cgroup`, such as `0::/system.slice/causet.service`, or `4:memory:/docker/1234` with
/// cgroup v1.
///
/// `memory.high` counts as a limit: above it the kernel throttles the process, which then misses
/// its heartbeats.
fn cgroup_limit(group: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let (_, group) = group.split_once(':')?;
    let (controllers, path) = group.split_once(':')?;
    let (root, files): (_, &[&str]) = match controllers {
        "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
        "memory" => (
            "/sys/fs/cgroup/memory",
            &["memory.limit_in_bytes", "memory.stat"],
        ),
        _ => return None,
    };
    // A container may see the host's cgroup path, which is not mounted inside the container. The
    // container's own limit is then found in the root cgroup.
    let groups = Path::new(path.trim_start_matches('/')).ancestors();
    let groups = groups.map(|group| Path::new(root).join(group));
    let paths = groups.flat_map(|group| files.iter().map(move |file| group.join(file)));
    paths.filter_map(|path| limit_in(&read(&path)?)).min()
}

/// Parses a cgroup memory limit from a file that holds one number, or from the `memory.stat` of
/// cgroup v1. Only `memory.stat` includes the limits of ancestor cgroups that are not mounted.
fn limit_in(text: &str) -> Option<u64> {
    let inherited = text
        .lines()
        .find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEBIBYTE: u64 = 1 << 20;

    /// Returns the usable memory on a machine that has 1 GiB and these additional files.
    fn usable_with(files: &[(&str, &str)]) -> Option<u64> {
        usable_from(|path| {
            let machine = (
                "/proc/meminfo",
                "MemTotal:        1048576 kB\nMemFree: 5 kB\n",
            );
            let mut files = files.iter().chain([&machine]);
            let found = files.find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn a_service_gets_the_lowest_limit_of_its_cgroups() {
        let in_service = ("/proc/self/cgroup", "0::/system.slice/causet.service\n");
        let service = "/sys/fs/cgroup/system.slice/causet.service/memory.max";
        let slice = "/sys/fs/cgroup/system.slice/memory.max";
        let usable = |service_max, slice_max| {
            usable_with(&[in_service, (service, service_max), (slice, slice_max)])
        };
        assert_eq!(usable("268435456\n", "max\n"), Some(256 * MEBIBYTE));
        assert_eq!(usable("268435456\n", "134217728\n"), Some(128 * MEBIBYTE));
        assert_eq!(usable("max\n", "max\n"), Some(1_024 * MEBIBYTE));
    }

    #[test]
    fn the_throttling_limit_of_a_service_or_its_slice_counts_like_the_hard_one() {
        let in_service = ("/proc/self/cgroup", "0::/system.slice/causet.service\n");
        let max = ("/sys/fs/cgroup/system.slice/memory.max", "268435456\n");
        for file in [
            "/sys/fs/cgroup/system.slice/causet.service/memory.high",
            "/sys/fs/cgroup/system.slice/memory.high",
        ] {
            let usable = |high| usable_with(&[in_service, max, (file, high)]);
            assert_eq!(usable("134217728\n"), Some(128 * MEBIBYTE));
            assert_eq!(usable("536870912\n"), Some(256 * MEBIBYTE));
            assert_eq!(usable("max\n"), Some(256 * MEBIBYTE));
        }
    }

    #[test]
    fn a_container_gets_its_limit_whichever_cgroup_path_it_sees() {
        let v2 = ("/sys/fs/cgroup/memory.max", "268435456\n");
        let v1 = ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "268435456\n");
        for (group, cgroup_limit) in [
            ("0::/\n", v2),
            ("5:cpu:/docker/12\n4:memory:/docker/12\n0::/docker/12\n", v1),
        ] {
            let usable = usable_with(&[("/proc/self/cgroup", group), cgroup_limit]);
            assert_eq!(usable, Some(256 * MEBIBYTE), "{group}");
        }
    }

    #[test]
    fn a_container_gets_the_limit_of_a_parent_that_it_cannot_see() {
        let usable = usable_with(&[
            ("/proc/self/cgroup", "4:memory:/ecs/task/container\n"),
            (
                "/sys/fs/cgroup/memory/memory.limit_in_bytes",
                "9223372036854771712\n",
            ),
            (
                "/sys/fs/cgroup/memory/memory.stat",
                "rss 4096\nhierarchical_memory_limit 536870912\nhierarchical_memsw_limit 1\n",
            ),
        ]);
        assert_eq!(usable, Some(512 * MEBIBYTE));
    }

    #[test]
    fn without_cgroups_all_memory_of_the_machine_is_usable() {
        assert_eq!(usable_with(&[]), Some(1_024 * MEBIBYTE));
    }
}
