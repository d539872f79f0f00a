//! The table of positions in PostgreSQL, which the workers of the queue fill.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use anyhow::Result;
use tokio::sync::Mutex;
use tokio_postgres::{Client, NoTls, Statement};

use super::Row;

/// Its pages have free space for updated rows, so that updates do not touch the index.
const TABLE: &str = "CREATE TABLE IF NOT EXISTS positions
    (title text PRIMARY KEY, stamp bigint NOT NULL, position_ms bigint NOT NULL) WITH (fillfactor = 50)";

/// Keeps the newest position of each title. No title may occur twice in a batch.
pub(super) const UPSERT_MANY: &str =
    "INSERT INTO positions SELECT * FROM unnest($1::text[], $2::bigint[], $3::bigint[])
    ON CONFLICT (title) DO UPDATE SET stamp = excluded.stamp, position_ms = excluded.position_ms
    WHERE positions.stamp < excluded.stamp";

const FIND: &str = "SELECT position_ms FROM positions WHERE title = $1";

/// Connections of a thread. More would only wake more processes.
const CONNECTIONS: usize = 2;

thread_local! {
    /// The connections of this thread. Requests that find one missing wait for the first that opens it.
    static SESSIONS: [Arc<Slot>; CONNECTIONS] = Default::default();
}

type Slot = Mutex<Option<Arc<Session>>>;

struct Session {
    client: Client,
    find: Statement,
}

#[derive(Clone)]
pub(super) struct Postgres {
    address: Arc<str>,
    next: Arc<AtomicUsize>,
}

impl Postgres {
    pub(super) async fn new(address: &str) -> Result<Self> {
        connect(address).await?.batch_execute(TABLE).await?;
        Ok(Self { address: address.into(), next: Arc::default() })
    }

    pub(super) async fn find(&self, key: String) -> Result<Option<i64>> {
        let session = self.session().await?;
        Ok(session.client.query_opt(&session.find, &[&key]).await?.map(|row| row.get(0)))
    }

    async fn session(&self) -> Result<Arc<Session>> {
        let index = self.next.fetch_add(1, Ordering::Relaxed) % CONNECTIONS;
        let slot = SESSIONS.with(|sessions| Arc::clone(&sessions[index]));
        let mut slot = slot.lock().await;
        if let Some(session) = slot.as_ref().filter(|session| !session.client.is_closed()) {
            return Ok(Arc::clone(session));
        }
        let client = connect(&self.address).await?;
        let find = client.prepare(FIND).await?;
        let session = Arc::new(Session { client, find });
        *slot = Some(Arc::clone(&session));
        Ok(session)
    }
}

/// Connects, and drives the connection on the current runtime.
pub(crate) async fn connect(address: &str) -> Result<Client> {
    let (client, connection) = tokio_postgres::connect(address, NoTls).await?;
    // If it ends, its client returns an error.
    tokio::spawn(async move { _ = connection.await });
    Ok(client)
}

/// Rows as the three arrays of a statement with `unnest`.
pub(super) struct Columns<'a> {
    pub(super) keys: Vec<&'a str>,
    pub(super) stamps: Vec<i64>,
    pub(super) positions_ms: Vec<i64>,
}

impl<'a> Columns<'a> {
    pub(super) fn new(rows: &'a [Row]) -> Self {
        Self {
            keys: rows.iter().map(|row| row.key.as_str()).collect(),
            stamps: rows.iter().map(|row| row.stamp).collect(),
            positions_ms: rows.iter().map(|row| row.position_ms).collect(),
        }
    }
}
