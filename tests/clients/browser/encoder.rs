//! Encodes the films of the tests.

use std::{path::Path, process::Stdio};

use tokio::process::Command;

/// Input with a small test pattern. At 10 frames/s, two cores can play it and run the tests.
pub(super) const PATTERN: &str = "-f lavfi -i testsrc2=size=96x54:rate=10";

/// A tone as a second input, and H.264 and AAC as the output, because most streams have these.
pub(super) const H264_WITH_SOUND: &str =
    "-f lavfi -i sine -c:v libx264 -preset ultrafast -pix_fmt yuv420p -c:a aac -b:a 32k";

/// Runs `ffmpeg` in a folder. Spaces separate the arguments in each string.
pub(super) async fn ffmpeg(folder: &Path, arguments: &[&str]) {
    let mut command = Command::new("ffmpeg");
    command.args(["-v", "error"]).args(arguments.join(" ").split(' '));
    let status = command.current_dir(folder).stdin(Stdio::null()).status().await;
    assert!(status.expect("ffmpeg is installed (Debian's package ffmpeg)").success());
}
