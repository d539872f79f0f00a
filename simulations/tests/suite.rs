//! Runs a few seeds, and checks that seeds repeat. `cargo sim run` runs many more.

#![cfg(test)]

use simulations::{RunKind, Scenario, run};

fn check(scenario: Scenario) {
    let report = run(scenario);
    if let Err(violation) = report.result {
        panic!("{violation}\nrepeat it with: {}", scenario.command());
    }
}

#[test]
fn first_seeds_pass() {
    for seed in 0..10 {
        check(Scenario::new(seed, RunKind::Short));
    }
}

#[test]
#[ignore = "slow"]
fn same_seed_gives_the_same_trace() {
    for seed in 0..20 {
        let scenario = Scenario::new(seed, RunKind::Short);
        assert_eq!(run(scenario).digest, run(scenario).digest, "seed {seed}");
    }
    let one = Scenario::new(1, RunKind::Short);
    let other = Scenario::new(2, RunKind::Short);
    assert_ne!(run(one).digest, run(other).digest);
}
