//! Files that a node reads at its start, and those of its data directory outside the store.

use std::{
    fs,
    io::{self, Write},
    net::SocketAddr,
    os::unix::fs::MetadataExt,
    path::{self, Path, PathBuf},
};

use anyhow::{Context, anyhow, ensure};
use playmark::config::{Config, DEFAULT_DATA_DIR, SecretFile};
use playmark_core::crdt::WallTime;
use playmark_http::{
    listener::tls::Tls,
    server::{RequestGuard, Tokens, cells::Cells},
};
use playmark_transport::certs::{self, CertsError};
use playmark_util::{clock::Clock, durable};

/// What a node reads from the files that its configuration names.
pub(super) struct Credentials {
    pub(super) guard: RequestGuard,
    pub(super) tls: Option<Tls>,
    pub(super) cells: Option<Cells>,
    /// The certificate for peers, and when it expires.
    expiry: Option<(PathBuf, WallTime)>,
}

impl Credentials {
    /// Reads all files, and creates none. `playmark check` does the same. Call it on a runtime.
    pub(super) fn load(config: &Config) -> anyhow::Result<Self> {
        let guard = RequestGuard::start(&config.http).map_err(|error| anyhow!("auth: {error}"))?;
        let tls = match &config.http.certificate {
            Some(files) => Some(Tls::start(files).map_err(|error| anyhow!("http.certificate: {error}"))?),
            None => None,
        };
        if let SecretFile::Provided(_) = &config.secret {
            load_tokens(&config.secret)?;
        }
        let cells = config.cells.as_ref().map(|options| Cells::start(options, &config.node.name));
        let cells = cells.transpose().map_err(|error| anyhow!(error))?;
        let mut expiry = None;
        if let Some(replication) = &config.node.replication {
            let expires =
                playmark_transport::check_identity(&replication.identity, &config.node.name, Clock::wall())
                    .context("replication")?;
            expiry = Some((replication.identity.certificate.clone(), expires));
        }
        Ok(Self { guard, tls, cells, expiry })
    }

    /// Fails if peers would reject the node's certificate, or if the clock is far ahead. The node cannot tell
    /// which of the two is wrong.
    pub(super) fn check_not_expired(&self, now: WallTime) -> anyhow::Result<()> {
        let Some((file, expires)) = &self.expiry else { return Ok(()) };
        ensure!(
            now < *expires,
            "replication: {}: the certificate has expired: check the system clock, or issue a new one \
             with `playmark certs node`",
            file.display()
        );
        Ok(())
    }
}

/// Reads the secrets that sign tokens. A single node creates one on its first start.
pub(super) fn load_tokens(secret: &SecretFile) -> anyhow::Result<Tokens> {
    let (SecretFile::Provided(path) | SecretFile::Generated(path)) = secret;
    // `Path::exists` takes a disk that fails for a missing file. A new secret would then replace the old one.
    if matches!(secret, SecretFile::Generated(_))
        && !fs::exists(path).with_context(|| format!("tokens.secret_file: {}", path.display()))?
    {
        create_secret(path)?;
    }
    // Keeps the I/O error, which decides whether a restart can help.
    fs::File::open(path).with_context(|| format!("tokens.secret_file: {}", path.display()))?;
    Tokens::start(path).map_err(|error| anyhow!("tokens.secret_file: {error}"))
}

/// Rejects a data directory that is a file, and an empty one beside another with data: `data_dir` was
/// probably changed by mistake.
pub(super) fn check_data_dir(data_dir: &Path) -> anyhow::Result<()> {
    // `Path::exists` takes a disk that fails for a missing directory.
    match fs::metadata(data_dir) {
        Ok(metadata) => ensure!(metadata.is_dir(), "data_dir: {} is not a directory", data_dir.display()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error).with_context(|| format!("data_dir: {}", data_dir.display())),
    }
    if data_dir.join("store").exists() {
        return Ok(());
    }
    ensure!(
        !data_dir.join("restore.partial").exists(),
        "data_dir: {} contains an unfinished restore: let it finish, or delete `restore.partial` and \
         restore again",
        data_dir.display()
    );
    // The parent of a relative path can be empty.
    let data_dir = &path::absolute(data_dir)?;
    let parent = data_dir.parent().unwrap_or(data_dir);
    for other in [&data_dir.join(DEFAULT_DATA_DIR), parent] {
        ensure!(
            !other.join("store").exists(),
            "data_dir: {} is empty, but {} contains data: use that directory, or move it aside",
            data_dir.display(),
            other.display()
        );
    }
    Ok(())
}

/// Creates the data directory if it does not exist.
pub(super) fn create_data_dir(data_dir: &Path) -> io::Result<()> {
    // `create_dir_all` alone takes an existing directory for a file if the disk fails.
    if fs::exists(data_dir)? { Ok(()) } else { fs::create_dir_all(data_dir) }
}

/// Keeps root out of the data of another user, who could not open the files of root afterwards.
pub(super) fn check_owner(data_dir: &Path) -> anyhow::Result<()> {
    let Ok(store) = fs::metadata(data_dir.join("store")) else { return Ok(()) };
    ensure!(
        !rustix::process::geteuid().is_root() || store.uid() == 0,
        "data_dir: {} is owned by user {}: run the node as that user, not as root",
        data_dir.display(),
        store.uid()
    );
    Ok(())
}

/// Creates the secret atomically. A start that is killed leaves no partial file for the next one.
fn create_secret(path: &Path) -> anyhow::Result<()> {
    let temp_path = path.with_extension("secret.new");
    if temp_path.exists() {
        fs::remove_file(&temp_path).with_context(|| temp_path.display().to_string())?;
    }
    match certs::make_secret(&temp_path) {
        // Keep the I/O error, which decides whether a restart can help.
        Err(CertsError::Io { path, error: why }) => {
            return Err(why).with_context(|| path.display().to_string());
        }
        result => result?,
    }
    durable::rename(&temp_path, path).with_context(|| path.display().to_string())
}

/// A file that tells scripts at which address the node listens.
pub(super) struct AddressFile(PathBuf);

impl AddressFile {
    /// Removes the file of an earlier process, whose port may belong to another program now.
    pub(super) fn remove_old(path: PathBuf) -> anyhow::Result<Self> {
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(error).with_context(|| path.display().to_string())
            }
            Ok(()) | Err(_) => Ok(Self(path)),
        }
    }

    pub(super) fn write(&self, address: SocketAddr) -> anyhow::Result<()> {
        write_atomically(&self.0, &format!("{address}\n"))
    }

    /// Waits for the signal that stops the server, and removes the file.
    pub(super) async fn remove_after(self, stopped: impl Future<Output = ()>) {
        stopped.await;
        // If this fails, the next start removes it.
        let _ = fs::remove_file(&self.0);
    }
}

/// Writes a small file atomically, so that no reader sees half of it.
pub(super) fn write_atomically(path: &Path, text: &str) -> anyhow::Result<()> {
    let temp_path = path.with_added_extension("new");
    let mut file = fs::File::create(&temp_path).with_context(|| temp_path.display().to_string())?;
    file.write_all(text.as_bytes()).with_context(|| temp_path.display().to_string())?;
    fs::rename(&temp_path, path).with_context(|| path.display().to_string())
}
