//! `playmark serve`: runs a node from start to shutdown.

use std::{
    ffi::c_long,
    io,
    net::SocketAddr,
    panic::{self, AssertUnwindSafe},
    time::Duration,
};

use anyhow::{Context, anyhow};
use playmark::config::{Config, Log, LogFormat, MemoryLimit};
use playmark_core::store::StoreError;
use playmark_http::{
    admin,
    listener::{self, Connections, Workers},
    routes,
    server::{self, App, AppState, Listener, MemoryBudget},
};
use playmark_node::{Backups, Handle, Node, Readiness, StartError};
use playmark_transport::TransportError;
use playmark_util::{VERSION, clock::Clock, file_watch::Reloaded, platform};
use rustix::process::{Resource, getrlimit};
use sd_notify::NotifyState;
use tokio::{
    net::{TcpListener, TcpSocket},
    runtime,
    signal::unix::{Signal, SignalKind, signal},
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::{
    EnvFilter, Layer, Registry, fmt, layer::SubscriberExt, reload, util::SubscriberInitExt,
};

use super::{
    Failure,
    files::{self, AddressFile, Credentials},
    flags::ServeFlags,
    kubernetes::Pod,
    output::print_line,
};

/// Maximum duration of a shutdown after the node has drained.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum time for which a failed step of the start is retried. An operator may be replacing a
/// certificate and its key, or an old process may still have the address or the data directory.
const RETRY_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum time for remaining threads to finish, such as one read of a slow disk.
const THREADS_TIMEOUT: Duration = Duration::from_secs(2);

/// Time after which the allocator returns free huge pages to the kernel.
const FREE_MEMORY_KEPT_MS: c_long = 5 * 60 * 1_000;

/// Number of files that the store may always open.
const STORE_FILES_MIN: usize = 512;

/// Open files besides connections of players: those of the store, then links, logs, operators and replaced
/// connections.
const FILES_RESERVED: usize = STORE_FILES_MIN + 64 + listener::CLOSING_MAX;

/// Maximum number of concurrent flushes and compactions. One driver cannot keep more of them busy.
const BACKGROUND_JOBS_MAX: u16 = 8;

/// Maximum number of connections of operators: a console, a scraper and a few commands.
const ADMIN_CONNECTIONS_MAX: usize = 32;

/// Maximum number of connections that wait to be accepted, the default of tokio.
const BACKLOG: u32 = 1_024;

/// Interval at which a starting node checks whether it has caught up.
const READINESS_INTERVAL: Duration = Duration::from_millis(10);

/// Time after which an empty node without peers probably waits for `playmark init`. Several nodes can
/// start one after the other in this time.
const OPERATOR_DELAY: Duration = Duration::from_secs(5);

/// Maximum number of log lines that wait to be written: a second of requests. Others are dropped.
const LOG_LINES_MAX: usize = 16_384;

pub(super) fn run(flags: &ServeFlags) -> Result<(), Failure> {
    let mut config = Config::load(flags.config.as_deref(), &flags.overrides()).map_err(Failure::usage)?;
    let (filter, log_writer) = start_log(&config.log).map_err(Failure::Usage)?;
    let file = flags.config.as_deref().map(|file| tracing::field::display(file.display()));
    tracing::info!(version = VERSION, config = file, "starting Playmark");
    log_warnings(&config);
    raise_files_limit(files_per_connection(&config));
    config.node.rocks.open_files = store_files(files_per_connection(&config));
    config.node.rocks.background_jobs = background_jobs();
    let runtime = runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let _watch = watch_log_filter(flags, filter).map_err(Failure::Usage)?;
        Box::pin(serve(config, flags.kubernetes.pod())).await
    });
    // No thread may use the store while the exiting process tears down RocksDB.
    runtime.shutdown_timeout(THREADS_TIMEOUT);
    stop_log(log_writer);
    result
}

