//! The fields of heartbeats, and the defaults for those that are missing.

use playmark_core::{
    crdt::{ContentId, ProfileId},
    playback::{
        Device, Event, Heartbeat, InvalidRequest, Series, SessionId, TOKEN_CHARS_MAX, fill_defaults,
        json::Ignored,
    },
};

fn parse(json: &str) -> Result<Heartbeat, InvalidRequest> {
    Heartbeat::from_json(json.as_bytes())
}

#[test]
fn all_heartbeat_fields_are_parsed() {
    let json = r#"{"token":"pm1.x","profile":"ann","content":"film","session":"s1","device":"TV",
        "seq":7,"elapsed_ms":70000,"sent_elapsed_ms":70100,"position_ms":1200000,
        "duration_ms":7200000,"credits_ms":7000000,"event":"seeked","rate":-1.25,"played_ms":60000,
        "deliberate":true,"series":"metropolis trilogy","live":true,"row":false,"state":"subtitles=de","next":"film 2",
        "colour":"blue"}"#;
    let expected = Heartbeat {
        token: Some("pm1.x".into()),
        profile: ProfileId::parse("ann").ok(),
        content: ContentId::parse("film").ok(),
        session: SessionId::parse("s1").ok(),
        device: Device::parse("TV").ok(),
        seq: Some(7),
        order: Some(7),
        elapsed_ms: Some(70_000),
        sent_elapsed_ms: Some(70_100),
        position_ms: 1_200_000,
        duration_ms: Some(7_200_000),
        credits_ms: Some(7_000_000),
        event: Event::Seeked,
        rate_thousandths: -1_250,
        played_ms: Some(60_000),
        deliberate: Some(true),
        series: Series::parse("metropolis trilogy").ok(),
        live: Some(true),
        row: Some(false),
        state: Some("subtitles=de".into()),
        next: ContentId::parse("film 2").ok(),
        ignored: vec![Ignored { name: "colour".into(), reason: "unknown name".into() }],
    };
    assert_eq!(parse(json), Ok(expected));
}

