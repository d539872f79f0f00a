//! The linger within a region.

use super::{slow_links::keys, *};

impl Net {
    /// Writes this many registers in each of 200 ms. Returns how often the peer received some.
    fn deliveries_while_writing(&mut self, registers: usize) -> usize {
        let keys = keys(registers);
        let mut deliveries = 0;
        for _ in 0..200 {
            self.now.wall = self.now.wall.plus_ms(1);
            self.now.mono = self.now.mono.plus(Duration::from_millis(1));
            for key in &keys {
                self.stage(0, key, self.now.wall.as_ms(), b"here");
            }
            self.commit(0);
            let before = self.replicas[1].vector().clone();
            self.deliver_all();
            deliveries += usize::from(*self.replicas[1].vector() != before);
        }
        deliveries
    }
}

#[test]
fn high_write_rate_reduces_the_number_of_parts() {
    let mut net = Net::new(2);
    let linger = Linger { same_region: Duration::from_millis(2), cross_region: Duration::from_millis(25) };
    net.restart(0, |options| options.linger = linger);
    net.deliver_all();
    let idle = net.deliveries_while_writing(1);
    // The write rate is measured first.
    net.deliveries_while_writing(20);
    let busy = net.deliveries_while_writing(20);
    assert!(busy > 0 && busy * 2 < idle, "{busy} deliveries, and {idle} at a low rate");
}