async fn serve(config: Config, pod: Option<Pod>) -> Result<(), Failure> {
    let credentials = retry(async || Credentials::load(&config)).await.map_err(Failure::Usage)?;
    // A time service may still correct the clock, so the service manager must try again.
    credentials.check_not_expired(Clock::wall()).map_err(Failure::Runtime)?;
    let files_per_connection = files_per_connection(&config);
    let Credentials { guard, tls, cells, .. } = credentials;
    let Config {
        data_dir, node: options, memory, http, policy, secret, log, backups, clock_offset_ms, ..
    } = config;
    configure_allocator(memory);
    files::check_data_dir(&data_dir).map_err(Failure::startup)?;
    files::check_owner(&data_dir).map_err(Failure::Usage)?;
    // Nothing is written before this line, so a start with a wrong configuration leaves no files.
    files::create_data_dir(&data_dir)
        .with_context(|| format!("data_dir: {}", data_dir.display()))
        .map_err(Failure::startup)?;
    let tokens = retry(async || files::load_tokens(&secret)).await.map_err(Failure::startup)?;
    let terminate = signal(SignalKind::terminate())?;
    let interrupt = signal(SignalKind::interrupt())?;
    if http.unauthenticated {
        tracing::warn!("http.unauthenticated: clients can read and write all profiles without credentials");
    }
    if clock_offset_ms != 0 {
        tracing::warn!(clock_offset_ms, "clock is offset for testing: do not use in production");
    }
    // The sockets refuse connections until they listen.
    let player_socket = retry(async || bind("http.listen", http.listen)).await.map_err(Failure::startup)?;
    let admin_socket =
        retry(async || bind("admin.listen", http.admin_listen)).await.map_err(Failure::startup)?;

    let clock = Clock::start().with_offset(clock_offset_ms);
    let node = retry(async || Node::start(options.clone(), clock)).await.map_err(start_failure)?;
    let handle = node.handle();
    // The process owns the directory only once the node has started. A killed process may have left
    // its address files behind.
    let players_file = AddressFile::remove_old(data_dir.join("http.addr"))?;
    let admin_file = AddressFile::remove_old(data_dir.join("admin.addr"))?;
    if let Some(address) = node.replication_addr() {
        AddressFile::remove_old(data_dir.join("replication.addr"))?.write(address)?;
        announce(log.format, &format!("replication listens on {address}/udp"));
    }
    let connections_max = connections_for_files(files_per_connection).min(memory.connections());
    let connections = Connections::new(connections_max, http.trusted_proxies.clone());
    let mut state = AppState::new(handle.clone(), tokens, policy, guard);
    state.connections = connections.clone();
    state.streams.max = streams_max(connections_max);
    state.budget = MemoryBudget::new(memory.body_bytes());
    state.tls = tls.clone();
    state.cells = cells;
    let scheme = if tls.is_some() { "https" } else { "http" };
    // The socket's address, because the configured port can be 0.
    state.players_url = Some(format!("{scheme}://{}", player_socket.local_addr()?));
    state.is_open_to_players.send_replace(false);
    let is_serving = state.is_open_to_players.subscribe();
    state.backups = backups.map(|options| Backups::spawn(handle.clone(), options, is_serving));
    let app = App::from(state);
    let player_routes = routes::Routes::new(app.clone(), Listener::Players);
    let admin_routes = routes::Routes::new(app.clone(), Listener::Operators);
    tokio::spawn(admin::share_health(app.clone()));
    tokio::spawn(app.clone().record_metrics());
    tokio::spawn(app.clone().watch_cells());
    tokio::spawn(app.clone().fetch_issuer_keys(data_dir.join("issuer-keys.json")));
    if let Some(pod) = pod.clone() {
        tokio::spawn(pod.claim_ticket(handle.clone()));
    }

    let (stop, stopped) = watch::channel(());
    let admin_listener = listen("admin.listen", admin_socket)?;
    let address = admin_listener.local_addr()?;
    admin_file.write(address)?;
    announce(log.format, &format!("admin listens on {address}"));
    let admin = tokio::spawn(listener::serve(
        admin_listener,
        admin_routes,
        tls.clone().filter(|_| http.admin_tls),
        Connections::new(ADMIN_CONNECTIONS_MAX, Vec::new()),
        start_workers()?,
        admin_file.remove_after(wait_until_dropped(stopped.clone())),
    ));
    let workers = start_workers()?;
    let player_connections = connections.clone();
    let players = tokio::spawn(async move {
        let address = player_socket.local_addr()?;
        let prepared = async {
            wait_until_caught_up(&handle).await;
            app.prepare_for_players().await;
        };
        tokio::select! {
            () = prepared => {}
            () = wait_until_dropped(stopped.clone()) => return Ok(()),
        }
        let listener = listen("http.listen", player_socket)?;
        // Under one lock, because a script that sees either the file or the readiness then uses the other.
        let mut written = Ok(());
        app.is_open_to_players.send_modify(|is_open| {
            written = players_file.write(address);
            *is_open = written.is_ok();
        });
        written?;
        announce(log.format, &format!("{scheme} listens on {address}"));
        notify_systemd(NotifyState::Ready);
        let stopped = players_file.remove_after(wait_until_dropped(stopped));
        listener::serve(listener, player_routes, tls, player_connections, workers, stopped).await;
        anyhow::Ok(())
    });

    let running = RunningNode { node, pod, connections, drain: http.drain, stop, players, admin };
    running.run(terminate, interrupt).await
}

