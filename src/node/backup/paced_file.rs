//! Reads the files of a backup without using up the disk's throughput.
//!
//! A backup reads the whole store, outside of RocksDB's rate limiter. At full speed, it would keep a network volume
//! at its limit, and every other read would queue behind it. A fixed rate would make a backup of a local SSD take
//! twenty times as long. So a backup pauses only after reads that were slow.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
    thread,
    time::Duration,
};

use playmark_util::{clock::Clock, platform};

/// Size of one read: the most that AWS counts as one operation.
pub(super) const READ_BYTES: usize = 256 * 1024;

/// Duration from which a read is slow. An idle local SSD needs less, and a network volume more.
const SLOW_READ: Duration = Duration::from_micros(500);

/// Pause after a slow read. It limits a backup to about 50 MB/s.
const PAUSE: Duration = Duration::from_millis(5);

/// A file that pauses after each slow read. Read [`READ_BYTES`] at a time.
pub(super) struct PacedFile {
    file: File,
    clock: Clock,
}

impl PacedFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        // The kernel would use each pause to read ahead, after which no read looks slow.
        let _ = platform::disable_readahead(&file);
        Ok(Self { file, clock: Clock::start() })
    }
}

impl Read for PacedFile {
    #[expect(
        clippy::disallowed_methods,
        reason = "the pause waits for nothing: it leaves the disk to others"
    )]
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let began_at = self.clock.since_start();
        let length = self.file.read(buffer)?;
        if self.clock.since_start().saturating_sub(began_at) >= SLOW_READ {
            thread::sleep(PAUSE);
        }
        Ok(length)
    }
}
