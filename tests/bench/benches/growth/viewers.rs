//! The viewers of some services, and the load balancers that send them to their nodes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::Result;
use futures_util::future::{join_all, try_join_all};
use load::{
    Audience, Balancer, Choice, Endpoint, Habits, Hints, Interval, Meter, Player, Position, Tally,
    uuid_profile, wait_until_readable,
};
use tokio::time::sleep;

use crate::service::{Place, REGIONS, Service};

/// The origin of the page with the player.
pub(crate) const PAGE_ORIGIN: &str = "https://tv.example";

/// Maximum time until all nodes of a cell return an acknowledged position.
const LAG_MAX: Duration = Duration::from_secs(30);

/// Maximum number of connections of a group to a node. No request has to wait for one, also if a cell hangs.
const CONNECTIONS_MAX: usize = 10_000;

/// How the load balancer chooses a node in the viewer's region.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Routing {
    /// A node of the cell that the request names in `?cell=`.
    Hint,
    /// Any node.
    Any,
}

/// Viewers who send single heartbeats at a fixed rate.
pub(crate) struct Viewers<'a> {
    groups: Vec<Group<'a>>,
}

/// The viewers of one cell in one region. Each group has its own connections, so requests that hang take none from
/// the viewers of other cells.
struct Group<'a> {
    service: &'a Service,
    place: Place,
    audience: Audience,
    /// Time between two of its heartbeats.
    gap: Duration,
}

impl<'a> Viewers<'a> {
    /// Opens this many sessions for each node, and stores a first position of each. Call [`Self::route`] next.
    pub(crate) async fn open(services: &'a [Service], sessions_per_node: u32) -> Result<Self> {
        let mut groups = Vec::new();
        for service in services {
            let mut numbers = BTreeMap::<_, Vec<_>>::new();
            for number in 0..sessions_per_node as usize * service.nodes.len() {
                let cell = service.cell_of(&uuid_profile(number))?;
                numbers
                    .entry(Place { cell, region: REGIONS[number % REGIONS.len()] })
                    .or_default()
                    .push(number);
            }
            for (place, numbers) in numbers {
                let balancer = balancer(endpoints(service, |node| node == place));
                let audience = Audience::of_films(numbers, Player::SDK, balancer);
                groups.push(Group { service, place, audience, gap: Duration::ZERO });
            }
        }
        let meter = Meter::default();
        try_join_all(groups.iter_mut().map(|group| group.audience.open(&meter))).await?;
        Ok(Self { groups })
    }

    /// From now on, each node gets `rate` heartbeats a second, except those of the `avoided` cell.
    pub(crate) fn route(&mut self, routing: Routing, rate: u32, avoided: Option<usize>) -> Result<()> {
        for Group { service, place, audience, gap } in &mut self.groups {
            let mut nodes =
                endpoints(service, |node| node.region == place.region && Some(node.cell) != avoided);
            // The cells of a region share its rate evenly.
            let region_rate = rate * u32::try_from(nodes.len())?;
            *gap = Duration::from_secs(1) * u32::try_from(service.cells.len())? / region_rate;
            audience.player.hints = Hints::Ignore;
            if routing == Routing::Hint {
                nodes = endpoints(service, |node| node == *place);
                audience.player.hints = Hints::Follow;
            }
            // So the groups of a region do not all use the same node at the same time.
            let first = place.cell % nodes.len();
            nodes.rotate_left(first);
            audience.balancer = balancer(nodes).into();
        }
        Ok(())
    }

    /// Sends heartbeats for a time, and waits for their responses. Fails if any of them does.
    pub(crate) async fn play(&mut self, duration: Duration) -> Result<Tally> {
        let meter = Arc::new(Meter::default());
        self.play_with_meters(duration, |_| &meter).await;
        Ok(meter.take().without_failures()?)
    }

    /// Sends heartbeats for a time, and records them in the meter of their profile's cell.
    pub(crate) async fn play_with_meters<'m>(
        &mut self,
        duration: Duration,
        meter_of: impl Fn(usize) -> &'m Arc<Meter>,
    ) {
        let count = u32::try_from(self.groups.len()).expect("there are a dozen");
        let mut plays = Vec::new();
        for (number, Group { place, audience, gap, .. }) in (0..).zip(&mut self.groups) {
            let interval = Interval::Fixed(*gap * audience.size());
            let habits = Habits { interval, action_interval: None, batch: None };
            let meter = meter_of(place.cell);
            plays.push(async move {
                // The groups take turns, instead of sending in bursts.
                sleep(*gap * number / count).await;
                audience.play(habits, duration, meter).await;
            });
        }
        join_all(plays).await;
    }

    /// Waits until each node returns the last position from each region of its cell.
    pub(crate) async fn wait_until_replicated(&self) -> Result<()> {
        for Group { service, place, audience, .. } in &self.groups {
            wait_until_in_cell(service, place.cell, &audience.latest_positions(1)).await?;
        }
        Ok(())
    }
}

/// Waits until all nodes of a cell return these positions.
pub(crate) async fn wait_until_in_cell(service: &Service, cell: usize, positions: &[Position]) -> Result<()> {
    for endpoint in endpoints(service, |node| node.cell == cell) {
        wait_until_readable(&endpoint, positions, LAG_MAX).await?;
    }
    Ok(())
}

/// Some nodes of a service, as a page uses them.
fn endpoints(service: &Service, is_chosen: impl Fn(Place) -> bool) -> Vec<Endpoint> {
    let mut endpoints = Vec::new();
    for node in service.nodes.iter().filter(|node| is_chosen(node.place)) {
        endpoints
            .push(Endpoint::http(&node.address).with_browser_headers().with_header("Origin", PAGE_ORIGIN));
    }
    endpoints
}

fn balancer(nodes: Vec<Endpoint>) -> Balancer {
    Balancer::new(nodes, Choice::InTurn, CONNECTIONS_MAX)
}