/// A node with its servers.
struct RunningNode {
    node: Node,
    pod: Option<Pod>,
    connections: Connections,
    /// Time for which it still serves after SIGTERM.
    drain: Duration,
    /// Stops the servers when it is dropped.
    stop: watch::Sender<()>,
    players: JoinHandle<anyhow::Result<()>>,
    admin: JoinHandle<()>,
}

impl RunningNode {
    /// Runs until a signal arrives or the node fails, and shuts down.
    async fn run(mut self, mut terminate: Signal, mut interrupt: Signal) -> Result<(), Failure> {
        let mut drain = Duration::ZERO;
        let mut ended = tokio::select! {
            _ = terminate.recv() => {
                drain = self.drain;
                None
            }
            _ = interrupt.recv() => None,
            ended = self.node.stopped() => Some(ended),
            Err(error) = async { (&mut self.players).await? } => return Err(error.into()),
        };
        notify_systemd(NotifyState::Stopping);
        let handle = self.node.handle();
        if !drain.is_zero() && handle.health().readiness.is_some_and(Readiness::is_caught_up) {
            self.connections.start_draining();
            tracing::info!(
                seconds = drain.as_secs(),
                "draining: failing health checks but still serving requests"
            );
            ended = tokio::select! {
                () = sleep(drain) => None,
                _ = terminate.recv() => None,
                _ = interrupt.recv() => None,
                ended = self.node.stopped() => Some(ended),
            };
        }
        handle.operator().stop_accepting();
        drop(self.stop);
        let servers = async { tokio::join!(self.players, self.admin) };
        if let Some(ended) = ended {
            // Waiting clients learn that the outcome is unknown. The server limits the time for that.
            let _ = servers.await;
            return Ok(ended?);
        }
        tracing::info!("shutting down");
        let too_slow = |_| anyhow!("the node did not shut down within {SHUTDOWN_TIMEOUT:?}");
        let stopping_since = Instant::now();
        let _ = timeout(SHUTDOWN_TIMEOUT, servers).await.map_err(too_slow)?;
        // Drain deferred heartbeats before the handover, after which no peer accepts this node's
        // writes.
        handle.operator().drain_deferred().await;
        // A handover has its own limit.
        let time_left = SHUTDOWN_TIMEOUT.saturating_sub(stopping_since.elapsed());
        let departure = match self.pod {
            Some(pod) => pod.hand_over(&handle).await,
            None => None,
        };
        timeout(time_left, self.node.shut_down()).await.map_err(too_slow)??;
        if let Some(departure) = departure {
            departure.finish().await;
        }
        Ok(())
    }
}

