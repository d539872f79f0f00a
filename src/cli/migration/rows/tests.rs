use std::io::Cursor;

use clap::Parser;
use proptest::prelude::*;
use serde_json::json;

use super::*;

const TIME_MS: u64 = 1_400_000_000_000;

#[test]
fn nulls_of_any_store_are_no_values() {
    let expected = json!({"profile": "cy", "content": "one", "position_ms": 900_000, "time_ms": TIME_MS});
    for null in NULLS.into_iter().chain(["", " "]) {
        let text = format!(
            "profile,content,position_s,time,series,next,duration_s,watched,device,state\n\
             cy,one,900,1400000000,{null},{null},{null},{null},{null},{null}"
        );
        assert_eq!(read(&text, ""), Ok(expected.clone()), "{null}");
        let text = format!("profile,content,position_s,time\n{null},one,900,1400000000");
        assert!(read(&text, "").expect_err("no profile").contains("`--null`"), "{null}");
    }
    let text = "profile,content,position_s,time,series\ncy,None,900,1400000000,-";
    let row = read(text, "--null -").unwrap();
    assert_eq!((&row["content"], &row["series"]), (&json!("None"), &Value::Null));
}

#[test]
fn zero_as_null_removes_links_but_no_position_or_flag() {
    let expected =
        json!({"profile": "0", "content": "one", "position_ms": 0, "time_ms": TIME_MS, "row": false});
    let table = "profile,content,position_s,time,row,series,next\n0,one,0,1400000000,0,0,0";
    let line =
        r#"{"profile":0,"content":"one","position_s":0,"time":1400000000,"row":0,"series":0,"next":0}"#;
    for text in [table, line] {
        assert_eq!(read(text, "--null 0"), Ok(expected.clone()), "{text}");
    }
}

#[test]
fn columns_can_have_other_names_and_be_nested() {
    let expected = json!({"profile": "7", "content": "film", "position_ms": 61_000, "time_ms": TIME_MS});
    for (text, flags) in [
        ("User_ID;content;position_s;time\n7;film;61;1400000000", "--column profile=user_id"),
        ("profile,content,time,at\n7,film,61,1400000000", "--column position_s=time --column time=at"),
        ("profile,content,position_ticks,time,state\n7,film,610000000,1400000000,done", "--column state="),
        ("profile,position_s,time\nada,61,1400000000", "--profile 7 --content film --unit ms"),
        (
            r#"{"Item":{"profile":{"S":"7"},"content":{"S":"film"},"position_s":{"N":"61"},"time":{"N":"1400000000"},"series":{"NULL":true}}}"#,
            "",
        ),
        (
            r#"{"user":{"Id":7},"content":"film","position_s":61,"time":{"$date":{"$numberLong":"1400000000000"}}}"#,
            "--column profile=user.id",
        ),
    ] {
        assert_eq!(read(text, flags), Ok(expected.clone()), "{text}");
    }
}

#[test]
fn error_names_the_value_and_the_remedy() {
    for (field, value, expected) in [
        ("profile", json!(null), "`profile` is missing or null: see `--column profile=COLUMN`"),
        ("profile", json!(1.2e21), "expected a string or an integer"),
        ("time", json!(""), "`time` is missing"),
        (
            "time",
            json!("2014-05-13 16:53:20"),
            "`time` is \"2014-05-13 16:53:20\": no time zone: add `--zone",
        ),
        ("time", json!("9999-01-01T00:00:00Z"), "in the future"),
        ("position", json!("5 min"), "`position` is \"5 min\": expected a number or h:mm:ss"),
        ("position", json!(2_649), "`position` is 2649: seconds or milliseconds? Add `--unit s`"),
        ("duration", json!(7_200), "`duration` is 7200: seconds or milliseconds?"),
        ("duration_s", json!(7_200_000), "`duration_s` is 7200000: that is 83 days"),
        ("position_ms", json!(24_670_000_000_u64), "is 24670000000: that is 285 days. Set the unit"),
        ("position_ms", json!(6_000), "conflicts with another column"),
        ("watched", json!("perhaps"), "`watched` is \"perhaps\": expected true or false"),
        ("series", json!("s".repeat(129)), "`series` is \"sss"),
        ("position", json!(null), "`position_ms`: is missing: required unless `watched`"),
        ("content", json!("a\nb"), "`content`: a content id must be 1 to 256 bytes"),
    ] {
        let mut row =
            json!({"profile": "ada", "content": "film", "time": 1_400_000_000, "position": "0:00:05"});
        row[field] = value;
        let error = read(&row.to_string(), "").expect_err("it is invalid");
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn header_must_have_the_required_and_the_named_columns() {
    let text = "user_id,content,position_s,time\n7,film,61,1400000000";
    assert!(read(text, "").expect_err("no profile").contains("`--column profile=COLUMN`"));
    let error = read(text, "--column profile=user_id --column series=show").expect_err("no such column");
    assert!(error.starts_with("no column `show`"), "{error}");
}

proptest! {
    #[test]
    fn rows_with_any_values_are_read_or_rejected(
        time in "([0-9]{4}-[0-9]{2}-[0-9]{2}[ T])?[0-9:.TZé+-]{0,12}|1[0-9]{9,20}",
        position in "[0-9:.é-]{0,12}|1[0-9]{0,310}",
        number in any::<f64>(),
    ) {
        for position in [json!(position), json!(number)] {
            let row = json!({"profile": "ada", "content": "film", "time": time, "position": position});
            for flags in ["", "--unit ms --zone +02:00", "--unit s --any-length"] {
                if let Ok(row) = read(&row.to_string(), flags) {
                    prop_assert!(row["time_ms"].is_u64() && row["position_ms"].is_u64());
                }
            }
        }
    }
}

/// Returns what the node gets for the first row of a text.
fn read(text: &str, flags: &str) -> Result<Value, String> {
    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        options: RowOptions,
    }
    let command = Command::parse_from(["import"].into_iter().chain(flags.split_whitespace()));
    let input = Box::new(Cursor::new(text.to_owned()));
    let mut rows = Rows::new(input, &command.options).map_err(|error| error.to_string())?;
    let row = rows.next().unwrap().unwrap();
    Ok(serde_json::from_str(&row.parsed?.json).unwrap())
}