#[test]
fn position_is_enough_and_null_is_absent() {
    let heartbeat = parse(r#"{"position_ms":1200,"seq":null}"#).unwrap();
    let Heartbeat { position_ms, seq, event, ignored, .. } = heartbeat;
    assert_eq!((position_ms, seq, event, ignored), (1_200, None, Event::Playing, Vec::new()));
}

#[test]
fn position_is_any_finite_number() {
    for (json, expected) in [
        ("61000.00000000001", 61_000),
        ("-0.5", 0),
        ("-7", 0),
        (r#""61000""#, 61_000),
        ("1797895875000", 1_797_895_875_000),
    ] {
        assert_eq!(position(json), Ok(expected), "{json}");
    }
    for json in ["true", r#""soon""#, "7258118400001", "[]"] {
        assert_eq!(position(json).expect_err(json).field(), Some("position_ms"));
    }
    assert_eq!(parse(r#"{"event":"playing"}"#).expect_err("no position").field(), Some("position_ms"));
}

#[test]
fn length_that_players_report_for_an_unknown_one_is_absent() {
    for json in ["-1", "0", "4294967296000", "94999", "1e300"] {
        assert_eq!(duration(json), None, "{json}");
    }
    assert_eq!((duration("95000"), duration("120000.4")), (Some(95_000), Some(120_000)));
}

#[test]
fn field_without_a_meaning_is_ignored_and_named() {
    for (json_field, name) in [
        (r#""seq":4294967296"#, "seq"),
        (r#""seq":-1"#, "seq"),
        (r#""elapsed_ms":-5"#, "elapsed_ms"),
        (r#""sent_elapsed_ms":1e300"#, "sent_elapsed_ms"),
        (r#""duration_ms":"long""#, "duration_ms"),
        (r#""credits_ms":[]"#, "credits_ms"),
        (r#""played_ms":true"#, "played_ms"),
        (r#""rate":1001"#, "rate"),
        (r#""deliberate":1"#, "deliberate"),
        (r#""event":"dancing""#, "event"),
        (r#""session":"""#, "session"),
        (r#""live":"yes""#, "live"),
        (r#""row":0"#, "row"),
        (r#""next":"""#, "next"),
        (&format!(r#""state":"{}""#, "x".repeat(1_025)), "state"),
        (&format!(r#""series":"{}""#, "x".repeat(129)), "series"),
        (&format!(r#""device":"{}""#, "x".repeat(65)), "device"),
    ] {
        let json = format!(r#"{{"position_ms":1,{json_field}}}"#);
        let heartbeat = parse(&json).expect(&json);
        let names: Vec<_> = heartbeat.ignored.iter().map(|field| field.name.as_str()).collect();
        assert_eq!(names, [name], "{json}");
        let expected = parse(r#"{"position_ms":1}"#).unwrap();
        assert_eq!(Heartbeat { ignored: Vec::new(), ..heartbeat }, expected, "{json}");
    }
}

#[test]
fn invalid_title_or_token_is_named_in_the_error() {
    let long = format!(r#""token":"{}""#, "x".repeat(TOKEN_CHARS_MAX + 1));
    for (json_field, name) in
        [(r#""profile":"""#, "profile"), (r#""content":[7]"#, "content"), (&long, "token")]
    {
        let json = format!(r#"{{"position_ms":1,{json_field}}}"#);
        assert_eq!(parse(&json).expect_err(&json).field(), Some(name), "{json}");
    }
    // The last field must not win over the one that a gateway has checked.
    for twice in [
        r#"{"position_ms":1,"profile":"a","profile":"b"}"#,
        r#"{"position_ms":1,"seq":[],"profile":"a","profile":"b"}"#,
    ] {
        assert!(parse(twice).expect_err(twice).to_string().contains("duplicate"), "{twice}");
    }
    assert_eq!(parse("7").expect_err("a number").field(), None);
    assert_eq!(parse("{").expect_err("not JSON").field(), None);
}

#[test]
fn ids_may_be_numbers_and_have_one_unicode_spelling() {
    assert_eq!(title_of("42"), "7/42");
    assert_eq!(title_of("\"Ame\u{301}lie\""), title_of("\"Am\u{e9}lie\""));
}

#[test]
fn list_of_field_values_is_rejected() {
    let list = r#"[null,"ann","film",null,null,1,null,null,5000,null,null,"playing",null,null,null]"#;
    assert_eq!(parse(list).expect_err("a list").field(), None);
}

#[test]
fn heartbeat_without_token_must_name_its_title() {
    let heartbeat = parse(r#"{"position_ms":1,"event":"playing","profile":"ann"}"#).unwrap();
    assert_eq!(heartbeat.title_and_session().expect_err("no content").field(), Some("content"));
    let json = r#"{"position_ms":1,"event":"playing","profile":"ann","content":"film","device":"TV"}"#;
    let (title, session) = parse(json).unwrap().title_and_session().unwrap();
    assert_eq!((title.to_string().as_str(), session), ("ann/film", SessionId::from_device(Some("TV"))));
}

#[test]
fn missing_fields_are_derived_from_the_group() {
    let mut items = [
        r#""token":"a","seq":1,"elapsed_ms":1000"#,
        r#""token":"b","seq":1,"elapsed_ms":50,"sent_elapsed_ms":60"#,
        r#""token":"a","seq":2,"elapsed_ms":5000,"played_ms":7"#,
        r#""token":"a","seq":3,"elapsed_ms":9000"#,
        r#""session":"s","elapsed_ms":1000"#,
        r#""session":"s","elapsed_ms":9000"#,
    ]
    .map(|fields| parse(&format!(r#"{{"position_ms":1,{fields}}}"#)).unwrap());
    fill_defaults(&mut items);
    let actual: Vec<_> = items.iter().map(|item| (item.seq, item.sent_elapsed_ms, item.played_ms)).collect();
    let expected = [
        (Some(1), Some(9_000), None),
        (Some(1), Some(60), None),
        (Some(2), Some(9_000), Some(7)),
        (Some(3), Some(9_000), None),
        (Some(4), Some(9_000), None),
        (Some(5), Some(9_000), None),
    ];
    assert_eq!(actual, expected);
}

#[test]
fn misspelt_name_gets_the_closest_suggestion() {
    for known in [["position", "positions"], ["positions", "position"]] {
        assert!(Ignored::unknown("positon", &known).reason.ends_with("`position`?"));
    }
}

fn position(json: &str) -> Result<u64, InvalidRequest> {
    parse(&format!(r#"{{"position_ms":{json}}}"#)).map(|item| item.position_ms)
}

fn duration(json: &str) -> Option<u64> {
    let heartbeat = parse(&format!(r#"{{"position_ms":100000,"duration_ms":{json}}}"#)).expect(json);
    let is_too_short = json.parse().is_ok_and(|length_ms: u64| (1..95_000).contains(&length_ms));
    assert_eq!(heartbeat.ignored.len(), usize::from(is_too_short), "{json}");
    heartbeat.duration_ms
}

fn title_of(content: &str) -> String {
    let json = format!(r#"{{"position_ms":1,"profile":7,"content":{content}}}"#);
    parse(&json).expect(&json).title_and_session().unwrap().0.to_string()
}
