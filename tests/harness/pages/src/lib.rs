//! Reads the code blocks of the documentation, and writes its tables and pictures.
//!
//! - [`blocks`] finds the code that tests run. Scripts use the program `page-blocks`.
//! - [`replace_marked`] puts the results of a command into a page.
//! - [`Drawing`] draws a diagram.
//!
//! It has no dependencies, so the tests of the core and the simulator use it without RocksDB.

mod blocks;
mod drawing;
mod marked;

pub use blocks::{Block, blocks, first_block, without_blocks};
pub use drawing::{Anchor, Drawing};
pub use marked::replace_marked;
