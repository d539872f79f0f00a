//! A chart of horizontal bars.

use std::ops::RangeInclusive;

use crate::{Anchor, Drawing};

const WIDTH: u32 = 860;
const MARGIN: u32 = 16;
/// Space for the label after the longest bar.
const LABEL_WIDTH: u32 = 80;
/// Average width of a letter in a name, rounded up.
const LETTER_WIDTH: u32 = 8;
/// Height of a line of text, and of a bar with its gap.
const ROW: u32 = 26;
const BAR_HEIGHT: u32 = 18;

/// Groups of bars on one scale, which starts at zero.
#[derive(Debug)]
pub struct BarChart {
    /// Says what is measured, and whether more or less is better.
    pub title: &'static str,
    /// A smaller line below the title.
    pub note: Option<&'static str>,
    /// From top to bottom.
    pub groups: Vec<BarGroup>,
}

/// Bars that are compared with each other.
#[derive(Debug)]
pub struct BarGroup {
    /// A line above the bars.
    pub heading: Option<&'static str>,
    /// From top to bottom.
    pub bars: Vec<Bar>,
}

/// One result.
#[derive(Debug)]
pub struct Bar {
    /// The text before the bar.
    pub name: String,
    /// The length, in the unit of the chart.
    pub value: f64,
    /// The extremes of several rounds, drawn as a line.
    pub range: Option<RangeInclusive<f64>>,
    /// The text after the bar: the value with its unit.
    pub label: String,
    /// The colour.
    pub shade: Shade,
}

/// How much a bar stands out.
#[derive(Clone, Copy, Debug)]
pub enum Shade {
    /// The subject of the chart.
    Strong,
    /// A variant of the subject.
    Light,
    /// What the subject is compared with.
    Grey,
}

impl BarChart {
    /// The chart as SVG.
    pub fn draw(&self) -> String {
        let bars = || self.groups.iter().flat_map(|group| &group.bars);
        let letters_max = bars().map(|bar| bar.name.chars().count()).max().unwrap_or_default();
        let left = 2 * MARGIN + LETTER_WIDTH * small(letters_max);
        let value_max = bars().map(Bar::end).fold(f64::MIN_POSITIVE, f64::max);
        let x = |value: f64| left + pixels(f64::from(WIDTH - LABEL_WIDTH - left) * value / value_max);

        let headings = self.groups.iter().filter(|group| group.heading.is_some()).count();
        let rows = 1 + usize::from(self.note.is_some()) + headings + bars().count();
        let mut drawing = Drawing::new(WIDTH, ROW * small(rows) + MARGIN * small(self.groups.len() + 1));
        // The baseline of the text in the current row.
        let mut y = ROW;
        drawing.text("title", Anchor::Start, MARGIN, y, self.title);
        if let Some(note) = self.note {
            y += ROW;
            drawing.text("small", Anchor::Start, MARGIN, y, note);
        }
        for group in &self.groups {
            y += MARGIN;
            if let Some(heading) = group.heading {
                y += ROW;
                drawing.text("title", Anchor::Start, MARGIN, y, heading);
            }
            for bar in &group.bars {
                y += ROW;
                let middle = y - 5;
                drawing.text("", Anchor::End, left - 10, y, &bar.name);
                drawing.bar(bar.shade.class(), left, x(bar.value), middle - BAR_HEIGHT / 2, BAR_HEIGHT);
                if let Some(range) = &bar.range {
                    drawing.line("range", (x(*range.start()), middle), (x(*range.end()), middle));
                }
                drawing.text("", Anchor::Start, x(bar.end()) + 8, y, &bar.label);
            }
        }
        drawing.finish(self.title)
    }
}

impl Bar {
    /// The largest value that is drawn.
    fn end(&self) -> f64 {
        self.range.as_ref().map_or(self.value, |range| *range.end())
    }
}

impl Shade {
    fn class(self) -> &'static str {
        match self {
            Self::Strong => "strong",
            Self::Light => "light",
            Self::Grey => "grey",
        }
    }
}

fn small(count: usize) -> u32 {
    u32::try_from(count).expect("a chart fits a page")
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is within the chart")]
fn pixels(length: f64) -> u32 {
    length.round() as u32
}
