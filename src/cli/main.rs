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
mod erase;
mod files;
mod flags;
mod haproxy;
mod health;
mod help;
mod keys;
mod kubernetes;
mod machines;
mod migration;
mod open;
mod output;
mod parallel;
mod probe;
mod progress;
mod purge;
mod recover;
mod reshard;
mod restore;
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
use playmark_rocks::is_transient;
use playmark_util::VERSION;
use rustix::{fs::Mode, process::umask};

use client::{Address, Credentials, OneNode, encode_path};
use erase::EraseFlags;
use flags::ServeFlags;
use haproxy::HaproxyFlags;
use machines::MachinesFlags;
use migration::{CompareFlags, ImportFlags};
use open::OpenFlags;
use output::{print, print_line, print_note};
use probe::ProbeCommand;
use recover::RecoverFlags;
use reshard::ReshardFlags;
use restore::RestoreFlags;
use status::Format;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Remembers where viewers stopped watching.
#[derive(Parser, Debug)]
#[command(name = "playmark", version = VERSION, propagate_version = true)]
#[command(after_help = "See `playmark help COMMAND` for details. Exit codes: 0 success, 1 retrying may \
    help, 2 fix the problem before retrying.")]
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
    /// Create cluster certificates.
    #[command(subcommand)]
    Certs(CertsCommand),
    /// Create API keys for gateways and scripts.
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Show cluster health. Fails if any node is not ready.
    Status {
        /// Print the full status as JSON, as returned by `GET /v1/admin/status`.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        node: OneNode,
    },
    /// Print a node's status, metrics and configuration, omitting secrets.
    SupportBundle(OneNode),
    /// Run one of the Helm chart's checks.
    #[command(subcommand, hide = true)]
    Probe(ProbeCommand),
    /// Back up a running node into its `backup.dir`.
    Backup(OneNode),
    /// Restore a stopped node from a bucket, a folder of backups, or one backup.
    ///
    /// Chooses the backup, applies all nodes' erasure logs, and sets the old data aside. Without flags,
    /// the node then catches up with its peers. After --last-copy or --roll-back, players stay out until
    /// `playmark open`. If --from names one backup, the data directory must be empty and no player waits,
    /// except in a rollback.
    Restore(RestoreFlags),
    /// Let players into a restored cluster. Run this once, on one node of each cell.
    Open(OpenFlags),
    /// Add back from a backup what mistaken erasures have removed.
    ///
    /// Erases nothing, and keeps what viewers have done since. Shows what it will do and asks first.
    /// It is safe to interrupt or repeat.
    Recover(RecoverFlags),
    /// Send the erasures in a file.
    ///
    /// Erasing a title or a series again also erases what was watched since, so after a restore, give the file to
    /// `playmark open`. Nothing is sent unless every line is valid.
    Erase(EraseFlags),
    /// Remove erased data from a node's files now.
    ///
    /// Nodes also purge automatically once a week.
    Purge(OneNode),
    /// Import positions from another store.
    ///
    /// Positions keep their event times, and repeating an import changes nothing.
    Import(ImportFlags),
    /// Compare positions with another store's export.
    ///
    /// Fails if viewers would notice a difference.
    Compare(CompareFlags),
    /// Initialise a new cluster. Run this once, on one node.
    ///
    /// The other nodes then join it.
    Init {
        /// Initialise even if some configured peers are unreachable. If they already run the
        /// cluster, this node will serve without their data until it connects.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        node: OneNode,
    },
    /// Remove a dead node from the cluster.
    ///
    /// Run this on any other node. The cluster stops dialling and listing the removed node. If that
    /// node reconnects, it rejoins and its writes are replicated.
    Remove {
        /// Name of the node to remove, or `NAME.REGION`.
        name: String,
        /// Remove the node even if a majority of members cannot be reached, or the cell is being
        /// replaced.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        node: OneNode,
    },
    /// Split or merge cells without interrupting playback.
    ///
    /// List the new cells after the old ones in every node's `cells_file`, start them, then run
    /// this on any node in any cell. It copies the old cells and switches their viewers over. If
    /// interrupted, run it again.
    Reshard(ReshardFlags),
    /// Compare data across nodes and show the registers that differ.
    Verify {
        /// A node's `admin.listen` address, as HOST:PORT or `https://HOST:PORT`. Repeat for each
        /// node.
        #[arg(long, required = true)]
        admin: Vec<Address>,
        #[command(flatten)]
        credentials: Credentials,
    },
}

