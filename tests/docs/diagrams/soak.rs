//! The memory of the node that never restarts, from the saved totals of the soak.

use pages::{Anchor, Drawing};
use serde_json::Value;

use super::check_file;

const TOTALS: &str = include_str!("../../../docs/evidence/soak.json");
const TITLE: &str = "Peak resident memory of eu-1 between checks";

/// The limit of the node's cgroup.
const LIMIT_MB: u32 = 512;

/// Geometry of the plot, in pixels.
const LEFT: u32 = 70;
const RIGHT: u32 = 720;
const TOP: u32 = 60;
const BOTTOM: u32 = 350;

#[test]
fn diagram_of_the_soak_is_up_to_date() {
    let totals: Value = TOTALS.parse().unwrap();
    let duration_s = number(&totals["seconds"]);
    let x = |seconds| LEFT + (RIGHT - LEFT) * seconds / duration_s;
    let y = |megabytes| BOTTOM - (BOTTOM - TOP) * megabytes / LIMIT_MB;
    let mut drawing = Drawing::new(RIGHT + 30, BOTTOM + 36);
    drawing.text("title", Anchor::Start, LEFT, 28, TITLE);
    for megabytes in (0..LIMIT_MB).step_by(64) {
        drawing.bar("track", LEFT, RIGHT, y(megabytes), 1);
        drawing.text("small", Anchor::End, LEFT - 8, y(megabytes) + 4, &format!("{megabytes} MB"));
    }
    drawing.line("fault", (LEFT, TOP), (RIGHT, TOP));
    drawing.text("small", Anchor::End, LEFT - 8, TOP + 4, &format!("{LIMIT_MB} MB"));
    drawing.text("small", Anchor::End, RIGHT, TOP - 8, "cgroup limit");
    for minute in (0..=duration_s / 60).step_by(30) {
        drawing.text("small", Anchor::Middle, x(minute * 60), BOTTOM + 22, &format!("{minute} min"));
    }
    let mut previous = None;
    for measurement in totals["measurements"].as_array().unwrap() {
        let point = (x(number(&measurement["seconds"])), y(number(&measurement["peak_mb"])));
        if let Some(from) = previous.replace(point) {
            drawing.line("found", from, point);
        }
    }
    check_file("soak.svg", &drawing.finish(TITLE));
}

fn number(value: &Value) -> u32 {
    value.as_u64().unwrap().try_into().unwrap()
}
