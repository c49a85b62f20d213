//! The limits that the system sets on this process's memory.

use std::{
    fs,
    path::{Path, PathBuf},
};

use sysinfo::{MemoryRefreshKind, RefreshKind, System};

/// The limit assumed on a system that reports none.
const FALLBACK: u64 = 1 << 30;
/// The files that limit a cgroup's memory: two for cgroup v2, one for v1.
const CGROUP_FILES: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];
/// The lines of `/proc/self/limits` that limit memory.
const RESOURCE_LIMITS: [&str; 2] = ["Max address space", "Max data size"];

/// Returns the lowest of all limits.
pub(super) fn limit() -> usize {
    let memory = RefreshKind::nothing().with_memory(MemoryRefreshKind::nothing().with_ram());
    let physical = Some(System::new_with_specifics(memory).total_memory());
    let limits = [physical.filter(|bytes| *bytes > 0), process_limit(Path::new("/"))];
    usize::try_from(limits.into_iter().flatten().min().unwrap_or(FALLBACK)).unwrap_or(usize::MAX)
}

/// Returns the lowest limit in the Linux system files under `root`. Other systems lack these files.
fn process_limit(root: &Path) -> Option<u64> {
    let read = |name| fs::read_to_string(root.join("proc/self").join(name)).unwrap_or_default();
    let cgroups = read("cgroup");
    let mounts = read("mountinfo");
    let folders = mounts.lines().filter_map(|mount| cgroup_folders(root, mount, &cgroups));
    let files = folders.flatten().flat_map(|folder| CGROUP_FILES.map(|name| folder.join(name)));
    // A cgroup without a limit has `max` in the file.
    let of_cgroups = files.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    of_cgroups.chain(read("limits").lines().filter_map(soft_limit)).min()
}

/// Returns the directories of the process's cgroup and its ancestors, for the mount described by
/// one `mountinfo` line. Returns `None` if that hierarchy can't limit memory. A container sees only
/// a part of the hierarchy.
fn cgroup_folders(root: &Path, mount: &str, cgroups: &str) -> Option<Vec<PathBuf>> {
    let (place, kind) = mount.split_once(" - ")?;
    let has = |list: &str, name: &str| list.split(',').any(|item| item == name);
    let controller = match kind.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => "",
        ["cgroup", _, options] if has(options, "memory") => "memory",
        _ => return None,
    };
    let own = cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        has(controllers, controller).then_some(path)
    })?;
    let mut fields = place.split(' ').skip(3);
    let below = Path::new(own).strip_prefix(fields.next()?).ok()?;
    let top = root.join(fields.next()?.trim_start_matches('/'));
    Some(below.ancestors().map(|path| top.join(path)).collect())
}

fn soft_limit(line: &str) -> Option<u64> {
    let values = RESOURCE_LIMITS.into_iter().find_map(|name| line.strip_prefix(name))?;
    values.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        process_limit(root.path())
    }

    #[test]
    fn an_ancestor_limits_a_cgroup_of_version_2() {
        let limit = limit_with(&[
            ("proc/self/cgroup", "0::/pods/one/main\n"),
            ("proc/self/mountinfo", "30 24 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw\n"),
            ("cg/pods/one/main/memory.max", "max\n"),
            ("cg/pods/one/memory.max", "5000\n"),
            ("cg/pods/memory.high", "7000\n"),
            ("cg/pods/other/memory.max", "10\n"),
        ]);
        assert_eq!(limit, Some(5000));
    }

    #[test]
    fn a_container_sees_its_cgroup_of_version_1_at_the_top() {
        let mounts = "31 24 0:27 /box /cg/cpu ro - cgroup cgroup rw,cpu\n\
                      32 24 0:28 /box /cg/memory ro - cgroup cgroup rw,memory\n";
        let limit = limit_with(&[
            ("proc/self/cgroup", "5:cpu:/box/other\n4:memory:/box\n0::/\n"),
            ("proc/self/mountinfo", mounts),
            ("cg/memory/memory.limit_in_bytes", "6000\n"),
            ("cg/memory/other/memory.limit_in_bytes", "10\n"),
        ]);
        assert_eq!(limit, Some(6000));
    }

    #[test]
    fn soft_resource_limits_count() {
        let limits = "Max data size      unlimited  unlimited  bytes\n\
                      Max stack size     10         unlimited  bytes\n\
                      Max address space  8000       9000       bytes\n";
        assert_eq!(limit_with(&[("proc/self/limits", limits)]), Some(8000));
        assert_eq!(limit_with(&[]), None);
    }
}