/// Binds the address of a configuration key. The socket does not listen yet.
fn bind(key: &str, address: SocketAddr) -> anyhow::Result<TcpSocket> {
    open_socket(address).map_err(|error| listen_error(key, address, error))
}

/// Makes the socket of a configuration key listen. Another process may have taken its address since it was bound.
fn listen(key: &str, socket: TcpSocket) -> anyhow::Result<TcpListener> {
    let address = socket.local_addr()?;
    socket.listen(BACKLOG).map_err(|error| listen_error(key, address, error))
}

fn listen_error(key: &str, address: SocketAddr, error: io::Error) -> anyhow::Error {
    let hint = if error.kind() == io::ErrorKind::AddrInUse {
        " (a node uses two ports: http.listen and, unless you set admin.listen, the next one)"
    } else {
        ""
    };
    anyhow::Error::from(error).context(format!("{key}: cannot listen on {address}{hint}"))
}

fn open_socket(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

fn start_workers() -> anyhow::Result<Workers> {
    Workers::start().context("cannot start the HTTP worker threads")
}

/// Waits until the node has caught up. Tells the operator and the service manager if that needs an
/// operator.
async fn wait_until_caught_up(node: &Handle) {
    let started_at = Instant::now();
    let mut is_notified = false;
    loop {
        match node.health().readiness {
            Some(Readiness::CaughtUp) => return,
            Some(Readiness::Uninitialized) if !is_notified && started_at.elapsed() >= OPERATOR_DELAY => {
                if let Some(refusal) = node.operator().refusal() {
                    tracing::warn!(refusal, "cannot catch up: a peer refused this node");
                } else if node.operator().is_restored() {
                    tracing::warn!(
                        "node was restored, and no reachable peer has caught up: check the network"
                    );
                } else {
                    tracing::warn!(
                        "node is empty, and no reachable peer has caught up: for a new cluster, run \
                         `playmark init` on exactly one node; if every node has lost its data, restore a backup \
                         instead (docs/operations/recovery.md); otherwise check why the peers are unreachable"
                    );
                }
                notify_systemd(NotifyState::Ready);
                is_notified = true;
            }
            _ => {}
        }
        sleep(READINESS_INTERVAL).await;
    }
}

async fn wait_until_dropped(mut stop: watch::Receiver<()>) {
    while stop.changed().await.is_ok() {}
}

/// Prints an address. Logs it instead if programs read the log, or if the standard output fails.
fn announce(format: LogFormat, text: &str) {
    if format == LogFormat::Json || print_line(text).is_err() {
        tracing::info!("{text}");
    }
}

/// Reports the state to the service manager, if there is one.
fn notify_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}

/// Retries a step of the start until it succeeds, for [`RETRY_TIMEOUT`] at most.
async fn retry<T, E>(step: impl AsyncFn() -> Result<T, E>) -> Result<T, E> {
    let started_at = Instant::now();
    loop {
        match step().await {
            Err(_) if started_at.elapsed() < RETRY_TIMEOUT => sleep(RETRY_INTERVAL).await,
            result => return result,
        }
    }
}

fn start_failure(error: StartError) -> Failure {
    match error {
        StartError::Store(StoreError::CannotOpen(_) | StoreError::CannotDecode { .. }) => {
            Failure::Usage(anyhow::Error::from(error).context("data_dir"))
        }
        StartError::Store(_) => Failure::Runtime(anyhow::Error::from(error).context("data_dir")),
        StartError::Transport(TransportError::Bind { .. }) | StartError::Thread(_) => error.into(),
        StartError::Transport(_) => Failure::Usage(anyhow::Error::from(error).context("replication")),
    }
}

