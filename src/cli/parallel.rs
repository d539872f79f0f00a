//! Sends blocking requests concurrently.

use std::thread::scope;

/// Runs a function for each item, each on its own thread. Returns the results in order.
pub(super) fn run_parallel<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    run: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let run = &run;
    scope(|scope| {
        let mut threads = Vec::new();
        for item in items {
            threads.push(scope.spawn(move || run(item)));
        }
        threads.into_iter().map(|thread| thread.join().expect("requests do not panic")).collect()
    })
}
