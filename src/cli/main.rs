//! The `playmark` binary: runs a node and provides the operator's commands.
//!
//! Exit codes: 0 success, 1 a restart may help, 2 an operator must change something.

// `println!` and `eprintln!` panic if the write fails.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod backup;
mod cells;
mod certs;
mod check;
mod client;
mod files;
mod flags;
mod haproxy;
mod health;
mod help;
mod keys;
mod kubernetes;
mod machines;
mod migration;
mod output;
mod probe;
mod progress;
mod purge;
mod reshard;
mod serve;
mod status;
mod support;
mod verify;

use std::{env, path::PathBuf, process::ExitCode};

use anyhow::anyhow;
use clap::{FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use playmark::config::INSTALLED_CONFIG;
use playmark_core::crdt::Region;
use playmark_http::{
    admin::{InitializedClusterView, RemovedNodeView},
    auth::Scope,
};
use playmark_node::{MissingErasures, RestoreMode, RestoreOptions, TargetCluster};
use playmark_rocks::is_transient;
use playmark_util::VERSION;

use client::{Address, Credentials, OneNode, encode_path};
use flags::ServeFlags;
use haproxy::HaproxyFlags;
use machines::MachinesFlags;
use migration::{CompareFlags, ImportFlags};
use output::{print, print_line, print_note};
use probe::ProbeCommand;
use reshard::ReshardFlags;
use status::Format;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Stores the watch positions of video viewers.
#[derive(Parser, Debug)]
#[command(name = "playmark", version = VERSION, propagate_version = true)]
#[command(after_help = "`playmark help COMMAND` explains a command. \
    Exit codes: 0 success, 1 trying again may help, 2 you must change something.")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Run a node.
    Serve(Box<ServeFlags>),
    /// Validate a configuration file.
    Check {
        /// TOML configuration file.
        #[arg(long, env = "PLAYMARK_CONFIG", value_name = "FILE", default_value = INSTALLED_CONFIG)]
        config: PathBuf,
    },
    /// Generate files for machines, HAProxy, shells or `man`.
    #[command(subcommand)]
    Generate(GenerateCommand),
    /// Create the certificates of a cluster.
    #[command(subcommand)]
    Certs(CertsCommand),
    /// Create API keys for gateways and scripts.
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Show the health of all nodes. Fails if one is not ready.
    Status {
        /// Print all of it as JSON, with the fields of `GET /v1/admin/status`.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        node: OneNode,
    },
    /// Print the status, metrics and configuration of a node, without secrets.
    SupportBundle(OneNode),
    /// Run a check of the Helm chart.
    #[command(subcommand, hide = true)]
    Probe(ProbeCommand),
    /// Back up a running node into its `backup.dir`.
    Backup(OneNode),
    /// Create a data directory from a backup, for a node that is not running.
    Restore {
        /// Directory of the backup.
        #[arg(long)]
        from: PathBuf,
        /// Data directory to create.
        #[arg(long)]
        data_dir: PathBuf,
        /// No other node has any data, so serve the data of the backup.
        #[arg(long)]
        last_copy: bool,
        /// Merge the backup into a cluster with another ID, such as one that was initialised after a disaster.
        ///
        /// The backup's positions, erasures and closed accounts then spread to all its nodes, for good.
        #[arg(long)]
        join_other_cluster: bool,
        /// Restore even if the erasure logs next to the backup are missing or old. Erased data may then return.
        #[arg(long)]
        force: bool,
    },
    /// Remove erased data from the files of a node now.
    ///
    /// Nodes also purge by themselves, once a week.
    Purge(OneNode),
    /// Import positions from another store.
    ///
    /// Positions keep their event times, and a repeated import changes nothing.
    Import(ImportFlags),
    /// Compare with the export of another store.
    ///
    /// Fails if viewers would notice a difference.
    Compare(CompareFlags),
    /// Initialise a new cluster. Run this once, for one node.
    ///
    /// The other nodes join it.
    Init {
        /// Initialise it even if the node does not reach all of its configured peers. If the cluster already runs
        /// there, the node serves without its data until the link is up.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        node: OneNode,
    },
    /// Remove a node that is down from the members.
    ///
    /// Run this for any other node. The other nodes stop dialling and listing it. If it connects again, it is a member again, and they
    /// receive its writes.
    Remove {
        /// Name of the node to remove, or `NAME.REGION`.
        name: String,
        /// Remove it even if the node that runs the command reaches only half of the members or fewer, or if other
        /// cells replace this one.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        node: OneNode,
    },
    /// Split or merge cells while viewers play.
    ///
    /// List the new cells after the old ones in `cells_file` of all nodes, and start them. Then run this for any
    /// node of any cell. It copies the old cells, and switches their viewers over. After an interruption, run it
    /// again.
    Reshard(ReshardFlags),
    /// Compare the stored data of several nodes and show the registers that differ.
    Verify {
        /// `admin.listen` of a node, HOST:PORT, or with `https://` before it. Repeat it for each node.
        #[arg(long, required = true)]
        admin: Vec<Address>,
        #[command(flatten)]
        credentials: Credentials,
    },
}

