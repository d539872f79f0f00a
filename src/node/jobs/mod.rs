//! Gives background work only the time that requests leave over.
//!
//! A [job](pacer::Job) works in short steps, and rests after each. While requests [have to wait](pacer::Pacer::report_wait), the rests
//! are so long that the job gets only its minimum share of a thread. Once they stop waiting, the rests shrink to
//! nothing. The minimum grows with the job's age, so a job also ends on a node that is never idle.
//!
//! Rejected: a low thread priority. It protects neither a CPU quota nor the disk, and a starved thread may hold a lock
//! that a request needs. Also rejected: a fixed rate, which is too high for one machine and too low for another.

pub(crate) mod pacer;
pub(crate) mod turn;