#[derive(Subcommand, Debug)]
enum GenerateCommand {
    /// Generate an installation folder for each machine from a cluster description.
    Machines(MachinesFlags),
    /// Print an HAProxy configuration for a region.
    Haproxy(HaproxyFlags),
    /// Print a shell completion script.
    Completions {
        /// Target shell.
        shell: Shell,
    },
    /// Write the manual pages.
    Manual {
        /// Output directory, such as /usr/local/share/man/man1.
        #[arg(long)]
        out: PathBuf,
    },
    /// Print the OpenAPI description (docs/reference/openapi.json).
    #[command(hide = true)]
    Openapi,
    /// Print the API's error types as Markdown.
    #[command(hide = true)]
    Problems,
}

#[derive(Subcommand, Debug)]
enum KeysCommand {
    /// Create a key and print it along with its keys file entry. Nodes store only the hash.
    New {
        /// The key's owner. Requests are counted under this name.
        #[arg(long)]
        name: String,
        /// Scope to grant: play, read, write, events, metrics, inspect or admin. Repeatable.
        ///
        /// `mark`, `import`, `erase` and `close` each grant one part of `write`.
        #[arg(long, required = true, value_parser = Scope::parse)]
        scope: Vec<Scope>,
        /// Profile that the key may access, or "*" for all. Repeatable.
        #[arg(long)]
        profile: Vec<String>,
        /// Write the key to a new file readable only by you, and print just the entry.
        #[arg(long)]
        out: Option<PathBuf>,
    },
}

#[derive(Subcommand, Debug)]
enum CertsCommand {
    /// Create a cluster's certificate authority (CA) and its token secret.
    Ca {
        /// Cluster name.
        #[arg(long)]
        cluster: String,
        /// Directory for ca.crt, ca.key and cluster.secret.
        #[arg(long)]
        out: PathBuf,
    },
    /// Create a node certificate.
    Node {
        /// Directory containing ca.crt and ca.key.
        #[arg(long)]
        ca: PathBuf,
        /// Node name.
        #[arg(long)]
        name: String,
        /// The node's region.
        #[arg(long)]
        region: Region,
        /// Cluster name, if the CA was created for a different cell.
        #[arg(long)]
        cluster: Option<String>,
        /// Directory for the certificate and its key.
        #[arg(long)]
        out: PathBuf,
    },
    /// Create a wildcard certificate for all nodes in a region.
    Region {
        /// Directory containing ca.crt and ca.key.
        #[arg(long)]
        ca: PathBuf,
        /// Region name.
        #[arg(long)]
        region: Region,
        /// Cluster name, if the CA was created for a different cell.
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
    // All but these two create files with viewers' data or secrets, also through RocksDB.
    if !matches!(command, Command::Generate(_) | Command::Certs(_)) {
        umask(Mode::RWXG | Mode::RWXO);
    }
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
        Command::Restore(flags) => restore::run(&flags),
        Command::Open(flags) => open::run(&flags),
        Command::Recover(flags) => recover::run(&flags),
        Command::Erase(flags) => erase::run(&flags),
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
        "{} initialised cluster {}: the other nodes will now join it",
        cluster.node, cluster.cluster
    ))?;
    if !cluster.replaces.is_empty() {
        print_line(format_args!(
            "The cell is empty and is forwarding all requests. To fill it, run `playmark reshard --from {}`",
            cluster.replaces.join(" --from ")
        ))?;
    }
    Ok(())
}

/// Asks `node` to remove the member `name` from its cluster.
fn remove(node: &OneNode, name: &str, force: bool) -> Result<(), Failure> {
    let path = format!("/v1/admin/nodes/{}?force={force}", encode_path(name));
    let removed: RemovedNodeView = node.connect()?.delete(&path)?;
    print_line(format_args!("removed {}, confirmed by {}", removed.node, removed.confirmed_by.join(", ")))?;
    if !removed.unconfirmed_by.is_empty() {
        print_line(format_args!(
            "unreachable nodes will remove it when they reconnect: {}",
            removed.unconfirmed_by.join(", ")
        ))?;
    }
    if removed.loses_reports {
        print_line(format_args!(
            "Reports and erasures held only by {} will be lost unless it rejoins before `playmark \
             reshard` finishes. Stop it so it cannot accept any more.",
            removed.node
        ))?;
        return Ok(());
    }
    print_line(format_args!(
        "If {} is only isolated, keep its data directory: it will rejoin when it can and hand over its \
         writes.",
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
