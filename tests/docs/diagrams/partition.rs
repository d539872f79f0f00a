//! A region that is isolated, and an account that is deleted meanwhile, on a time line.
//!
//! Three nodes run the story. The diagram shows where two of them would resume the film at each moment.

use pages::{Anchor, Drawing};
use playmark_core::playback::close_profile;

use super::{check_file, clock};
use crate::{
    generators::title,
    nodes::Nodes,
    players::{Cluster, Player, Request, seconds},
};

/// Geometry of the diagram, in pixels.
const WIDTH: u32 = 880;
const HEIGHT: u32 = 222;
const LEFT: u32 = 98;
const MINUTE: u32 = 7;
/// The top edges of the two regions. Each has a row for its player, and one for its answer.
const REGIONS: [u32; 2] = [32, 148];
const ROW: u32 = 24;
const LINK: u32 = 114;

/// Numbers of the nodes. The third one is linked to Frankfurt.
const FRANKFURT: usize = 0;
const VIRGINIA: usize = 1;

/// Length of the story in minutes.
const END: u64 = 110;

/// The links of Virginia: to Frankfurt, and to the third node.
const VIRGINIA_ISOLATED: [bool; 3] = [true, false, true];

/// Shorter answers are those of a film that is playing. The diagram does not write them.
const WRITTEN_MINUTES_MIN: u64 = 4;

/// The nodes while the story goes on, and what the diagram shows of it.
struct Run {
    nodes: Nodes,
    /// The answers of both regions, and from which minute they hold.
    answers: [Vec<(u64, String)>; 2],
    drawing: Drawing,
}

impl Run {
    /// Reports each minute of a session that a player continues at `from_min` of the film.
    fn play(&mut self, region: usize, player: &Player, opened: u64, minutes: (u64, u64), from_min: u64) {
        let (start, end) = minutes;
        for minute in start + 1..=end {
            let position_ms = seconds((from_min + minute - start) * 60);
            self.deliver(
                minute,
                region,
                &player.report_playing(seconds((minute - opened) * 60), position_ms),
            );
        }
    }

    fn draw_player(&mut self, region: usize, (start, end): (u64, u64)) {
        let (class, name) = if region == FRANKFURT { ("tv", "TV plays") } else { ("phone", "phone") };
        let y = REGIONS[region];
        self.drawing.bar(class, x(start), x(end), y, ROW - 6);
        self.drawing.text("inside", Anchor::Middle, x(start).midpoint(x(end)), y + 13, name);
    }

    fn deliver(&mut self, minute: u64, region: usize, report: &Request) {
        self.nodes.all[region].deliver(report);
        self.nodes.run_turn(region, &|_| {});
        self.read_answers(minute);
    }

    fn draw_link(&mut self, class: &str, (start, end): (u64, u64), text: &str) {
        self.drawing.line(class, (x(start), LINK), (x(end), LINK));
        let text_class = if class == "fault" { "problem" } else { "small" };
        self.drawing.text(text_class, Anchor::Middle, x(start).midpoint(x(end)), LINK - 5, text);
    }

    fn isolate_virginia(&mut self) {
        self.nodes.partition_links(VIRGINIA_ISOLATED);
    }

    fn heal(&mut self, minute: u64) {
        self.nodes.heal();
        self.nodes.run_until_converged(&|_| {});
        self.read_answers(minute);
    }

    /// Notes the answers that have changed.
    fn read_answers(&mut self, minute: u64) {
        for (region, answers) in self.answers.iter_mut().enumerate() {
            let answer = match self.nodes.all[region].resume().position {
                Some(position) => clock(position.sample.position_ms / 1_000),
                None => "deleted".to_owned(),
            };
            if answers.last().is_none_or(|(_, last)| *last != answer) {
                answers.push((minute, answer));
            }
        }
    }

    fn draw_answers(&mut self) {
        for (region, answers) in self.answers.iter().enumerate() {
            let y = REGIONS[region] + ROW;
            let ends = answers.iter().skip(1).map(|(minute, _)| *minute).chain([END]);
            for ((minute, answer), end) in answers.iter().zip(ends) {
                if end - minute < WRITTEN_MINUTES_MIN {
                    continue;
                }
                let class = if answer == "deleted" { "problem" } else { "result" };
                self.drawing.bar("track", x(*minute), x(end) - 2, y, ROW - 2);
                self.drawing.text(class, Anchor::Start, x(*minute) + 6, y + 16, answer);
            }
        }
    }
}

fn x(minute: u64) -> u32 {
    LEFT + MINUTE * u32::try_from(minute).unwrap()
}

#[test]
fn diagram_of_a_partition_and_a_deletion_is_up_to_date() {
    let cluster = Cluster::default();
    let nodes = Nodes::new([0; 3]);
    let drawing = Drawing::new(WIDTH, HEIGHT);
    let mut run = Run { nodes, answers: [Vec::new(), Vec::new()], drawing };
    for (name, y) in [("Frankfurt", REGIONS[FRANKFURT]), ("Virginia", REGIONS[VIRGINIA])] {
        run.drawing.text("title", Anchor::Start, 14, y + 14, name);
        run.drawing.text("small", Anchor::Start, 14, y + ROW + 15, "resumes at");
    }
    run.nodes.heal();
    let television = cluster.open_session("television", 0, &[]);
    run.play(FRANKFURT, &television, 0, (0, 15), 0);

    run.isolate_virginia();
    run.play(FRANKFURT, &television, 0, (15, 30), 15);
    // The phone gets the latest position that Virginia has received.
    let seen = [television.report_playing(seconds(900), seconds(900))];
    let phone = cluster.open_session("phone", seconds(35 * 60), &seen);
    run.play(VIRGINIA, &phone, 35, (35, 43), 15);
    run.heal(52);

    run.isolate_virginia();
    run.deliver(76, FRANKFURT, &Request::Command(vec![close_profile(&title().profile)]));
    run.drawing.text("problem", Anchor::Start, x(76), REGIONS[FRANKFURT] + 13, "account is deleted");
    run.play(VIRGINIA, &phone, 35, (78, 86), 23);
    run.heal(96);

    run.draw_player(FRANKFURT, (0, 30));
    run.draw_player(VIRGINIA, (35, 43));
    run.draw_player(VIRGINIA, (78, 86));
    run.draw_answers();
    for (start, end) in [(0, 15), (52, 68), (96, END)] {
        run.draw_link("found", (start, end), "linked");
    }
    for (start, end) in [(15, 52), (68, 96)] {
        run.draw_link("fault", (start, end), "Virginia is isolated");
    }
    let last = run.answers.map(|answers| answers.last().unwrap().1.clone());
    assert_eq!(last, ["deleted", "deleted"]);
    check_file("partition.svg", &run.drawing.finish("Two regions during a partition and a deletion"));
}
