//! The process of a simulated node: the real driver and transport on a tokio runtime with a paused clock.
//!
//! The simulation advances that clock. After a process was stopped, all its timers are late, as with a
//! real one.

use std::{mem, sync::Arc, time::Duration};

use playmark_core::{
    crdt::{Monotonic, Now, WallTime},
    driver::{Driver, DurabilityLevel, WriteRequest},
    playback::Write,
    replica::{ClockCheck, Replica},
    store::MemoryStore,
};
use playmark_node::{EVENTS_MAX, SYNC_INTERVAL, TURN_EVENTS_MAX, TURN_TRANSMITS_MAX};
use playmark_transport::{LinkEvent, Transport, TransportOptions};
use tokio::{
    runtime::{Builder, Runtime},
    sync::mpsc,
    time::{Instant, advance, sleep_until},
};

use crate::{host::NodeHost, network::Network, release::Release, socket::Socket};

/// Maximum number of turns in a row. Further work waits for the next step.
const TURNS_MAX: usize = 64;

/// A running process.
pub(crate) struct Process {
    runtime: Runtime,
    started: Instant,
    pub(crate) transport: Transport,
    events: mpsc::Receiver<LinkEvent>,
    pub(crate) driver: Driver<MemoryStore, Write>,
    pub(crate) host: NodeHost,
    requests: Vec<WriteRequest<Write>>,
}

impl Process {
    pub(crate) fn start(
        options: TransportOptions,
        replica: Replica<MemoryStore>,
        release: Release,
        network: &Arc<Network>,
    ) -> Self {
        let built = Builder::new_current_thread().enable_all().start_paused(true).build();
        let runtime = built.unwrap();
        let socket = Arc::new(Socket::bind(options.listen, network));
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        let (started, transport) = runtime.block_on(async {
            let transport = Transport::start_on(socket, options, sender);
            (Instant::now(), transport.unwrap())
        });
        let driver = Driver::new(replica, ClockCheck::default(), SYNC_INTERVAL);
        let host = NodeHost::new(release);
        let requests = Vec::new();
        Self { runtime, started, transport, events, driver, host, requests }
    }

    /// Whether it accepts writes.
    pub(crate) fn is_serving(&self, now: Now) -> bool {
        self.driver.replica().readiness().is_caught_up() && self.driver.clock_check().offset_ms(now).is_none()
    }

    /// Queues a request of a client.
    pub(crate) fn write(&mut self, write: Write, durability: DurabilityLevel) {
        let writes = vec![write.clone()];
        let earlier = Vec::new();
        self.requests.push(WriteRequest { writes, earlier, durability, reply: write });
    }

    /// Runs until it has been up for `uptime`.
    pub(crate) fn run_until(&mut self, uptime: Duration, step: Duration, wall: WallTime) {
        let until = self.started + uptime;
        self.runtime.block_on(async {
            let stopped = until.duration_since(Instant::now()).saturating_sub(step);
            if !stopped.is_zero() {
                advance(stopped).await;
            }
            sleep_until(until).await;
        });
        let now = Now { wall, mono: Monotonic::since_start(uptime) };
        let _context = self.runtime.enter();
        for _ in 0..TURNS_MAX {
            while self.host.events.len() < TURN_EVENTS_MAX
                && let Ok(event) = self.events.try_recv()
            {
                self.host.events.push_back(event);
            }
            let is_idle = self.host.events.is_empty() && self.requests.is_empty();
            if is_idle && self.driver.next_due() > now.mono {
                break;
            }
            self.turn(now);
        }
        self.host.check_messages();
    }

    /// The steps of a turn, in the order of the real node.
    fn turn(&mut self, now: Now) {
        let requests = mem::take(&mut self.requests);
        self.driver.turn(requests, now, &mut self.host).unwrap();
        if self.driver.start_sync(now.mono) {
            self.driver.mark_synced();
        }
        self.driver.send(TURN_TRANSMITS_MAX, now, &mut self.host).unwrap();
    }

    /// Closes all links, as at a shutdown.
    pub(crate) fn shut_down(self) {
        let Self { runtime, transport, events, driver, host, .. } = self;
        runtime.block_on(async move {
            transport.close("the node is shutting down").await;
            drop((events, driver, host));
        });
    }

    /// Ends without a message to the peers, because its socket is closed before.
    pub(crate) fn kill(self) {
        let Self { runtime, transport, events, driver, host, .. } = self;
        // Links need the runtime's clock when they are dropped.
        runtime.block_on(async move { drop((transport, events, driver, host)) });
    }
}