/// Raises the soft limit of open files to the hard one, because each connection needs a file.
fn raise_files_limit(files_per_connection: usize) {
    if let Err(error) = platform::raise_files_limit() {
        tracing::warn!(%error, "cannot raise the open-file limit");
    }
    grow_files_table();
    let connections = connections_for_files(files_per_connection);
    if connections < listener::CONNECTIONS_MAX {
        tracing::warn!(connections, "low open-file limit restricts connections: raise it (`ulimit -Hn`)");
    }
}

/// Declines huge pages if memory is scarce. Otherwise makes the allocator keep them.
///
/// The kernel clears a huge page when it is first used, and the thread waits: for milliseconds in a virtual machine.
/// By default, the allocator returns free pages every few seconds. RocksDB's next write buffer then needs new ones,
/// several times a second, on the threads that answer heartbeats.
fn configure_allocator(memory: MemoryLimit) {
    if memory.allows_huge_pages() {
        mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, FREE_MEMORY_KEPT_MS);
        // A factor of that delay, by default 4.
        mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_mult, 1);
    } else {
        decline_huge_pages();
    }
}

fn decline_huge_pages() {
    // The allocator has already asked for them. A kernel that refuses this call has none.
    let _ = platform::disable_huge_pages();
    // While it expects huge pages, the allocator returns free memory only in whole blocks of 2 MB.
    mimalloc::option_set_enabled(mimalloc::sys::mi_option_allow_thp, false);
}

/// Makes the kernel allocate the table of file descriptors for all connections, which takes about 256 kB.
///
/// Linux doubles the table when it is full, and blocks the thread for an RCU grace period, often over 10 ms. That
/// would delay other requests just when connections pile up, for example because another cell hangs.
fn grow_files_table() {
    // A forwarded request has two connections.
    let wanted = 2 * listener::CONNECTIONS_MAX as u64;
    let files = getrlimit(Resource::Nofile).current.map_or(wanted, |limit| limit.min(wanted));
    let last = i32::try_from(files).expect("it is small") - 1;
    // The table never shrinks, so the copy can be closed. After an error, the table grows on demand.
    let _ = rustix::io::fcntl_dupfd_cloexec(io::stderr(), last);
}

/// Number of files for each connection of a player. To forward its request, a node needs a second connection.
fn files_per_connection(config: &Config) -> usize {
    if config.cells.is_some() { 2 } else { 1 }
}

/// Number of connections with which players never use up the store's file descriptors.
fn connections_for_files(files_per_connection: usize) -> usize {
    (unreserved_files() / files_per_connection).clamp(FILES_RESERVED / 10, listener::CONNECTIONS_MAX)
}

/// Number of files that the store may open: its minimum, and half of what no connection can need.
fn store_files(files_per_connection: usize) -> u16 {
    let spare = unreserved_files().saturating_sub(files_per_connection * listener::CONNECTIONS_MAX);
    u16::try_from(STORE_FILES_MIN + spare / 2).unwrap_or(u16::MAX)
}

fn unreserved_files() -> usize {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(limit).unwrap_or(usize::MAX).saturating_sub(FILES_RESERVED)
}

/// Number of concurrent flushes and compactions: one for every second core.
fn background_jobs() -> u16 {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    u16::try_from(cores / 2).unwrap_or(u16::MAX).clamp(2, BACKGROUND_JOBS_MAX)
}

/// Maximum number of event streams. A quarter of the connections is reserved for other requests.
fn streams_max(connections_max: usize) -> usize {
    server::STREAMS_MAX.min(connections_max / 4 * 3)
}

fn log_warnings(config: &Config) {
    for warning in &config.warnings {
        tracing::warn!("configuration: {warning}");
    }
}

/// Replaces the filter of the log.
type FilterHandle = reload::Handle<EnvFilter, Registry>;

