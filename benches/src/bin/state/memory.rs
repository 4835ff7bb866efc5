//! The memory of processes in megabytes, from the files that proc(5) describes.

use quorate_tests::Status;
use std::fs;

/// The largest resident memory that one of these processes has had.
pub(crate) fn peak(processes: &[Status]) -> f64 {
    processes.iter().map(|process| sum(process.process(), "status", &["VmHWM"])).fold(0.0, f64::max)
}

/// A process's share of the memory that no file backs. The program's code does not count, because all processes share it.
pub(crate) fn own(pid: u32) -> f64 {
    sum(pid, "smaps_rollup", &["Pss_Anon", "Pss_Shmem", "SwapPss"])
}

/// Adds up lines like `VmHWM:   1234 kB`, whose unit is 1,024 bytes. A process that has ended has no memory.
fn sum(pid: u32, file: &str, fields: &[&str]) -> f64 {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.strip_suffix(" kB")?.split_once(':'));
    let sizes = lines.filter(|(field, _)| fields.contains(field));
    sizes.map(|(_, size)| size.trim().parse::<f64>().expect("a size is a number") * 1024.0 / 1e6).sum()
}
