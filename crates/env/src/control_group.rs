//! Limits of the control groups of this process: those of its container or systemd unit.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the number of bytes of memory that this process may use: the smallest limit of its
/// control groups, or the memory of the machine. `None` if neither is known.
pub fn memory_limit() -> Option<u64> {
    read_memory_limit(Path::new("/"))
}

/// Returns whether a control group limits the CPU time of this process.
pub fn has_cpu_quota() -> bool {
    read_cpu_quota(Path::new("/"))
}

fn read_memory_limit(root: &Path) -> Option<u64> {
    let groups = control_groups(root, "memory");
    let files = groups.iter().flat_map(|group| {
        ["memory.max", "memory.limit_in_bytes"].map(|file| fs::read_to_string(group.join(file)))
    });
    // A group without a limit has the word "max" or a very large number.
    let limits = files.flatten().filter_map(|limit| limit.trim().parse().ok());
    limits.chain(machine_memory(root)).min()
}

fn machine_memory(root: &Path) -> Option<u64> {
    let memory = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let total = memory.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kilobytes: u64 = total.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kilobytes * 1024)
}

/// Returns the smallest limit of processes and threads of the control groups.
pub(crate) fn process_limit() -> Option<u64> {
    let read = |group: &PathBuf| fs::read_to_string(group.join("pids.max")).ok();
    let groups = control_groups(Path::new("/"), "pids");
    groups.iter().filter_map(|group| read(group)?.trim().parse().ok()).min()
}

fn read_cpu_quota(root: &Path) -> bool {
    let is_limited = |group: &PathBuf| {
        let read = |file| fs::read_to_string(group.join(file));
        read("cpu.max").is_ok_and(|quota| !quota.starts_with("max"))
            || read("cpu.cfs_quota_us").is_ok_and(|quota| !quota.starts_with('-'))
    };
    control_groups(root, "cpu").iter().any(is_limited)
}

/// Returns the directories of the groups of this process and of the groups above them.
fn control_groups(root: &Path, controller: &str) -> Vec<PathBuf> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let mut directories = Vec::new();
    for line in groups.lines() {
        // `0::/path` in version 2, `4:cpu,cpuacct:/path` in version 1.
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { continue };
        let mounted = match controllers {
            "" => root.join("sys/fs/cgroup"),
            _ if controllers.split(',').any(|name| name == controller) => {
                root.join("sys/fs/cgroup").join(controller)
            }
            _ => continue,
        };
        let path = Path::new(path.trim_start_matches('/'));
        directories.extend(path.ancestors().map(|group| mounted.join(group)));
    }
    directories
}

#[cfg(test)]
mod tests {
    use testkit::TempDir;

    use super::*;

    /// Creates the files of a machine with 8 GB of memory.
    fn machine(files: &[(&str, &str)]) -> TempDir {
        let root = TempDir::new("control-group");
        let memory = ("proc/meminfo", "MemTotal:        8000000 kB\nMemFree: 1 kB\n");
        for (path, content) in files.iter().chain([&memory]) {
            let path = root.join(path);
            fs::create_dir_all(path.parent().expect("the path has a directory")).unwrap();
            fs::write(path, content).unwrap();
        }
        root
    }

    #[test]
    fn the_smallest_limit_of_all_groups_counts() {
        let root = machine(&[
            ("proc/self/cgroup", "0::/system.slice/etcd.service\n"),
            ("sys/fs/cgroup/system.slice/memory.max", "2000000\n"),
            ("sys/fs/cgroup/system.slice/cpu.max", "50000 100000\n"),
            ("sys/fs/cgroup/system.slice/etcd.service/memory.max", "max\n"),
            ("sys/fs/cgroup/system.slice/etcd.service/cpu.max", "max 100000\n"),
        ]);
        assert_eq!(read_memory_limit(root.path()), Some(2_000_000));
        assert!(read_cpu_quota(root.path()));
    }

    #[test]
    fn version_1_has_a_directory_for_each_controller() {
        let root = machine(&[
            ("proc/self/cgroup", "4:memory:/docker/1\n3:cpu,cpuacct:/docker/1\n1:name=systemd:/\n"),
            // A container sees its own group at the top.
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1000000\n"),
            ("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n"),
        ]);
        assert_eq!(read_memory_limit(root.path()), Some(1_000_000));
        assert!(!read_cpu_quota(root.path()));
    }

    #[test]
    fn without_groups_the_machine_is_the_limit() {
        let root = machine(&[]);
        assert_eq!(read_memory_limit(root.path()), Some(8_192_000_000));
        assert!(!read_cpu_quota(root.path()));
        assert_eq!(read_memory_limit(Path::new("/nowhere")), None);
    }
}
