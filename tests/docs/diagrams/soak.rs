//! The memory of the node that never restarts, from the saved totals of the soak.

use pages::{Anchor, Drawing};
use serde_json::Value;

use super::check_file;

const TOTALS: &str = include_str!("../../../docs/evidence/soak.json");
const TITLE: &str = "Resident memory of eu-1 after each check";

/// Geometry of the plot, in pixels. A megabyte is one pixel high.
const LEFT: u32 = 70;
const RIGHT: u32 = 720;
const BOTTOM: u32 = 350;

#[test]
fn diagram_of_the_soak_is_up_to_date() {
    let totals: Value = TOTALS.parse().unwrap();
    let duration_s = number(&totals["seconds"]);
    let x = |seconds| LEFT + (RIGHT - LEFT) * seconds / duration_s;
    let mut drawing = Drawing::new(RIGHT + 30, BOTTOM + 36);
    drawing.text("title", Anchor::Start, LEFT, 28, TITLE);
    for megabytes in (0..=300).step_by(50) {
        drawing.bar("track", LEFT, RIGHT, BOTTOM - megabytes, 1);
        drawing.text("small", Anchor::End, LEFT - 8, BOTTOM - megabytes + 4, &format!("{megabytes} MB"));
    }
    for minute in (0..=duration_s / 60).step_by(15) {
        drawing.text("small", Anchor::Middle, x(minute * 60), BOTTOM + 22, &format!("{minute} min"));
    }
    let mut previous = None;
    for measurement in totals["measurements"].as_array().unwrap() {
        // Each node has its memory, and then its disk space.
        let point =
            (x(number(&measurement["seconds"])), BOTTOM - number(&measurement["megabytes"]["eu-1"][0]));
        if let Some(from) = previous.replace(point) {
            drawing.line("found", from, point);
        }
    }
    check_file("soak.svg", &drawing.finish(TITLE));
}

fn number(value: &Value) -> u32 {
    value.as_u64().unwrap().try_into().unwrap()
}