#[derive(Subcommand, Debug)]
enum GenerateCommand {
    /// Write a complete folder for each machine of a cluster, from a description of its regions.
    Machines(MachinesFlags),
    /// Print a configuration of HAProxy for the nodes of a region.
    Haproxy(HaproxyFlags),
    /// Print the script that completes commands and flags in a shell.
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write the manual pages.
    Manual {
        /// Directory for the pages, such as /usr/local/share/man/man1.
        #[arg(long)]
        out: PathBuf,
    },
    /// Print the API description, the same as docs/reference/openapi.json.
    #[command(hide = true)]
    Openapi,
    /// Print the error types of the API, as Markdown.
    #[command(hide = true)]
    Problems,
}

#[derive(Subcommand, Debug)]
enum KeysCommand {
    /// Create a key and print it, with its entry for the key file. Nodes store only its hash.
    New {
        /// Name of the key's owner. Its requests are counted under this name.
        #[arg(long)]
        name: String,
        /// Scope of the key: play, read, write, events, metrics or admin. Repeatable.
        #[arg(long, required = true, value_parser = Scope::parse)]
        scope: Vec<Scope>,
        /// Profile that the key may access, or "*" for all. Repeatable.
        #[arg(long)]
        profile: Vec<String>,
        /// Write the key to this new file, which only you can read, and print only its entry.
        #[arg(long)]
        out: Option<PathBuf>,
    },
}

#[derive(Subcommand, Debug)]
enum CertsCommand {
    /// Create a cluster's certificate authority (CA) and its token secret.
    Ca {
        /// Name of the cluster.
        #[arg(long)]
        cluster: String,
        /// Directory for ca.crt, ca.key and cluster.secret.
        #[arg(long)]
        out: PathBuf,
    },
    /// Create the certificate of a node.
    Node {
        /// Directory with ca.crt and ca.key.
        #[arg(long)]
        ca: PathBuf,
        /// Name of the node.
        #[arg(long)]
        name: String,
        /// Region of the node.
        #[arg(long)]
        region: Region,
        /// Name of the cluster, for a cell other than the one for which the CA was created.
        #[arg(long)]
        cluster: Option<String>,
        /// Directory for the certificate and its key.
        #[arg(long)]
        out: PathBuf,
    },
    /// Create one certificate for all nodes of a region, whatever their names.
    Region {
        /// Directory with ca.crt and ca.key.
        #[arg(long)]
        ca: PathBuf,
        /// The region.
        #[arg(long)]
        region: Region,
        /// Name of the cluster, for a cell other than the one for which the CA was created.
        #[arg(long)]
        cluster: Option<String>,
        /// Directory for the certificate and its key.
        #[arg(long)]
        out: PathBuf,
    },
}

/// The failure of a command. Determines the exit code.
#[derive(Debug)]
enum Failure {
    /// The caller must change the command, or a file that it names.
    Usage(anyhow::Error),
    /// An error while running: any error that is not marked as [`Failure::Usage`].
    Runtime(anyhow::Error),
}

impl<E: Into<anyhow::Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Runtime(error.into())
    }
}

impl Failure {
    fn usage(error: impl Into<anyhow::Error>) -> Self {
        Self::Usage(error.into())
    }

    /// Classifies a startup error. Service managers do not restart a node that exits with
    /// [`Failure::Usage`], so a system error that may be transient is a [`Failure::Runtime`].
    fn startup(error: anyhow::Error) -> Self {
        let is_temporary = error.chain().filter_map(|cause| cause.downcast_ref()).any(is_transient);
        if is_temporary { Self::Runtime(error) } else { Self::Usage(error) }
    }
}

