//! Draws the capacities as bars, in SVG.

use std::fmt::Write;

use crate::{Spread, load::Routing};

const WIDTH: f64 = 860.0;
/// Start of the bars, after their names.
const LEFT: f64 = 190.0;
/// Space for the figure after the longest bar.
const RIGHT: f64 = 70.0;
/// Start of the first bar, below the title.
const TOP: f64 = 66.0;
const ROW: f64 = 32.0;
/// What four cells would reach without any cost.
const IDEAL: u8 = 4;

/// The capacity of a service.
pub(crate) struct Bar {
    pub(crate) name: String,
    /// `None` for a single cluster.
    pub(crate) routing: Option<Routing>,
    /// Relative to one cell.
    pub(crate) ratio: Spread,
}

pub(crate) fn draw(bars: &[Bar]) -> String {
    let max = bars.iter().map(|bar| bar.ratio.max).fold(IDEAL.into(), f64::max);
    let x = |ratio: f64| LEFT + (WIDTH - LEFT - RIGHT) * ratio / max;
    let bottom = TOP + ROW * bars.len() as f64;
    let height = bottom + 32.0;
    let mut body = String::new();
    for tick in 0..=IDEAL {
        let at = x(tick.into());
        let label_y = bottom + 18.0;
        let _ = writeln!(body, r#"<path class="grid" d="M{at:.1} {TOP}V{bottom}"/>"#);
        let _ = writeln!(body, r#"<text class="note tick" x="{at:.1}" y="{label_y}">{tick} ×</text>"#);
    }
    let mut middle = TOP + ROW / 2.0;
    for Bar { name, routing, ratio } in bars {
        let class = match routing {
            None => "cluster",
            Some(Routing::Hint) => "hint",
            Some(Routing::Any) => "any",
        };
        let text_y = middle + 4.0;
        let _ = writeln!(
            body,
            r#"<text class="name" x="{name_x}" y="{text_y}">{name}</text>
<rect class="{class}" x="{LEFT}" y="{bar_y}" width="{length:.1}" height="20" rx="2"/>
<path class="range" d="M{min_x:.1} {middle}H{max_x:.1}"/>
<text class="figure" x="{figure_x:.1}" y="{text_y}">{median:.2} ×</text>"#,
            name_x = LEFT - 10.0,
            bar_y = middle - 10.0,
            length = x(ratio.median) - LEFT,
            min_x = x(ratio.min),
            max_x = x(ratio.max),
            figure_x = x(ratio.max) + 8.0,
            median = ratio.median,
        );
        middle += ROW;
    }
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}" role="img">
<style>
text {{ font: 13px system-ui, sans-serif; fill: #24292f }}
.title {{ font-weight: 600; font-size: 15px }}
.note {{ fill: #57606a }}
.name {{ text-anchor: end }}
.tick {{ text-anchor: middle }}
.figure {{ stroke: #ffffff; stroke-width: 5; paint-order: stroke }}
.grid {{ stroke: #dee2e6 }}
.range {{ stroke: #24292f; stroke-width: 1.5 }}
.cluster {{ fill: #adb5bd }}
.hint {{ fill: #1098ad }}
.any {{ fill: #99d5df }}
</style>
<rect width="100%" height="100%" fill="#ffffff"/>
<text class="title" x="16" y="26">Heartbeats for the same CPU time of the busiest node. More is better.</text>
<text class="note" x="16" y="46">Computed from CPU time, relative to one cell of three nodes. Bars are medians, and lines span all rounds.</text>
{body}</svg>
"##
    )
}
