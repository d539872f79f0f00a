//! Stores each position in a key of Redis, with a script that keeps the newest one.

use std::{cell::RefCell, sync::LazyLock, thread::LocalKey, time::Duration};

use anyhow::Result;
use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use redis::{
    AsyncConnectionConfig, Client, FromRedisValue, IntoConnectionInfo, Pipeline, RedisResult, Script,
    aio::MultiplexedConnection, io::tcp::TcpSettings,
};

use super::{Backend, CONNECT_TIMEOUT, Row, Urgency};

/// For each other region, the set of changed keys that the forwarder sends immediately.
pub(super) const URGENT_SETS: [&str; 2] = ["urgent:0", "urgent:1"];

/// The same for the keys that can wait.
pub(super) const LAZY_SETS: [&str; 2] = ["lazy:0", "lazy:1"];

/// Maximum time for a player's request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// A value begins with its stamp, in a fixed width. So the greater text is the newer position.
pub(super) static KEEP_NEWEST: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "for i, key in ipairs(KEYS) do
           local stored = redis.call('GET', key)
           if not stored or stored < ARGV[i] then redis.call('SET', key, ARGV[i]) end
         end",
    )
});

/// The same for one key, which it also adds to two sets. Both happen atomically, so no crash loses a change.
static KEEP_AND_NOTE: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "local stored = redis.call('GET', KEYS[1])
         if not stored or stored < ARGV[1] then
           redis.call('SET', KEYS[1], ARGV[1])
           redis.call('SADD', KEYS[2], KEYS[1])
           redis.call('SADD', KEYS[3], KEYS[1])
         end",
    )
});

/// A connection, or the attempt to open it that all waiting requests share.
type Connecting = Shared<BoxFuture<'static, RedisResult<MultiplexedConnection>>>;

thread_local! {
    /// Each connection pipelines the commands of all players of its thread.
    static WRITER: Slot = const { RefCell::new(None) };
    static READER: Slot = const { RefCell::new(None) };
}

type Slot = RefCell<Option<Connecting>>;

#[derive(Clone)]
pub(super) struct Redis(Client);

impl Redis {
    pub(super) fn new(url: &str) -> Result<Self> {
        Ok(Self(client(url)?))
    }
}

impl Backend for Redis {
    async fn put(&self, Row { key, stamp, position_ms }: Row, urgency: Urgency) -> Result<()> {
        let sets = match urgency {
            Urgency::Playing => LAZY_SETS,
            Urgency::Action => URGENT_SETS,
        };
        let mut pipeline = redis::pipe();
        pipeline.cmd("EVALSHA").arg(KEEP_AND_NOTE.get_hash()).arg(3).arg(key).arg(&sets);
        pipeline.arg(format!("{stamp:016} {position_ms}"));
        query(&WRITER, &self.0, &pipeline).await
    }

    async fn find(&self, key: String) -> Result<Option<i64>> {
        let (value,): (Option<String>,) = query(&READER, &self.0, redis::pipe().get(key)).await?;
        Ok(value.and_then(|value| value.split_once(' ')?.1.parse().ok()))
    }
}

/// Runs commands on a connection of this thread. After an error, the next request opens another one.
async fn query<T: FromRedisValue>(
    slot: &'static LocalKey<Slot>,
    client: &Client,
    pipeline: &Pipeline,
) -> Result<T> {
    let open = || connect(client.clone(), REQUEST_TIMEOUT).boxed().shared();
    let connecting = slot.with_borrow_mut(|slot| slot.get_or_insert_with(open).clone());
    let result = async { pipeline.query_async(&mut connecting.clone().await?).await }.await;
    if result.is_err() {
        // An earlier request may have replaced the connection already.
        slot.with_borrow_mut(|slot| slot.take_if(|current| current.ptr_eq(&connecting)));
    }
    Ok(result?)
}

/// A client that sends each command immediately. By default, one would wait for the round trip of the previous one.
pub(super) fn client(url: &str) -> RedisResult<Client> {
    Client::open(url.into_connection_info()?.set_tcp_settings(TcpSettings::default().set_nodelay(true)))
}

/// Connects, and loads the scripts.
pub(super) async fn connect(client: Client, timeout: Duration) -> RedisResult<MultiplexedConnection> {
    let config = AsyncConnectionConfig::new()
        .set_response_timeout(Some(timeout))
        .set_connection_timeout(Some(CONNECT_TIMEOUT));
    let mut connection = client.get_multiplexed_async_connection_with_config(&config).await?;
    let mut scripts = redis::pipe();
    scripts.load_script(&KEEP_NEWEST).load_script(&KEEP_AND_NOTE).exec_async(&mut connection).await?;
    Ok(connection)
}
