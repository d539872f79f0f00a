//! Memory and disk space of a node.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

/// Resident memory of a process in megabytes. 0 if it does not run, and on systems other than Linux.
pub(super) fn memory_mb(pid: &str) -> u64 {
    status_mb(pid, "VmRSS:")
}

/// The highest resident memory of a process since the previous call, in megabytes.
pub(super) fn take_peak_mb(pid: u32) -> u64 {
    let peak_mb = status_mb(&pid.to_string(), "VmHWM:");
    // Resets the peak (proc(5)). If that fails, later peaks can only be too high.
    let _ = fs::write(format!("/proc/{pid}/clear_refs"), "5");
    peak_mb
}

fn status_mb(pid: &str, field: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let resident = status.lines().find_map(|line| line.strip_prefix(field));
    let kilobytes = resident.and_then(|text| text.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    kilobytes.unwrap_or_default() / 1_024
}

/// Space that the files below a directory take on disk, in megabytes.
pub(super) fn disk_mb(dir: &Path) -> u64 {
    disk_bytes(dir) / 1_024 / 1_024
}

fn disk_bytes(path: &Path) -> u64 {
    // The node may delete files meanwhile.
    let Ok(metadata) = fs::symlink_metadata(path) else { return 0 };
    let mut bytes = metadata.blocks() * 512;
    if metadata.is_dir() {
        for entry in fs::read_dir(path).into_iter().flatten().flatten() {
            bytes += disk_bytes(&entry.path());
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measures_this_process_and_its_sources() {
        assert_eq!(memory_mb("self") > 0, cfg!(target_os = "linux"));
        assert_eq!(take_peak_mb(std::process::id()) > 0, cfg!(target_os = "linux"));
        assert_eq!(memory_mb("none"), 0);
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        assert!(disk_bytes(&sources) > disk_bytes(&sources.join("soak")));
    }
}
