//! The ten rules of `docs/design/rules.md`, each with an example on a television and a phone.
//!
//! The reports of each example reach three nodes in two orders. [`crate::examples`] tries many more. The
//! diagram marks the resume point that all nodes return.

use std::cell::RefCell;

use pages::{Anchor, Drawing};
use playmark_core::playback::{ResumePoint, RowStatus};

use super::{check_file, clock};
use crate::{
    players::{Cluster, Player, Request, scenario_time, seconds},
    scenarios::check_both_directions,
};

/// Length of the film, and the start of its credits.
const FILM_S: u64 = 5_400;
const CREDITS_S: u64 = 5_160;
/// Time between two sessions.
const BREAK_S: u64 = 3_600;

/// Geometry of the diagram, in pixels.
const WIDTH: u32 = 880;
const TOP: u32 = 48;
const ROW: u32 = 66;
const TRACK: (u32, u32) = (470, 850);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Screen {
    Television,
    Phone,
}

/// What a viewer does, as reports for the nodes and as bars for the diagram.
struct Story<'a> {
    cluster: &'a Cluster,
    now_s: u64,
    reports: Vec<Request>,
    /// The positions that each screen has played.
    bars: Vec<(Screen, u64, u64)>,
    /// A command on the phone, and the position at which the diagram shows it.
    command: Option<(&'static str, u64)>,
}

impl Story<'_> {
    /// Opens a session in which the screen plays the film from one position to another.
    fn play(&mut self, screen: Screen, from_s: u64, to_s: u64) -> Player {
        let name = format!("session {}", self.bars.len());
        let player = self.cluster.open_session(&name, seconds(self.now_s), &self.reports);
        self.report_playing(&player, screen, from_s, to_s);
        player
    }

    fn report_playing(&mut self, player: &Player, screen: Screen, from_s: u64, to_s: u64) {
        let played_ms = seconds(to_s - from_s);
        let fields = format!(
            r#""event":"playing","played_ms":{played_ms},"duration_ms":{},"credits_ms":{}"#,
            seconds(FILM_S),
            seconds(CREDITS_S)
        );
        self.reports.push(player.report(played_ms, seconds(to_s), &fields));
        self.bars.push((screen, from_s, to_s));
        self.now_s += to_s - from_s + BREAK_S;
    }
}

/// A rule with an example.
struct Example {
    rule: &'static str,
    story: &'static str,
    act: fn(&mut Story<'_>),
}

use Screen::{Phone, Television};

const EXAMPLES: [Example; 10] = [
    Example {
        rule: "Late and repeated reports change nothing",
        story: "The television's report arrives after the phone's.",
        act: |story| {
            story.play(Television, 0, 1_200);
            story.play(Phone, 1_200, 2_400);
        },
    },
    Example {
        rule: "A report has the event time of the last movement",
        story: "The television stays paused, and is closed the next day.",
        act: |story| {
            let television = story.play(Television, 0, 1_200);
            story.play(Phone, 1_200, 2_400);
            // It repeats the time at which it last moved.
            let closed = television.report(seconds(1_200), seconds(1_200), r#""event":"stopped""#);
            story.reports.push(closed);
        },
    },
    Example {
        rule: "Viewers win over what they have seen",
        story: "The phone seeks back, at a node whose clock is slow.",
        act: |story| {
            let television = story.play(Television, 0, 3_000);
            let slow_clock = television.claims.anchor.plus_ms(seconds(2_998));
            let phone = Player::open_session("phone", slow_clock, &story.reports);
            let seek = phone.report(0, seconds(1_200), r#""event":"seeked","deliberate":true"#);
            story.reports.push(seek);
            story.report_playing(&phone, Phone, 1_200, 1_500);
        },
    },
    Example {
        rule: "The first 90 seconds do not count",
        story: "The phone starts the film by mistake.",
        act: |story| {
            story.play(Television, 0, 3_180);
            story.play(Phone, 0, 40);
        },
    },
    Example {
        rule: "The latest activity wins, not the furthest",
        story: "The viewer starts again on the phone.",
        act: |story| {
            story.play(Television, 0, 3_180);
            story.play(Phone, 0, 900);
        },
    },
    Example {
        rule: "The credits are the end",
        story: "The phone stops during the credits.",
        act: |story| {
            story.play(Television, 0, 3_000);
            story.play(Phone, 3_000, 5_250);
        },
    },
    Example {
        rule: "A watched film can begin again",
        story: "The viewer has seen it, and watches it once more.",
        act: |story| {
            story.play(Television, 0, 5_250);
            story.play(Phone, 0, 1_200);
        },
    },
    Example {
        rule: "A dismissed film leaves the list, not its place",
        story: "The phone removes it from continue watching.",
        act: |story| {
            story.play(Television, 0, 1_800);
            let dismiss = story
                .cluster
                .command(seconds(story.now_s), &story.reports, |context| vec![context.dismiss()]);
            story.reports.push(dismiss);
            story.command = Some(("dismissed", 1_800));
        },
    },
    Example {
        rule: "Erased data stays erased",
        story: "A report of the television arrives after the erasure.",
        act: |story| {
            story.play(Television, 0, 3_180);
            let erase = story.cluster.command(seconds(story.now_s), &story.reports, |context| {
                vec![crate::fixtures::erase_title(context)]
            });
            story.reports.push(erase);
            story.command = Some(("erased", 0));
        },
    },
    Example {
        rule: "A film keeps its latest eight sessions",
        story: "Eight failed starts do not replace the position.",
        act: |story| {
            story.play(Television, 0, 3_180);
            for _ in 0..8 {
                story.play(Phone, 0, 5);
            }
        },
    },
];

/// The answer of the nodes, and where the diagram marks it.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Answer {
    start_s: u64,
    text: String,
}

fn answer(point: &ResumePoint) -> Answer {
    // A month later.
    let start_s = point.resume_position_ms(scenario_time(seconds(30 * 86_400))) / 1_000;
    let status = match RowStatus::from_resume_point(point) {
        RowStatus::Shown | RowStatus::Hidden => "",
        RowStatus::NotStarted => ", nothing stored",
        RowStatus::Completed => ", watched",
        RowStatus::Dismissed => ", not in the list",
    };
    Answer { start_s, text: format!("{}{status}", clock(start_s)) }
}

impl Example {
    fn story<'a>(&self, cluster: &'a Cluster) -> Story<'a> {
        let mut story = Story { cluster, now_s: 0, reports: Vec::new(), bars: Vec::new(), command: None };
        (self.act)(&mut story);
        story
    }

