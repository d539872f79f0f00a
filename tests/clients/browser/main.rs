//! The JavaScript module in a real browser that plays a real film.
//!
//! A [`harness::Browser`] is Chromium, Firefox or WebKit, controlled over `WebDriver`. A [`TestSite`] serves the page
//! and the film, and can inject faults between the page and a node.
//!
//! `tests/run browser engines` installs what they need. A plain `cargo test` does not build this target.

#![cfg(test)]

mod cells_console;
mod credentials;
mod cross_region;
mod encoder;
mod examples;
mod failover;
mod faults;
mod first_frame;
mod offline;
mod outages;
mod package;
mod players;
mod resuming;
mod routing_hint;
mod scenarios;
mod shows;
mod streams;
mod test_player;
mod test_site;
mod titles;
mod tokens;
mod traffic;
mod types;

use test_player::TestPlayer;
use test_site::TestSite;
