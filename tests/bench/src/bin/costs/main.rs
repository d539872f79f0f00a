//! Compares instructions and allocations of key code paths with tests/bench/README.md.
//!
//! `cargo costs` fails if a path takes more allocations or instructions than the page says,
//! beyond a tolerance. `cargo costs PATH…` checks these paths. `cargo costs --write` updates the
//! page.
//!
//! Instructions do not depend on the load of the machine, so they show changes that times cannot.
//! Other harnesses keep their baseline in the build directory, which other machines do not have.

use std::{env::consts::ARCH, fs, io, path::PathBuf, process::ExitCode};

use anyhow::Context;

mod meter;
mod page;
mod paths;
mod request;

use meter::{Cost, Meter};
use paths::PATHS;

/// The architecture of the page's figures.
const RECORDED_ON: &str = "x86_64";

/// Runs a single path, under callgrind.
const RUN_PATH: &str = "--walk";

fn main() -> anyhow::Result<ExitCode> {
    let owned: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = owned.iter().map(String::as_str).collect();
    match args[..] {
        [RUN_PATH, name] => {
            let path = PATHS.iter().find(|path| path.name == name).context("no such path")?;
            pin_to_one_core()?;
            (path.run)(&mut Meter::new());
            Ok(ExitCode::SUCCESS)
        }
        ["--write"] => write(),
        _ => compare(&args),
    }
}

/// A request polls for the driver's answer. On several cores, the number of polls varies, and with it the
/// instructions by 5 %.
fn pin_to_one_core() -> io::Result<()> {
    cfg_select! {
        target_os = "linux" => {
            let mut cores = rustix::thread::CpuSet::new();
            cores.set(rustix::thread::sched_getcpu());
            Ok(rustix::thread::sched_setaffinity(None, &cores)?)
        }
        _ => Err(io::ErrorKind::Unsupported.into()),
    }
}

/// Relative to the root of the repository.
fn page() -> PathBuf {
    PathBuf::from("tests/bench/README.md")
}

fn write() -> anyhow::Result<ExitCode> {
    let costs: Vec<Cost> =
        PATHS.iter().map(|path| meter::measure(&[RUN_PATH, path.name])).collect::<Result<_, _>>()?;
    pages::replace_marked(page(), "cargo costs --write", &page::table(&costs))?;
    Ok(ExitCode::SUCCESS)
}

fn compare(names: &[&str]) -> anyhow::Result<ExitCode> {
    if ARCH != RECORDED_ON {
        println!("SKIPPED: the figures of the page are for {RECORDED_ON}, and this machine is {ARCH}");
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(unknown) = names.iter().find(|name| PATHS.iter().all(|path| path.name != **name)) {
        let names = PATHS.map(|path| path.name).join(", ");
        anyhow::bail!("no path is named {unknown}; there are {names}, and --write");
    }
    let text = fs::read_to_string(page())?;
    let mut regressions = Vec::new();
    for path in PATHS.iter().filter(|path| names.is_empty() || names.contains(&path.name)) {
        let recorded = page::recorded(&text, path.name)?;
        let comparison = page::compare(recorded, meter::measure(&[RUN_PATH, path.name])?);
        println!("{}: {comparison}", path.name);
        regressions.extend(comparison.is_regression.then_some(path.name));
    }
    if regressions.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    eprintln!(
        "more expensive than in tests/bench/README.md: {}. If this is intended, or the compiler is new, run \
         `cargo costs --write`.",
        regressions.join(", ")
    );
    Ok(ExitCode::FAILURE)
}
