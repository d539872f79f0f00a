//! Messages between replicas, and their encoding.

mod chunk;
mod codec;
mod columns;
mod comparison;
pub mod fragment;
mod item;
mod message;

pub use chunk::{Chunk, ChunkRange, ChunkRequest};
pub use codec::{FRAME_BYTES_MAX, decode, encode};
pub use comparison::{Comparison, Leaf, SetDigest, ShardSet, Step};
pub(super) use item::verify_checksums;
pub use item::{InvalidMessage, Item};
pub use message::{Ack, Delta, MemberInfo, Message, Part, Status, Subscribe, Transmit};
