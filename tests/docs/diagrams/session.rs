//! The life of a player's session: what it sends, and what nodes respond.

use pages::{Anchor, Drawing};
use playmark_core::playback::HeartbeatReply;

use super::{check_file, clock};
use crate::{
    nodes::{LATE_MS, Node, Nodes},
    players::{Cluster, Player, Request, seconds},
};

/// Geometry of the diagram, in pixels.
const WIDTH: u32 = 880;
const HEIGHT: u32 = 440;
const PLAYER_X: u32 = 250;
/// The two nodes that the player knows.
const NODES_X: [u32; 2] = [620, 800];
const STEP: u32 = 24;

const FRANKFURT: usize = 0;
const VIRGINIA: usize = 1;

const FILM_S: u64 = 5_400;
/// Duration of the story. It ends at the time at which nodes of scenarios start.
const STORY_MS: u64 = 7_200_000;

/// The nodes while the session goes on, and what the diagram shows of it.
struct Session {
    nodes: Nodes,
    drawing: Drawing,
    y: u32,
}

impl Session {
    /// Sends a report to a node, draws both with the response, and returns it.
    fn send(&mut self, node: usize, text: &str, report: &Request) -> HeartbeatReply {
        self.request(node, text);
        self.nodes.all[node].deliver(report);
        let reply = self.nodes.all[node].commit().remove(0);
        self.nodes.run_turn(node, &|_| {});
        self.response(node, &describe(&reply, &self.nodes.all[node]));
        reply
    }

    fn request(&mut self, node: usize, text: &str) {
        self.arrow("line", PLAYER_X, NODES_X[node], text);
    }

    fn response(&mut self, node: usize, text: &str) {
        self.arrow("found", NODES_X[node], PLAYER_X, text);
        self.y += STEP / 2;
    }

    fn no_response(&mut self, node: usize, text: &str) {
        self.arrow("fault", PLAYER_X, NODES_X[node], text);
        self.y += STEP / 2;
    }

    fn arrow(&mut self, class: &str, from: u32, to: u32, text: &str) {
        self.y += STEP;
        let (direction, end) = if from < to { (1, to - 2) } else { (-1, to + 2) };
        self.drawing.line(class, (from, self.y), (end, self.y));
        let head = if class == "found" { "mark" } else { "head" };
        self.drawing.arrow_head(head, (end, self.y), (direction, 0));
        let text_class = if class == "found" { "result" } else { "label" };
        self.drawing.text(text_class, Anchor::Start, PLAYER_X + 14, self.y - 5, text);
    }

    /// Writes what the viewer does beside the player's line.
    fn viewer(&mut self, text: &str) {
        self.drawing.text("small", Anchor::End, PLAYER_X - 14, self.y + STEP, text);
    }

    /// Lets time pass everywhere.
    fn wait(&mut self, s: u64) {
        for node in &mut self.nodes.all {
            node.wait(seconds(s));
        }
    }
}

/// The response in a few words.
fn describe(reply: &HeartbeatReply, node: &Node) -> String {
    let mut parts = Vec::new();
    if reply.is_superseded {
        let resume_point = reply.resume_point.as_ref().expect("the player may read it");
        let position = resume_point.position.as_ref().expect("another session has won");
        parts.push(format!("superseded, resume at {}", clock(position.sample.position_ms / 1_000)));
    } else {
        parts.push("stored".to_owned());
    }
    if node.resume().completed {
        parts.push("watched".to_owned());
    }
    if reply.renewed.is_some() {
        parts.push("a new token".to_owned());
    }
    parts.join(", ")
}

fn report(player: &Player, event: &str, elapsed_s: u64, position_s: u64) -> Request {
    let played_ms = seconds(elapsed_s);
    let duration_ms = seconds(FILM_S);
    let fields = format!(r#""event":"{event}","played_ms":{played_ms},"duration_ms":{duration_ms}"#);
    player.report(seconds(elapsed_s), seconds(position_s), &fields)
}

#[test]
fn diagram_of_a_session_is_up_to_date() {
    let cluster = Cluster::default();
    let mut nodes = Nodes::new([-STORY_MS.cast_signed(); 3]);
    nodes.heal();
    let mut run = Session { nodes, drawing: Drawing::new(WIDTH, HEIGHT), y: 40 };
    for (x, name) in [(PLAYER_X, "player"), (NODES_X[0], "Frankfurt"), (NODES_X[1], "Virginia")] {
        run.drawing.text("title", Anchor::Middle, x, 28, name);
        run.drawing.line("line", (x, 38), (x, HEIGHT - 16));
    }
    let television = cluster.open_session("television", LATE_MS - STORY_MS, &[]);
    let evening = television.report_playing(seconds(2_467), seconds(2_467));
    run.wait(3_600);
    run.nodes.all[FRANKFURT].deliver(&evening);
    run.nodes.run_turn(FRANKFURT, &|_| {});

    let opened_ms = LATE_MS - STORY_MS + seconds(3_600);
    let phone = cluster.open_session("phone", opened_ms, std::slice::from_ref(&evening));
    let resume_s =
        run.nodes.all[FRANKFURT].resume().position.expect("it was played").sample.position_ms / 1_000;
    run.viewer("opens the film on the phone");
    run.request(FRANKFURT, "POST /v1/sessions");
    run.response(FRANKFURT, &format!("token, resume at {}", clock(resume_s)));

    run.wait(60);
    run.viewer("watches");
    run.send(FRANKFURT, "POST /v1/heartbeats: playing", &report(&phone, "playing", 60, resume_s + 60));

    run.wait(60);
    let unsent = report(&phone, "playing", 120, resume_s + 120);
    run.no_response(FRANKFURT, "playing: no response for 4 s");
    run.send(VIRGINIA, "the same samples", &unsent);
    run.wait(10);
    run.viewer("pauses");
    run.send(VIRGINIA, "paused", &report(&phone, "paused", 130, resume_s + 130));

    // The television continues for 20 minutes.
    run.wait(1_800);
    let seen = [evening, unsent];
    let television = cluster.open_session("television 2", opened_ms + seconds(600), &seen);
    run.nodes.all[FRANKFURT].deliver(&television.report_playing(seconds(1_200), seconds(resume_s + 1_330)));
    run.nodes.run_turn(FRANKFURT, &|_| {});
    run.viewer("returns from the television");
    let reply = run.send(FRANKFURT, "the last sample again", &report(&phone, "paused", 130, resume_s + 130));

    let renewed = reply.renewed.expect("the token is old");
    let phone = Player::from_claims(renewed.clone(), renewed.anchor);
    run.wait(1_500);
    run.viewer("watches to the end");
    run.send(FRANKFURT, "ended", &report(&phone, "ended", 1_500, FILM_S));
    check_file("session.svg", &run.drawing.finish("What a player sends, and what nodes respond"));
}
