//! Limits of the control groups of this process: those of its container or systemd unit.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Resource, getrlimit};

/// The files of a group with a limit of memory. Above `memory.high`, the kernel does not kill a
/// process, but slows it down until it is of no use. The last file is that of version 1.
const MEMORY_FILES: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];

/// Returns the number of bytes of memory that this process may use: the smallest of the limits of
/// its control groups, its resource limits, and the memory of the machine. `None` if none is known.
pub fn memory_limit() -> Option<u64> {
    address_limit().into_iter().chain(read_memory_limit(Path::new("/"))).min()
}

/// Returns the lower one of `ulimit -d` and `ulimit -v`, in bytes. Unlike the other limits, these
/// also count addresses that are reserved but unused.
pub fn address_limit() -> Option<u64> {
    [Resource::Data, Resource::As].into_iter().filter_map(|kind| getrlimit(kind).current).min()
}

/// Returns the bytes of this process that count towards [`memory_limit`], and that the kernel
/// cannot take back without swap.
pub fn anonymous_memory() -> Option<u64> {
    read_size(Path::new("/proc/self/status"), "RssAnon:")
}

/// Returns whether a control group limits the CPU time of this process.
pub fn has_cpu_quota() -> bool {
    read_cpu_quota(Path::new("/"))
}

/// The statistics of the control groups that limit the CPU time of this process.
#[derive(Debug)]
pub struct CpuQuota {
    stat_files: Vec<PathBuf>,
}

impl CpuQuota {
    /// Finds the groups; `None` if none has a quota.
    pub fn find() -> Option<Self> {
        Self::find_in(Path::new("/"))
    }

    fn find_in(root: &Path) -> Option<Self> {
        let limited = control_groups(root, "cpu").into_iter().filter(|group| limits_cpu(group));
        let mut stat_files: Vec<_> = limited.map(|group| group.join("cpu.stat")).collect();
        stat_files.sort();
        stat_files.dedup();
        (!stat_files.is_empty()).then_some(Self { stat_files })
    }

    /// Returns the total time for which the quotas have paused their groups.
    pub fn throttled_time(&self) -> Duration {
        let parse = |line: &str| match line.split_once(' ')? {
            ("throttled_usec", number) => number.parse().ok().map(Duration::from_micros),
            // Version 1.
            ("throttled_time", number) => number.parse().ok().map(Duration::from_nanos),
            _ => None,
        };
        let read = |file| fs::read_to_string(file).ok()?.lines().find_map(parse);
        self.stat_files.iter().filter_map(read).sum()
    }
}

fn read_memory_limit(root: &Path) -> Option<u64> {
    let mut limits = Vec::from_iter(read_size(&root.join("proc/meminfo"), "MemTotal:"));
    for group in control_groups(root, "memory") {
        let read = |file| fs::read_to_string(group.join(file)).unwrap_or_default();
        // A group without a limit has the word "max" or a very large number.
        let parse = |text: &str| text.trim().parse::<u64>().ok();
        limits.extend(MEMORY_FILES.into_iter().filter_map(|file| parse(&read(file))));
        // Version 1 also tells the limit of the parents that a container cannot see.
        let parse_inherited = |line: &str| parse(line.strip_prefix("hierarchical_memory_limit ")?);
        limits.extend(read("memory.stat").lines().find_map(parse_inherited));
    }
    limits.into_iter().min()
}

/// Returns the bytes in a line such as `MemTotal: 8000 kB`.
fn read_size(file: &Path, label: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let size = text.lines().find_map(|line| line.strip_prefix(label))?;
    let kilobytes: u64 = size.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kilobytes * 1024)
}

/// Returns the smallest limit of processes and threads of the control groups.
pub(crate) fn process_limit() -> Option<u64> {
    let read = |group: &PathBuf| fs::read_to_string(group.join("pids.max")).ok();
    let groups = control_groups(Path::new("/"), "pids");
    groups.iter().filter_map(|group| read(group)?.trim().parse().ok()).min()
}

fn read_cpu_quota(root: &Path) -> bool {
    CpuQuota::find_in(root).is_some()
}

