//! Tests the console of a running cluster in a real browser, including layout and accessibility.
//!
//! Screenshots go to `tmp/console` in the target directory. With `UPDATE=1`, those of the tour also
//! replace the images of `docs/guides/local-cluster.md`.

#![cfg(test)]
#![expect(clippy::disallowed_methods, reason = "the environment names the tools of these tests")]

mod accessibility;
mod console_test;
mod inspector;
mod layout;
mod partition;
mod story;
#[path = "../processes/tool.rs"]
mod tool;
mod tour;
