//! Starts a local multi-region Playmark cluster, and controls it from a second terminal.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Parser, Subcommand};
use cluster::{
    control::{self, Command},
    history,
    soak::{self, Soak},
    up::{self, Up},
};
use playmark_util::plural::counted;

/// A local multi-region Playmark cluster: real processes, a simulated WAN and simulated viewers.
#[derive(Debug, Parser)]
#[command(name = "cluster", bin_name = "cluster/ctl")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Debug, Subcommand)]
enum Task {
    /// Start a cluster and show its state until Ctrl-C.
    Up(Up),
    /// Run a cluster with random faults until Ctrl-C, checking every position after each phase.
    Soak(Soak),
    /// Check a history saved by a soak test.
    CheckHistory {
        /// History file.
        file: PathBuf,
    },
    #[command(flatten)]
    Command(Command),
}

#[tokio::main]
async fn main() -> ExitCode {
    let result = match Arguments::parse().task {
        Task::Up(up) => up::run(up).await,
        Task::Soak(soak) => soak::run(soak).await,
        Task::CheckHistory { file } => check_history(&file),
        Task::Command(command) => control::send_command(&control::state_dir(), &command).await,
    };
    result.unwrap_or_else(|error| {
        eprintln!("cluster: {error:#}");
        ExitCode::FAILURE
    })
}

fn check_history(file: &Path) -> anyhow::Result<ExitCode> {
    let verdict = history::check(&history::load(file)?);
    for violation in &verdict.violations {
        println!("{violation}");
    }
    let positions = counted(verdict.compared, "position", "positions");
    let answers_are = counted(verdict.violations.len(), "answer is", "answers are");
    println!("{positions} compared, {answers_are} wrong");
    Ok(if verdict.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
