//! Detects the memory available to this process.

use crate::disk::{Disk, OpenMode};
use std::path::Path;

/// Read size for `/proc` and cgroup files.
const FILE_BYTES: usize = 4096;

/// The smaller of the machine's memory and this process's cgroup memory limits, in bytes. `None` if
/// the system reports neither.
pub fn memory_bytes(disk: &dyn Disk) -> Option<u64> {
    let machine = read(disk, "/proc/meminfo").and_then(|text| total(&text));
    let groups = read(disk, "/proc/self/cgroup").unwrap_or_default();
    let limits = limit_files(&groups).into_iter().filter_map(|file| read(disk, &file));
    let limits = limits.filter_map(|text| text.trim().parse::<u64>().ok()).filter(|it| *it > 0);
    machine.into_iter().chain(limits).min()
}

/// Reads a `/proc` or `/sys` file. These report a length of zero, so `read_file` does not work.
fn read(disk: &dyn Disk, path: &str) -> Option<String> {
    let file = disk.open(Path::new(path), OpenMode::Read).ok()?;
    let mut bytes = vec![0; FILE_BYTES];
    let length = file.read_at(&mut bytes, 0).ok()?;
    bytes.truncate(length);
    String::from_utf8(bytes).ok()
}

/// Parses `MemTotal` from `/proc/meminfo`.
fn total(text: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the paths of the files that may hold this process's cgroup memory limit, given its
/// cgroup membership `groups`. The paths cover both a host and a container, in which the process's
/// own cgroup is the root.
fn limit_files(groups: &str) -> Vec<String> {
    let mut files = vec![
        "/sys/fs/cgroup/memory.max".to_owned(),
        "/sys/fs/cgroup/memory/memory.limit_in_bytes".to_owned(),
    ];
    for line in groups.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (parts.next(), parts.next()) else { continue };
        if controllers.is_empty() {
            files.push(format!("/sys/fs/cgroup{path}/memory.max"));
        } else if controllers.split(',').any(|controller| controller == "memory") {
            files.push(format!("/sys/fs/cgroup/memory{path}/memory.limit_in_bytes"));
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meminfo_and_cgroup_paths_are_parsed() {
        let figures = "MemTotal:       24682496 kB\nMemFree:        23001088 kB\n";
        assert_eq!(total(figures), Some(24_682_496 * 1024));
        assert_eq!(total("MemFree: 1 kB\n"), None);
        let groups = "4:memory:/a/b\n1:cpu,cpuacct:/\n0::/system.slice/keld.service\n";
        let files = limit_files(groups);
        assert!(files.contains(&"/sys/fs/cgroup/memory/a/b/memory.limit_in_bytes".to_owned()));
        assert!(files.contains(&"/sys/fs/cgroup/system.slice/keld.service/memory.max".to_owned()));
        assert_eq!(files.len(), 4);
    }

    #[test]
    fn the_memory_size_of_this_host_is_detected() {
        let disk = crate::os::OsDisk;
        assert!(memory_bytes(&disk).is_some_and(|bytes| bytes > 64 << 20));
    }
}
