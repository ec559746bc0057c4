//! Measures the resources of the process and its data directory.

use std::fs;
use std::path::Path;

/// Returns the process's resident memory in bytes, or `None` on systems other than Linux.
pub fn resident_memory() -> Option<u64> {
    status_bytes("VmRSS:")
}

/// Returns the process's resident anonymous memory in bytes, which the kernel cannot reclaim.
/// Returns `None` on systems other than Linux.
pub fn anonymous_memory() -> Option<u64> {
    status_bytes("RssAnon:").or_else(resident_memory)
}

fn status_bytes(label: &str) -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(label))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib << 10)
}

/// Returns the process's CPU seconds in user mode and in the kernel, or `None` on systems other
/// than Linux.
pub fn cpu_seconds() -> Option<(f64, f64)> {
    // `/proc/self/stat` counts CPU time in hundredths of a second, whatever the kernel's tick rate.
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // Skip past the program's name, which is in parentheses and may itself contain spaces.
    let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(11);
    let mut next = || Some(fields.next()?.parse::<f64>().ok()? / TICKS_PER_SECOND);
    Some((next()?, next()?))
}

pub(super) fn size_of_files(directory: &Path) -> Option<u64> {
    let entries = fs::read_dir(directory).ok()?.flatten();
    // A file may be deleted while the directory is being read.
    let sizes = entries.filter_map(|entry| Some(entry.metadata().ok()?.len()));
    Some(sizes.sum())
}

pub(super) fn free_space(path: &Path) -> Option<u64> {
    let stats = rustix::fs::statvfs(path).ok()?;
    // Some file systems, such as ramfs, report no sizes.
    (stats.f_blocks > 0).then(|| stats.f_bavail.saturating_mul(stats.f_frsize))
}

/// Returns the number of open file descriptors, or `None` if the system does not list them.
pub fn open_files() -> Option<u64> {
    let listed = fs::read_dir("/proc/self/fd").or_else(|_| fs::read_dir("/dev/fd"));
    // Subtract the descriptor that is open only to list the directory.
    Some((listed.ok()?.count() as u64).saturating_sub(1))
}

pub(super) fn open_files_max() -> Option<u64> {
    rlimit::Resource::NOFILE.get_soft().ok()
}