/// Runs the command that the process was started with.
fn main() -> ExitCode {
    let command = match help::command().try_get_matches().and_then(|matches| Cli::from_arg_matches(&matches))
    {
        Ok(cli) => cli.command,
        Err(error) => return reject_arguments(&error),
    };
    let result = match command {
        Command::Serve(flags) => serve::run(&flags),
        Command::Check { config } => check::run(&config),
        Command::Generate(command) => generate(command),
        Command::Certs(command) => certs::run(command),
        Command::Keys(command) => keys::run(command),
        Command::Status { json, node } => status::run(&node, if json { Format::Json } else { Format::Text }),
        Command::SupportBundle(node) => support::run(&node),
        Command::Probe(command) => probe::run(command),
        Command::Backup(node) => backup::create(&node),
        Command::Restore { from, data_dir, last_copy, join_other_cluster, force } => {
            let mode = if last_copy { RestoreMode::LastCopy } else { RestoreMode::JoinPeers };
            let missing = if force { MissingErasures::Accept } else { MissingErasures::Refuse };
            let target = if join_other_cluster { TargetCluster::Any } else { TargetCluster::Own };
            backup::restore_data_dir(&from, &data_dir, RestoreOptions { mode, target, missing })
        }
        Command::Purge(node) => purge::run(&node),
        Command::Import(flags) => migration::import(&flags),
        Command::Compare(flags) => migration::compare(&flags),
        Command::Init { force, node } => init(&node, force),
        Command::Remove { name, force, node } => remove(&node, &name, force),
        Command::Reshard(flags) => reshard::run(&flags),
        Command::Verify { admin, credentials } => verify::run(&admin, &credentials),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Usage(error)) => report_error(&error, 2),
        Err(Failure::Runtime(error)) => report_error(&error, 1),
    }
}

/// Prints the help, the version, or what is wrong with the arguments.
fn reject_arguments(error: &clap::Error) -> ExitCode {
    let is_serve = env::args_os().nth(1).is_some_and(|command| command == "serve");
    match flags::explain_unknown(error) {
        Some(explanation) if is_serve => report_error(&anyhow!(explanation), 2),
        Some(_) | None => error.exit(),
    }
}

fn generate(command: GenerateCommand) -> Result<(), Failure> {
    match command {
        GenerateCommand::Machines(flags) => machines::run(&flags),
        GenerateCommand::Haproxy(flags) => haproxy::run(flags),
        GenerateCommand::Completions { shell } => help::print_completions(shell),
        GenerateCommand::Manual { out } => help::write_manual(&out),
        GenerateCommand::Openapi => print(playmark_http::routes::openapi_json()).map_err(Failure::Runtime),
        GenerateCommand::Problems => print(playmark_http::problems::markdown()).map_err(Failure::Runtime),
    }
}

/// Initialises a cluster on a node.
fn init(node: &OneNode, force: bool) -> Result<(), Failure> {
    let cluster: InitializedClusterView = node.connect()?.post(&format!("/v1/admin/init?force={force}"))?;
    print_line(format_args!(
        "{} initialised the cluster {}: the other nodes join it now",
        cluster.node, cluster.cluster
    ))?;
    if !cluster.replaces.is_empty() {
        print_line(format_args!(
            "The cell is empty, and forwards all requests. To fill it, run `playmark reshard --from {}`",
            cluster.replaces.join(" --from ")
        ))?;
    }
    Ok(())
}

/// Asks `node` to remove the member `name` from its cluster.
fn remove(node: &OneNode, name: &str, force: bool) -> Result<(), Failure> {
    let path = format!("/v1/admin/nodes/{}?force={force}", encode_path(name));
    let removed: RemovedNodeView = node.connect()?.delete(&path)?;
    print_line(format_args!("removed {} at {}", removed.node, removed.confirmed_by.join(", ")))?;
    if !removed.unconfirmed_by.is_empty() {
        print_line(format_args!(
            "not reached, and will remove it when they connect: {}",
            removed.unconfirmed_by.join(", ")
        ))?;
    }
    if removed.loses_reports {
        print_line(format_args!(
            "Reports and erasures that only {} holds are lost, unless it joins again before `playmark reshard` is \
             done. Stop it, so that it accepts no more.",
            removed.node
        ))?;
        return Ok(());
    }
    print_line(format_args!(
        "If {} is only isolated, keep its data directory: it joins again when it can, and hands over its writes.",
        removed.node
    ))?;
    Ok(())
}

fn report_error(error: &anyhow::Error, code: u8) -> ExitCode {
    for line in format!("{error:#}").lines() {
        print_note(format_args!("playmark: {line}"));
    }
    ExitCode::from(code)
}
