//! How much memory the process may use.

use std::{fs, path::Path};

use rustix::process::{Resource, getrlimit};

/// Allocators and thread stacks reserve several times the address space that they use.
const ADDRESS_SPACE_PER_BYTE: u64 = 4;

/// The tightest limit in bytes, and its source.
pub fn memory_limit() -> Option<(u64, &'static str)> {
    let read = |path: &Path| fs::read_to_string(path).ok();
    let limits = [
        (physical(&read), "machine"),
        (cgroup(&read), "cgroup"),
        // This counts whole stacks and the free parts of the heap too.
        (getrlimit(Resource::Data).current.map(|bytes| bytes / 4 * 3), "RLIMIT_DATA"),
        (getrlimit(Resource::As).current.map(|bytes| bytes / ADDRESS_SPACE_PER_BYTE), "RLIMIT_AS"),
    ];
    limits.into_iter().filter_map(|(bytes, source)| Some((bytes?, source))).min()
}

fn physical(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let info = read(Path::new("/proc/meminfo"))?;
    let size = info.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"))?;
    size.trim().parse::<u64>().ok()?.checked_mul(1024)
}

/// The lowest limit of the process's cgroup and its ancestors. A container has its own group mounted as the root.
fn cgroup(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let limit = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let (root, files): (_, &[_]) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        let groups = Path::new(group).ancestors().map(|group| Path::new(root).join(group));
        let paths = groups.flat_map(|group| files.iter().map(move |file| group.join(file)));
        paths.filter_map(|path| read(&path)?.trim().parse::<u64>().ok()).min()
    };
    read(Path::new("/proc/self/cgroup"))?.lines().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_on_the_way_to_the_root_counts() {
        for (groups, files, expected) in [
            ("0::/a/b", &[("a/b/memory.max", "max\n"), ("a/memory.max", "7\n")][..], Some(7)),
            ("0::/", &[("memory.max", "7\n"), ("memory.high", "5\n")], Some(5)),
            ("1:cpu:/\n4:memory:/docker/c\n0::/", &[("memory/memory.limit_in_bytes", "9\n")], Some(9)),
            ("0::/a", &[("a/memory.max", "max\n"), ("b/memory.max", "1\n")], None),
        ] {
            let read = |path: &Path| match path.strip_prefix("/sys/fs/cgroup") {
                Ok(path) => {
                    files.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| (*text).to_owned())
                }
                Err(_) => Some(groups.to_owned()),
            };
            assert_eq!(cgroup(&read), expected, "{groups}");
        }
    }
}