    /// Delivers the reports forwards and backwards, and returns the answer, which is the same.
    fn run(&self) -> Answer {
        let found = RefCell::new(None);
        let cluster = Cluster::default();
        check_both_directions(&cluster, &self.story(&cluster).reports, |point| {
            let answer = answer(point);
            assert_eq!(*found.borrow_mut().get_or_insert_with(|| answer.clone()), answer, "{}", self.rule);
        });
        found.into_inner().unwrap()
    }

    fn draw(&self, drawing: &mut Drawing, number: u32) {
        let y = TOP + (number - 1) * ROW;
        drawing.text("title", Anchor::Start, 20, y + 24, &format!("{number}  {}", self.rule));
        drawing.text("small", Anchor::Start, 38, y + 42, self.story);
        for (screen, name) in [(Television, "TV"), (Phone, "phone")] {
            let lane = lane(y, screen);
            drawing.text("small", Anchor::End, TRACK.0 - 10, lane + 9, name);
            drawing.bar("track", TRACK.0, TRACK.1, lane, 10);
        }
        let cluster = Cluster::default();
        let story = self.story(&cluster);
        for (screen, from_s, to_s) in story.bars {
            let class = if screen == Television { "tv" } else { "phone" };
            drawing.bar(class, x(from_s), x(to_s), lane(y, screen), 10);
        }
        if let Some((command, at_s)) = story.command {
            drawing.text("small", Anchor::Start, x(at_s) + 8, lane(y, Phone) + 9, command);
        }
        let Answer { start_s, text } = self.run();
        let resume_x = x(start_s);
        drawing.line("found", (resume_x, y + 18), (resume_x, lane(y, Phone) + 12));
        drawing.arrow_head("accent", (resume_x, y + 22), (0, 1));
        let (anchor, text_x) =
            if start_s < FILM_S / 2 { (Anchor::Start, resume_x + 8) } else { (Anchor::End, resume_x - 8) };
        drawing.text("result", anchor, text_x, y + 20, &text);
    }
}

/// The position on the track.
fn x(position_s: u64) -> u32 {
    let width = u64::from(TRACK.1 - TRACK.0);
    TRACK.0 + u32::try_from(width * position_s / FILM_S).unwrap()
}

fn lane(row_y: u32, screen: Screen) -> u32 {
    row_y + if screen == Television { 26 } else { 40 }
}

#[test]
fn diagram_of_the_ten_rules_is_up_to_date() {
    let mut drawing = Drawing::new(WIDTH, TOP + ROW * 10 + 16);
    drawing.text("small", Anchor::Start, 20, 28, "First the television plays, then the phone.");
    drawing.arrow_head("accent", (TRACK.0 + 4, 28), (0, 1));
    drawing.text("small", Anchor::Start, TRACK.0 + 14, 28, "Every node resumes the film here.");
    for (number, example) in (1..).zip(&EXAMPLES) {
        example.draw(&mut drawing, number);
    }
    check_file("rules.svg", &drawing.finish("Ten rules decide where a film resumes"));
}