fn limits_cpu(group: &Path) -> bool {
    let read = |file| fs::read_to_string(group.join(file));
    read("cpu.max").is_ok_and(|quota| !quota.starts_with("max"))
        || read("cpu.cfs_quota_us").is_ok_and(|quota| !quota.starts_with('-'))
}

/// Returns the directories of the groups of this process and of the groups above them.
fn control_groups(root: &Path, controller: &str) -> Vec<PathBuf> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let mut directories = Vec::new();
    for line in groups.lines() {
        // `0::/path` in version 2, `4:cpu,cpuacct:/path` in version 1.
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { continue };
        let controller = match controllers {
            "" => None,
            _ if controllers.split(',').any(|name| name == controller) => Some(controller),
            _ => continue,
        };
        for Mount { top_group, directory } in mounts(root, controller) {
            let Ok(path) = Path::new(path).strip_prefix(top_group) else { continue };
            directories.extend(path.ancestors().map(|group| directory.join(group)));
        }
    }
    directories
}

/// A directory that shows a group and those below it.
struct Mount {
    top_group: PathBuf,
    directory: PathBuf,
}

/// Returns the usual place and the listed mounts of a controller of version 1, or with `None` those
/// of version 2.
fn mounts(root: &Path, controller: Option<&str>) -> Vec<Mount> {
    // `36 25 0:31 /docker/1 /sys/fs/cgroup/memory rw shared:9 - cgroup cgroup rw,memory`
    let parse = |line: &str| {
        let (mount, file_system) = line.split_once(" - ")?;
        let is_wanted = match controller {
            None => file_system.starts_with("cgroup2 "),
            Some(name) => {
                file_system.starts_with("cgroup ") && file_system.split(',').any(|it| it == name)
            }
        };
        let mut fields = mount.split(' ').skip(3);
        let top_group = fields.next()?.into();
        let directory = root.join(fields.next()?.trim_start_matches('/'));
        is_wanted.then_some(Mount { top_group, directory })
    };
    let listed = fs::read(root.join("proc/self/mountinfo")).unwrap_or_default();
    let directory = root.join("sys/fs/cgroup").join(controller.unwrap_or_default());
    let usual = Mount { top_group: "/".into(), directory };
    String::from_utf8_lossy(&listed).lines().filter_map(parse).chain([usual]).collect()
}

#[cfg(test)]
mod tests {
    use pintle_testkit::TempDir;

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
            ("sys/fs/cgroup/system.slice/cpu.stat", "nr_throttled 2\nthrottled_usec 7000\n"),
            ("sys/fs/cgroup/system.slice/etcd.service/memory.max", "max\n"),
            ("sys/fs/cgroup/system.slice/etcd.service/cpu.max", "max 100000\n"),
        ]);
        assert_eq!(read_memory_limit(root.path()), Some(2_000_000));
        assert_eq!(CpuQuota::find_in(root.path()).unwrap().throttled_time().as_millis(), 7);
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
    fn throttling_limits_hidden_parents_and_unusual_mounts_count() {
        let mounts = "1 0 0:1 /pod /cgroup/mem rw shared:9 - cgroup cgroup rw,blkio,memory\n\
                      2 0 0:2 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        for limit in [
            ("sys/fs/cgroup/unit/memory.high", "5000\n"),
            ("sys/fs/cgroup/unified/unit/memory.max", "5000\n"),
            ("cgroup/mem/unit/memory.limit_in_bytes", "5000\n"),
            ("cgroup/mem/memory.stat", "rss 1\nhierarchical_memory_limit 5000\n"),
        ] {
            let groups = ("proc/self/cgroup", "4:blkio,memory:/pod/unit\n0::/unit\n");
            let root = machine(&[groups, ("proc/self/mountinfo", mounts), limit]);
            assert_eq!(read_memory_limit(root.path()), Some(5000), "{}", limit.0);
        }
    }

    #[test]
    fn without_groups_the_machine_is_the_limit() {
        let root = machine(&[]);
        assert_eq!(read_memory_limit(root.path()), Some(8_192_000_000));
        assert!(!read_cpu_quota(root.path()));
        assert_eq!(read_memory_limit(Path::new("/nowhere")), None);
    }
}
