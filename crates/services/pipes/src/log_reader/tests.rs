//! Tests of layout detection.

use serde_json::json;

use super::*;

/// The time 2025-06-24T12:00:00Z.
const NOON: i64 = 1_750_766_400_000_000_000;

fn read_with(options: LogOptions, lines: &[&str]) -> Vec<Value> {
    let mut reader = LogReader::new(options);
    reader.preview(lines.iter().copied());
    lines.iter().map(|line| reader.read(line, NOON).0.into_json()).collect()
}

fn full() -> LogOptions {
    LogOptions { extraction: Extraction::Full, ..LogOptions::default() }
}

fn field(name: &str, lines: &[&str]) -> Vec<Value> {
    read_with(full(), lines).iter().map(|event| event[name].clone()).collect()
}

fn layouts() -> impl Iterator<Item = [&'static str; 3]> {
    let rows = include_str!("layouts.txt").lines().skip(1);
    rows.map(|row| Vec::from_iter(row.split(" ~ ")).try_into().expect(row))
}

#[test]
fn common_layouts_are_read_alone_in_a_file_and_in_wrappers() {
    let mut wrong = Vec::new();
    for [level, logger, line] in layouts() {
        let time = "2025-06-24T11:00:00.000Z";
        let docker =
            json!({ "log": format!("{line}\n"), "stream": "stderr", "time": time }).to_string();
        let cri = format!("{time} stdout F {line}");
        for lines in [&[line][..], &[line; 5], &[&docker], &[&cri]] {
            let event = &read_with(full(), lines)[0];
            let found = ["ts", "level", "logger", "msg"]
                .map(|name| event[name].as_str().unwrap_or_default());
            let basic = &read_with(LogOptions::default(), lines)[0];
            if found != [time, level, logger, "card declined"] || basic["level"] != level {
                wrong.push(format!("{}\n{event}", lines[0]));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_complete_timestamp_wins_over_the_fields_date_and_time() {
    for line in [
        r#"{"ts":"2025-06-24T11:00:00Z","msg":"booked","date":"2025-03-01","time":"19:30"}"#,
        r#"{"@t":"2025-06-24T11:00:00Z","msg":"booked","date":"2025-03-01","time":"19:30:00"}"#,
    ] {
        assert_eq!(field("ts", &[line]), ["2025-06-24T11:00:00.000Z"], "{line}");
    }

    let pair = r#"{"msg":"booked","date":"2025-03-01","time":"19:30:00"}"#;
    assert_eq!(field("ts", &[pair]), ["2025-03-01T19:30:00.000Z"]);
}

#[test]
fn the_fields_date_and_time_win_over_other_times_and_may_have_a_zone() {
    for line in [
        r#"{"started_at":"2025-03-01T19:30:00Z","date":"2025-06-24","time":"11:00:00"}"#,
        r#"{"Date":"2025-06-24","Time":"11:00:00","due_timestamp":1740000000}"#,
        r#"date=2025-06-24 time=13:00:00 tz="+0200" action=deny"#,
        "date=2025-06-24 time=13:00:00 timezone=CEST",
        "date=2025-06-24 time=11:00:00 timezone=local",
    ] {
        assert_eq!(field("ts", &[line]), ["2025-06-24T11:00:00.000Z"], "{line}");
    }
}

#[test]
fn the_names_of_the_time_and_the_level_match_in_any_spelling() {
    for line in [
        r#"{"logTime":1750762800,"logLevel":"error"}"#,
        r#"{"log_time":1750762800,"log_level":"debug","Severity":"ERROR"}"#,
        r#"{"startedAt":1740000000,"timeStamp":1750762800,"severity_text":"Error"}"#,
        r#"{"ts":1750762800,"level":50,"logLevel":"debug"}"#,
    ] {
        assert_eq!(field("ts", &[line]), ["2025-06-24T11:00:00.000Z"], "{line}");
        assert_eq!(field("level", &[line]), ["error"], "{line}");
    }
}

#[test]
fn a_log_with_only_errors_has_their_level() {
    for (line, level) in [
        ("11:00:00 [E] no stock", "error"),
        ("11:00:00 critical/Cart: no stock", "fatal"),
        ("11:00:00 E wing is open", "info"),
        ("11:00:00 debug/cart.go:7: paid", "info"),
    ] {
        assert_eq!(field("level", &[line; 3]), [level; 3], "{line}");
    }
}

#[test]
fn the_basic_layout_adds_no_field() {
    for [.., line] in layouts() {
        assert_eq!(
            read_with(LogOptions::default(), &[line]),
            [Event::of_line(line, NOON).into_json()]
        );
    }
}

#[test]
fn an_uncertain_level_is_never_debug() {
    for line in [
        "2025-06-24 11:00:00 Enabling DEBUG mode",
        "2025-06-24 11:00:00 Trace 7 was saved",
        "2025-06-24 11:00:00 [TRACE 4bf9] paid",
        "2025-06-24 11:00:00 [trace-exporter-1] paid",
        "2025-06-24 11:00:00 [TRACE] INFO paid",
        "2025-06-24 11:00:00 D drive is full",
        "2025-06-24 11:00:00 DEBUG=1 is set",
        "Jun 24 11:00:00 web kernel: Call Trace:",
        "2025-06-24 11:00:00 [debug] main INFO paid",
        "Stack trace:",
        "everything is fine",
        "  debug: true",
        r#"::1 - - [24/Jun/2025:11:00:00 +0000] "TRACE /debug/error HTTP/1.1" 200 5"#,
    ] {
        assert_eq!(field("level", &[line; 5]), ["info"; 5], "{line}");
        assert_eq!(Event::of_line(line, NOON).into_json()["level"], "info", "{line}");
    }
}

#[test]
fn the_other_lines_show_the_column_of_the_level() {
    let lines = [
        "11:00:00 pump d1 debug no error",
        "11:00:01 fan d2 info ERROR count 0",
        "11:00:02 pump d1 error x",
    ];
    assert_eq!(field("level", &lines), ["debug", "info", "error"]);
    assert_eq!(field("level", &["11:00:00 debug cache miss"; 3]), ["debug"; 3]);
    assert_eq!(field("level", &["11:00:00 shop debug: miss"; 3]), ["debug"; 3]);
    assert_eq!(
        field("level", &["11:00:00 D a", "11:00:00 E b", "11:00:00 I c"]),
        ["debug", "error", "info"]
    );
}

#[test]
fn a_stack_trace_keeps_the_time_and_level_of_its_event() {
    let lines = ["11:00:00 ERROR a", "java.io.EOF: b", "\tat c", "11:00:01 DEBUG d", "other"];
    assert_eq!(field("level", &lines), ["error", "error", "error", "debug", "info"]);
    assert_eq!(field("ts", &lines)[2], "2025-06-24T11:00:00.000Z");
    assert_eq!(field("msg", &lines)[2], "\tat c");
}

#[test]
fn incomplete_times_follow_the_stated_rules() {
    for (lines, expected) in [
        (&["Dec 31 23:00:00 a"][..], "2024-12-31T21:00"),
        (&["Feb 29 23:00:00 a"], "2024-02-29T21:00"),
        (&["Mon Jun 24 11:00:00 2019(42) a"], "2019-06-24T09:00"),
        (&["23:00:00 a"], "2025-06-23T21:00"),
        (&["2025-06-24 11:00:00Z a"], "2025-06-24T11:00"),
        (&["03/04/2025 11:00:00 a"], "2025-03-04T09:00"),
        (&["03/04/2025 11:00:00 a", "13/04/2025 11:00:00 a"], "2025-04-03T09:00"),
        (&["03.04.2025 11:00:00 a"], "2025-04-03T09:00"),
        (&["24/06/25 11:00:00 a"], "2025-06-24T09:00"),
        (&["type=LOGIN msg=audit(1750762800.000:7): pid=1"], "2025-06-24T11:00"),
        (&["L 2025:06:24-11:00:00: a"], "2025-06-24T09:00"),
        (&["[01-May-2025 10:00:00 Asia/Tokyo] a"], "2025-05-01T01:00"),
        (&["2025-06-24 11:00:00 ACST a"], "2025-06-24T01:30"),
        (&["2025-06-24 11:00:00 IST a"], "2025-06-24T09:00"),
        (&["01-Mai-2025 10:00:00 a"], "2025-05-01T08:00"),
        (&["déc. 24, 2024 10:00:00 AM a"], "2024-12-24T08:00"),
        (&["01-Foo-2025 10:00:00 a"], "2025-06-24T12:00"),
        (&[r#"web-1  | {"ts":1750762800,"msg":"a"}"#], "2025-06-24T11:00"),
        (&["next backup at 2025-07-01 03:00:00"], "2025-06-24T12:00"),
        (&["00:11:22:33:44:55 joined"], "2025-06-24T12:00"),
    ] {
        let options = LogOptions { zone: LogZone::parse("+02:00").expect("a zone"), ..full() };
        assert_eq!(read_with(options, lines)[0]["ts"], format!("{expected}:00.000Z"), "{lines:?}");
    }
}

#[test]
fn an_abbreviation_with_several_meanings_needs_its_zone() {
    let read = |zone: &str, line: &str| {
        let options = LogOptions { zone: LogZone::parse(zone).expect("a zone"), ..full() };
        read_with(options, &[line]).remove(0)
    };
    for (zone, time, expected) in [
        ("America/Chicago", "2025-01-24 11:00:00 CST", "2025-01-24T17:00"),
        ("Asia/Shanghai", "2025-01-24 11:00:00 CST", "2025-01-24T03:00"),
        ("Asia/Riyadh", "2025-01-24 11:00:00 AST", "2025-01-24T08:00"),
        ("Europe/London", "2025-06-24 11:00:00 BST", "2025-06-24T10:00"),
        ("Asia/Kolkata", "Tue Jun 24 11:00:00 2025 IST", "2025-06-24T05:30"),
    ] {
        let line = format!("{time} paid");
        assert_eq!(read(zone, &line)["ts"], format!("{expected}:00.000Z"));

        let (now, attrs) = ("2025-06-24T12:00:00.000Z", json!({ "time": time }));
        let unknown = json!({ "ts": now, "level": "info", "msg": "paid", "attrs": attrs });
        assert_eq!(read("Europe/Berlin", &line), unknown);
        assert_eq!(read("UTC", &json!({ "time": time, "msg": "paid" }).to_string()), unknown);
    }

    let event = read("UTC", "date=2025-06-24 time=11:00:00 tz=CST");
    assert_eq!(event["ts"], "2025-06-24T12:00:00.000Z");
}

#[test]
fn the_repeated_hour_follows_the_order_of_the_lines() {
    let zone = LogZone::parse("Europe/Berlin").expect("an installed zone");
    let clocks =
        ["02:10:00", "02:59:59", "02:59:58", "02:00:01", "02:59:59", "02:00:02", "02:30:00"];
    let hours = ["00", "00", "00", "01", "00", "01", "01"];
    for form in [
        "2024-10-27 CLOCK INFO a",
        "Oct 27 CLOCK web cron[1]: a",
        r#"{"time":"2024-10-27 CLOCK"}"#,
        "[27-Oct-2024 CLOCK Europe/Berlin] a",
    ] {
        let mut last_time_ns = None;
        for (clock, hour) in clocks.into_iter().zip(hours) {
            let mut reader = LogReader::new(LogOptions { zone: zone.clone(), ..full() });
            reader.resume_after(last_time_ns);
            let event = reader.read(&form.replace("CLOCK", clock), NOON).0.into_json();
            assert_eq!(event["ts"], format!("2024-10-27T{hour}{}.000Z", &clock[2..]), "{form}");
            last_time_ns = reader.last_time_ns();
        }
    }
}

#[test]
fn a_files_modification_time_completes_its_times() {
    let zone = LogZone::parse("Europe/Berlin").expect("an installed zone");
    for (line, modified, expected) in [
        ("2024-10-27 02:30:00 a", "2024-10-27T01:30:01Z", "2024-10-27T01:30"),
        ("2024-10-27 02:30:00 a", "2024-10-27T00:30:01Z", "2024-10-27T00:30"),
        ("Mar  1 12:00:00 a", "2021-03-07T00:00:00Z", "2021-03-01T11:00"),
        ("no time", "2025-01-07T13:00:00Z", "2025-01-07T13:00"),
        ("12:00:00 a", "2025-01-07T13:00:00Z", "2025-01-07T11:00"),
    ] {
        let mut reader = LogReader::new(LogOptions { zone: zone.clone(), ..full() });
        reader.set_modified(crate::timestamps::of_text(modified).expect("a time"));
        assert_eq!(reader.read(line, NOON).0.into_json()["ts"], format!("{expected}:00.000Z"));
    }
}

#[test]
fn levels_are_read_in_each_loggers_own_form() {
    for (line, level) in [
        (r#"{"t":{"$date":"2025-06-24T11:00:00.000+00:00"},"s":"E","msg":"a"}"#, "error"),
        (r#"{"t":{"$date":"2025-06-24T11:00:00.000+00:00"},"s":"D2","msg":"a"}"#, "debug"),
        (r#"{"level":"\u001b[31merror\u001b[39m","message":"a"}"#, "error"),
        ("Jun 24 11:00:00 web shop[3]: #033[31mERROR#033[0m a", "error"),
        (r#"{"level":40,"name":"shop","message":"a"}"#, "error"),
        (r#"{"level":20,"msg":"a","lineno":3}"#, "info"),
        (r#"{"level":30,"levelname":"WARNING","pid":1}"#, "warn"),
        (r#"{"level":30,"time":1750762800000,"name":"shop","msg":"pino"}"#, "info"),
        (r#"{"level":100,"message":"a"}"#, "debug"),
        (r#"{"level":250,"message":"a"}"#, "info"),
        (r#"{"level":400,"message":"a"}"#, "error"),
        (r#"{"level":550,"message":"a"}"#, "fatal"),
        (r#"{"level":900,"message":"a"}"#, "warn"),
        (r#"{"level":20000,"message":"a"}"#, "info"),
        ("2025-06-24 11:00:00 UTC [7] FEHLER:  a", "error"),
        ("build finished with 0 errors", "info"),
        ("5 passed, 0 failed", "info"),
        ("ok=5 changed 2, failed=0 skipped 1", "info"),
        ("0 errors, 2 failed", "error"),
        ("worker 0 failed", "error"),
    ] {
        assert_eq!(field("level", &[line]), [level], "{line}");
    }
}

#[test]
fn an_access_line_has_typed_fields() {
    let line = r#"shop:443 ::1 - anna [24/Jun/2025:13:00:00 +0200] "GET /a?b=1 HTTP/1.1" 503 12 "-" "x \"y\"" 0.3"#;
    let expected = json!({
        "ts": "2025-06-24T11:00:00.000Z", "level": "error", "msg": "GET /a",
        "attrs": {
            "host": "shop:443", "client": "::1", "user": "anna", "method": "GET", "url": "/a?b=1",
            "protocol": "HTTP/1.1", "status": 503, "bytes": 12, "user_agent": r#"x \"y\""#, "extra": "0.3"
        }
    });
    assert_eq!(read_with(full(), &[line]), [expected]);
}

#[test]
fn no_inserted_word_is_lost() {
    for [.., line] in layouts().filter(|[.., line]| !line.starts_with('{')) {
        for at in 0..=line.len() {
            for word in ["żółć", " żółć "] {
                let line = [&line[..at], word, &line[at..]].concat();
                let event = read_with(full(), &[&line])[0].to_string();
                assert!(event.contains("żółć"), "{line}\n{event}");
            }
        }
    }
}

#[test]
fn a_word_of_the_message_makes_only_the_output_of_a_crash_critical() {
    let login = "Jun 24 11:00:00 web sshd[3]: Failed password for root";
    let lines = [login, "Jun 24 11:00:00 web sshd[3]: error: no key", "Exception in thread main"];
    assert_eq!(lines.map(|line| field("level", &[line]).remove(0)), ["warn", "error", "error"]);
    assert_eq!(read_with(LogOptions::default(), &[login])[0]["level"], "error");
}

#[test]
fn a_word_inside_a_path_or_a_name_is_no_level() {
    for (line, level) in [
        ("Setting up libgpg-error-dev (1.46-1) ...", "info"),
        ("Preparing to unpack .../12-libgpg-error_1.46-1_amd64.deb ...", "info"),
        ("reopened '/var/log/nginx/error.log'", "info"),
        ("wrote ./logs/warning.txt", "info"),
        ("reading /var/log/nginx/error.log failed", "error"),
        ("Starting /usr/sbin/sshd...failed", "error"),
        ("state is upload-failed-again", "error"),
        ("state is disk-error", "error"),
        ("caught java.lang.Exception in main", "error"),
    ] {
        assert_eq!(field("level", &[line])[0], level, "{line}");
        assert_eq!(read_with(LogOptions::default(), &[line])[0]["level"], level, "{line}");
    }
}

#[test]
fn an_event_has_the_same_text_with_and_without_its_tree() {
    let requests = [
        r#"::1 - - [24/Jun/2025:13:00:00 +0200] "GET / HTTP/1.1" 200 -"#,
        r#"a:443 ::1 - żó [24/Jun/2025:13:00:00 +0200] "GET /a?b=1 HTTP/1.1" 503 12 "-" "x \"y\"" 0.3"#,
        r#"::1, ::2 - - [24/Jun/2005:13:00:00 +0200] "" 400 0"#,
        "\tinherits the level",
        r#"{"level":"AUDIT","a\"b":[1.50]}"#,
    ];
    let now_ms = NOON / 1_000_000;
    let mut with_tree = LogReader::new(full());
    let mut without = with_tree.clone();
    let mut direct_requests = 0;

    for line in requests.into_iter().chain(layouts().map(|[.., line]| line)) {
        let mut event = with_tree.read(line, NOON).0;
        event.attrs.insert("file".to_owned(), "a\\b".into());
        let request = without.read_request(line, "a\\b", NOON).inspect(|_| direct_requests += 1);
        let item =
            request.unwrap_or_else(|| without.read(line, NOON).0.into_text_item("a\\b", now_ms));

        let [found, expected] =
            [item, event.into_item(now_ms)].map(|it| (it.bytes(), it.timestamp_ms, it.level));
        assert_eq!(found, expected, "{line}");
    }
    assert_eq!(direct_requests, 2);
}

#[test]
fn an_attribute_does_not_replace_a_key_of_the_logger() {
    for (line, message) in [
        (r#"{"time":TIME,"level":"ERROR","msg":"low","time":1500000000,"msg":"x"}"#, "msg_2"),
        (r#"{"level":50,"time":TIME,"time":1500000000,"msg":"x","msg":"low"}"#, "msg_2"),
        (
            r#"{"level":"error","time":1500000000,"message":"x","time":TIME,"message":"low"}"#,
            "message_2",
        ),
    ] {
        let line = line.replace("TIME", r#""2025-06-24T11:00:00Z""#);
        let expected = json!({
            "ts": "2025-06-24T11:00:00.000Z", "level": "error", "msg": "low",
            "attrs": { "time_2": 1_500_000_000, message: "x" }
        });
        assert_eq!(read_with(full(), &[&line]), [expected]);
    }
}

#[test]
fn json_with_pythons_constants_keeps_its_fields() {
    let line = r#"{"msg": "NaN \" NaN", "ratio": NaN, "range": [-Infinity, -1, Infinity]}"#;
    assert_eq!(field("msg", &[line]), ["NaN \" NaN"]);
    let expected = json!({ "ratio": "NaN", "range": ["-Infinity", -1, "Infinity"] });
    assert_eq!(field("attrs", &[line]), [expected]);
}

#[test]
fn the_prefix_of_a_container_gives_fields() {
    let [time, text] = ["2025-06-24T11:00:00.000000000Z", r#"{"level":"warn","msg":"slow"}"#];
    for (line, attrs) in [
        (format!("web-1  | {time} WARN slow"), json!({ "container": "web-1" })),
        (
            format!("[pod/shop-7/main] {time} {text}"),
            json!({ "pod": "shop-7", "container": "main" }),
        ),
        (format!("{time} {text}"), Value::Null),
    ] {
        let found = ["ts", "level", "msg", "attrs"].map(|name| field(name, &[&line]).remove(0));
        assert_eq!(json!(found), json!(["2025-06-24T11:00:00.000Z", "warn", "slow", attrs]));
    }
}

#[test]
fn invalid_json_keeps_its_text_time_and_level() {
    for line in [
        r#"{"time": "2025-06-24T11:00:00Z", "ratio": nan, "levelname": "ERROR"}"#,
        r#"{"a":[{"b":"\",}","level":"debug"}],"ts":1750762800,"level":50,"msg":"cut o"#,
        r#"{"ts":1750762800,"level":"error"}{"a":1,"level":"debug"}"#,
    ] {
        let expected = json!({ "ts": "2025-06-24T11:00:00.000Z", "level": "error", "msg": line });
        assert_eq!(read_with(full(), &["10:00:00 FATAL a", line])[1], expected);
        assert_eq!(read_with(LogOptions::default(), &[line])[0]["level"], "error");
        assert_eq!(LogReader::new(full()).read(line, NOON).1.syntax, LineSyntax::Unparsed);
    }
}

#[test]
fn in_a_log_without_levels_only_a_label_is_a_level() {
    let other = "Jun 24 11:00:00 web shop[3]: paid";
    for (message, level, basic) in [
        ("error: no key", "error", "error"),
        ("cart: error: no key", "error", "error"),
        ("ALERT no key", "fatal", "fatal"),
        ("db-1 [error] no key", "error", "error"),
        ("PHP Fatal error: no key", "fatal", "fatal"),
        ("db-1 I/O error: retrying", "warn", "error"),
        ("db-1:5432 error : retrying", "warn", "error"),
        ("db-1 trace: 4bf9", "info", "info"),
    ] {
        let line = format!("Jun 24 11:00:00 web shop[3]: {message}");
        let lines = [line.as_str(), other, other, other, other];
        assert_eq!(field("level", &lines)[0], level, "{line}");
        assert_eq!(read_with(LogOptions::default(), &lines)[0]["level"], basic, "{line}");
    }

    let levelled = ["11:00:00 a1 b1 error: x", "11:00:00 a1 info: x", "11:00:00 info: x"];
    assert_eq!(field("level", &levelled), ["error", "info", "info"]);
}

#[test]
fn the_first_word_of_a_sentence_is_no_level() {
    let other = "11:00:00 paid";
    for text in ["Alert sent to Bob", "Critical section entered", "Error rate is 0%"] {
        let line = format!("11:00:00 {text}");
        let lower = line.to_lowercase();
        for lines in [&[line.as_str()][..], &[line.as_str(); 3], &[lower.as_str(), other, other]] {
            assert_eq!(field("level", lines)[0], "warn", "{lines:?}");
        }
        assert_eq!(field("msg", &[line.as_str(); 3]), [text; 3]);
    }

    assert_eq!(field("level", &["Alert sent to Bob"]), ["warn"]);
    assert_eq!(field("level", &["11:00:00 Fatal error: no fuel"]), ["fatal"]);
    assert_eq!(field("level", &["Critical error in pump"]), ["fatal"]);
    let column = ["11:00:00 Critical no fuel", "11:00:00 Info paid", "11:00:00 Error no stock"];
    assert_eq!(field("level", &column), ["fatal", "info", "error"]);
}

#[test]
fn the_first_word_after_a_debug_header_is_no_level() {
    for header in ["- shop - DEBUG -", "| DEBUG |", "DEBUG shop:"] {
        let line = format!("11:00:00 {header} ERROR count is 0");
        assert_eq!(field("level", &[&line]), ["debug"], "{line}");
        assert_eq!(field("msg", &[&line]), ["ERROR count is 0"], "{line}");
    }
}

#[test]
fn a_level_may_follow_the_message() {
    let long = "word ".repeat(200) + "end";
    let messages = ["Alert sent to Bob", "ERROR count is 0", "-5 degrees", long.as_str()];
    for form in [" [LEVEL]", " - LEVEL", " | LEVEL", " LEVEL"] {
        let levels = ["INFO", "DEBUG", "WARNING", "ERROR"].map(|it| form.replace("LEVEL", it));
        let lines = [0, 1, 2, 3].map(|at| format!("11:00:00 {}{}", messages[at], levels[at]));
        let lines = lines.each_ref().map(String::as_str);
        assert_eq!(field("level", &lines), ["info", "debug", "warn", "error"], "{form}");
        assert_eq!(field("msg", &lines), messages, "{form}");
    }

    assert_eq!(field("msg", &["11:00:00 no stock [ERROR]"]), ["no stock [ERROR]"]);
    assert_eq!(field("level", &["11:00:00 INFO check [ERROR]"; 3]), ["info"; 3]);
}

#[test]
fn no_break_spaces_separate_columns() {
    for [.., line] in layouts().filter(|[.., line]| !line.contains(['{', '\t'])) {
        assert_eq!(read_with(full(), &[&line.replace(' ', "\u{a0}")]), read_with(full(), &[line]));
    }

    let mixed = ["2025-06-24 11:00:00\u{a0}DEBUG\u{202f}paid 5\u{a0}€"];
    assert_eq!(field("level", &mixed), ["debug"]);
    assert_eq!(field("msg", &mixed), ["paid 5\u{a0}€"]);
}