/// Logs to the standard error, as service managers expect, until the guard is dropped.
///
/// A service manager can stop reading. Then the log loses lines, and the node continues.
fn start_log(log: &Log) -> anyhow::Result<(FilterHandle, WorkerGuard)> {
    let (filter, handle) = reload::Layer::new(parse_filter(log)?);
    let builder = NonBlockingBuilder::default().buffered_lines_limit(LOG_LINES_MAX).thread_name("log");
    let (writer, guard) = builder.finish(io::stderr());
    let layer = match log.format {
        LogFormat::Text => fmt::layer().with_writer(writer).with_ansi(false).boxed(),
        LogFormat::Json => fmt::layer().with_writer(writer).json().boxed(),
    };
    tracing_subscriber::registry().with(filter).with(layer).init();
    Ok((handle, guard))
}

/// Writes the last lines of the log.
fn stop_log(writer: WorkerGuard) {
    // If the log has no reader, the library complains with `println!`, which panics if the standard output
    // fails, too. The usual hook would then wait for the standard error for ever.
    panic::set_hook(Box::new(|_| {}));
    let _ = panic::catch_unwind(AssertUnwindSafe(|| drop(writer)));
}

fn parse_filter(log: &Log) -> anyhow::Result<EnvFilter> {
    EnvFilter::builder().parse(&log.filter).context("log.filter")
}

/// Applies `log.filter` again when the configuration file changes, until the result is dropped.
fn watch_log_filter(flags: &ServeFlags, filter: FilterHandle) -> anyhow::Result<Option<Reloaded<()>>> {
    let Some(file) = flags.config.clone() else { return Ok(None) };
    let flags = flags.overrides();
    let watch = Reloaded::start([file.clone().as_path()], move |previous| {
        let config = Config::load(Some(&file), &flags)?;
        filter.reload(parse_filter(&config.log)?)?;
        if previous.is_some() {
            tracing::info!(filter = config.log.filter, "log.filter applied: other changes require a restart");
        }
        anyhow::Ok(())
    })?;
    Ok(Some(watch))
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, io};

    use super::*;

    #[tokio::test]
    async fn retries_a_step_that_fails_temporarily() {
        let attempts = Cell::new(0);
        assert_eq!(
            retry(async || {
                attempts.set(attempts.get() + 1);
                if attempts.get() < 3 { Err("it is being replaced") } else { Ok(()) }
            })
            .await,
            Ok(())
        );
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn without_huge_pages_gaps_in_the_heap_are_returned_to_the_kernel() {
        fn resident_mb() -> u64 {
            let status = std::fs::read_to_string("/proc/self/status").unwrap();
            let (_, rest) = status.split_once("RssAnon:").unwrap();
            rest.split_whitespace().next().unwrap().parse::<u64>().unwrap() / 1_024
        }

        decline_huge_pages();
        let block = || vec![1_u8; 32 * 1_024];
        let mut blocks: Vec<_> = (0..8_192).map(|number| (number, block())).collect();
        let before_mb = resident_mb();
        // One block in each of the 256 MB stays, so no gap is as large as a huge page.
        blocks.retain(|(number, _)| number % 32 == 0);
        mimalloc::collect(true);
        let after_mb = resident_mb();
        std::hint::black_box(blocks);
        assert!(after_mb + 48 < before_mb, "{before_mb} MB before, {after_mb} MB after");
    }

    #[test]
    fn only_permanent_errors_prevent_a_restart() {
        for (kind, is_temporary) in [
            (io::ErrorKind::StorageFull, true),
            (io::ErrorKind::AddrInUse, true),
            (io::ErrorKind::PermissionDenied, false),
            (io::ErrorKind::NotFound, false),
        ] {
            let failure = Failure::startup(anyhow::Error::from(io::Error::from(kind)).context("data_dir"));
            assert_eq!(matches!(failure, Failure::Runtime(_)), is_temporary, "{kind}");
        }
    }
}
