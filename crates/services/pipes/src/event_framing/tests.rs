//! Tests of event framing. `traces.txt` has logs after `=== NAME`, with each event after `§ LEVEL`.
//! Those of Java, Python, Go, Node.js and Rust are the runtimes' output, with fewer frames.

use serde_json::{Value, json};

use super::*;
use crate::LineReader;

const TIME: &str = "2026-12-24T12:00:00.100Z";
const BYTES_MAX: usize = 100_000;

type Wrap = fn(&str, &[u8], bool) -> Vec<u8>;

fn cri(stream: &str, content: &[u8], is_last: bool) -> Vec<u8> {
    let tag = if is_last { 'F' } else { 'P' };
    [format!("{TIME} {stream} {tag} ").as_bytes(), content, b"\n"].concat()
}

fn docker(stream: &str, content: &[u8], is_last: bool) -> Vec<u8> {
    let escaped = content.iter().chain(is_last.then_some(&b'\n')).flat_map(|byte| match byte {
        b'"' | b'\\' | ..b' ' => format!("\\u{byte:04x}").into_bytes(),
        _ => vec![*byte],
    });
    let end = format!("\",\"stream\":\"{stream}\",\"time\":\"{TIME}\"}}\n");
    b"{\"log\":\"".iter().copied().chain(escaped).chain(end.bytes()).collect()
}

fn framer(position: EventPosition) -> EventFramer {
    EventFramer::new(position, UTF_8, EventStart::Auto, BYTES_MAX)
}

fn rest_of(mut framer: EventFramer, log: &[u8]) -> Vec<TextSegment> {
    framer.push(&log[usize::try_from(framer.read_position()).expect("small")..], Duration::ZERO);
    framer.close();
    let events = std::iter::from_fn(|| framer.next_event()).collect();
    assert!(framer.is_empty());
    events
}

/// The events of `log`, which must be the same if the reader restarts after each one.
fn events(log: &[u8]) -> Vec<String> {
    let whole = rest_of(framer(EventPosition::default()), log);
    let mut position = EventPosition::default();
    for expected in whole.iter().map(Some).chain([None]) {
        let mut framer = framer(position);
        framer.push(&log[usize::try_from(position.end).expect("small")..], Duration::ZERO);
        framer.close();
        assert_eq!(framer.next_event().as_ref(), expected);
        position = framer.position();
    }
    whole.into_iter().map(|event| event.text).collect()
}

fn read(events: &[String], extraction: Extraction) -> Vec<Value> {
    let mut reader = LogReader::new(LogOptions { extraction, ..LogOptions::default() });
    reader.preview(events.iter().map(String::as_str));
    events.iter().map(|event| reader.read(event, 0).0.into_json()).collect()
}

fn texts(events: &[Value], name: &str) -> Vec<String> {
    events.iter().map(|event| event[name].as_str().unwrap_or_default().to_owned()).collect()
}

/// Each case of `traces.txt`, with the level and the lines of each event.
fn cases() -> impl Iterator<Item = (&'static str, Vec<&'static str>, Vec<&'static str>)> {
    include_str!("traces.txt").split("=== ").skip(1).map(|case| {
        let parts = case.split("§ ").skip(1).filter_map(|event| event.split_once('\n'));
        let (levels, lines) = parts.unzip();
        (case, levels, lines)
    })
}

fn hiding_steps() -> [Transform; 1] {
    [Transform::parse("remove .attrs.card").expect("a transform")]
}

fn hiding_framer(position: EventPosition) -> EventFramer {
    framer(position).with_transforms(&hiding_steps())
}

/// Whether a pipe with `remove` refuses each of `events`.
fn refusals(events: &[TextSegment]) -> Vec<bool> {
    let options = LogOptions { extraction: Extraction::Full, ..LogOptions::default() };
    let mut reader = LineReader::new(options, &hiding_steps());
    reader.preview(events.iter().map(|event| event.text.as_str()));
    events.iter().map(|event| reader.refusal(event).is_some()).collect()
}

#[test]
fn each_trace_is_one_event_in_a_file_and_in_a_container() {
    let mut wrong = Vec::new();
    for (case, levels, lines) in cases() {
        let expected: Vec<_> = lines.iter().map(|event| event.trim_matches('\n')).collect();
        let log = lines.concat();

        let plain = events(log.as_bytes());
        let found_levels = texts(&read(&plain, Extraction::Full), "level");
        if plain != expected || found_levels != levels {
            wrong.push(format!("{case}\n{plain:#?}\n{found_levels:?}"));
            continue;
        }

        for wrap in [docker as Wrap, cri] {
            let noise = wrap("stdout", b"noise", true);
            let wrapped = log.lines().flat_map(|line| {
                let (start, end) = line.as_bytes().split_at(line.len() / 2);
                [wrap("stderr", start, false), noise.clone(), wrap("stderr", end, true)]
            });
            let found =
                read(&events(&wrapped.flatten().collect::<Vec<_>>()), Extraction::WholeLine);
            let (noise, found): (Vec<_>, Vec<_>) =
                texts(&found, "msg").into_iter().partition(|message| message == "noise");
            assert_eq!(found, expected);
            assert_eq!(noise.len(), log.lines().count());
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn each_trace_is_one_event_behind_a_prefix_and_between_other_writers() {
    let mut wrong = Vec::new();
    for form in [
        "Dec 24 12:00:00 web NAME[33]: ",
        "2026-12-24T12:00:00.100000+01:00 web NAME: ",
        "NAME-1  | ",
        "\x1b[36mNAME-1  | \x1b[0m",
        "[pod/NAME-7/main] 2026-12-24T12:00:00.100000000Z ",
        "2026-12-24T12:00:00.100000000Z ",
    ] {
        let prefix = form.replace("NAME", "shop");
        let has_writer = form.contains("NAME");
        let noise = format!("{}  noise", form.replace("NAME", "till"));
        for (case, levels, lines) in cases() {
            let mut log = String::new();
            for (at, line) in lines.concat().lines().enumerate() {
                let tab =
                    if form.starts_with("Dec") && line.starts_with('\t') { "#011" } else { "\t" };
                log.extend([prefix.as_str(), &line.replacen('\t', tab, 1), "\n"]);
                if has_writer && at % 3 == 0 {
                    log.extend([noise.as_str(), "\n"]);
                }
            }

            let (others, found): (Vec<_>, Vec<_>) =
                events(log.as_bytes()).into_iter().partition(|event| *event == noise);
            assert_eq!(others.len(), log.matches("  noise").count());
            let plain: Vec<_> = found.iter().map(|it| it.replacen("#011", "\t", 1)).collect();
            let expected: Vec<_> =
                lines.iter().map(|it| format!("{prefix}{}", it.trim_matches('\n'))).collect();

            // Behind syslog's header, a word such as `Fatal` is only a part of the message.
            let class = |level: &str| level.replace("fatal", "error");
            let found_levels = texts(&read(&found, Extraction::Full), "level");
            let mut compared = found.iter().zip(found_levels.iter().zip(&levels));
            let differs = compared.any(|(it, (a, b))| it.contains('\n') && class(a) != class(b));
            if plain != expected || differs {
                let name = case.lines().next().unwrap_or_default();
                let counts = [plain.len(), expected.len()];
                wrong.push(format!("{form}{name}: {counts:?}\n{found_levels:?}\n{levels:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn overlapping_traces_give_each_line_once() {
    let trace = ["java.io.IOException: closed", "\tat a.B.c(B.java:8)", "\tat a.B.d(B.java:9)"];
    let log_of = |writers: usize| -> String {
        let lines = trace.iter().flat_map(|line| (0..writers).map(move |at| (at, line)));
        lines.map(|(at, line)| format!("web-{at}  | {line}\n")).collect()
    };
    let expected: Vec<_> =
        (0..OVERLAPPING_MAX).map(|at| format!("web-{at}  | {}", trace.join("\n"))).collect();
    assert_eq!(events(log_of(OVERLAPPING_MAX).as_bytes()), expected);

    let found = events(log_of(9).as_bytes()).join("\n");
    assert_eq!(trace.map(|line| found.matches(line).count()), [9; 3]);
}

#[test]
fn a_journal_without_empty_lines_has_whole_crashes() {
    let crash = "panic: no price\ngoroutine 1 [running]:\nmain.a()\n\t/srv/m.go:4\n\
                 goroutine 2 [select]:\nmain.b()\n\t/srv/m.go:5";
    let prefix = "Dec 24 12:00:00 web shop[33]: ";
    let log: String = crash.lines().map(|line| format!("{prefix}{line}\n")).collect();
    assert_eq!(events(log.as_bytes()), [format!("{prefix}{crash}")]);
}

#[test]
fn a_time_with_nine_digits_may_be_the_applications_own() {
    let time = "2026-12-24T12:00:00.123456789Z";
    let expected = [
        format!("{time} worker-1 INFO started"),
        format!("{time}     main INFO padded"),
        format!("{time} ERROR broke\njava.io.IOException: closed\n\tat a.B.c(B.java:8)"),
    ];
    assert_eq!(events((expected.join("\n") + "\n").as_bytes()), expected);
}

#[test]
fn other_writers_do_not_delay_an_event() {
    let mut framer = framer(EventPosition::default());
    framer.push(b"web-1  | ERROR broke\n", Duration::ZERO);
    assert_eq!(framer.next_event(), None);

    let later = Duration::from_secs(1);
    framer.push(b"db-1   | INFO ready\n", later);
    let found = std::iter::from_fn(|| framer.next_event().or_else(|| framer.overdue(later)));
    assert_eq!(found.map(|it| it.text).collect::<Vec<_>>(), ["web-1  | ERROR broke"]);
}

#[test]
fn a_containers_streams_and_times_show_which_lines_were_written_together() {
    let count = |stream: &str, lines: &[(u32, &str)]| {
        let entry = |(micros, line): &(u32, &str)| {
            format!("2026-12-24T12:00:00.{micros:06}Z {stream} F {line}\n")
        };
        events(lines.iter().map(entry).collect::<String>().as_bytes()).len()
    };
    let traceback = [
        (1, "Traceback (most recent call last):"),
        (2, "  File \"shop.py\", line 2, in total"),
        (3, "KeyError: 'lamp'"),
        (4, "order 42"),
        (50_004, "restarting"),
    ];
    assert_eq!(["stderr", "stdout"].map(|stream| count(stream, &traceback)), [2, 3]);

    let java = [(1, "INFO paid"), (2, "java.io.IOException: closed"), (3, "\tat a.B.c(B.java:8)")];
    assert_eq!(["stderr", "stdout"].map(|stream| count(stream, &java)), [2, 1]);
}

#[test]
fn coloured_traces_are_whole() {
    let python = "Traceback (most recent call last):\n\
        \x20 File \x1b[35m\"t.py\"\x1b[0m, line \x1b[35m5\x1b[0m, in \x1b[35mtotal\x1b[0m\n\
        \x1b[1;35mKeyError\x1b[0m: \x1b[35m'lamp'\x1b[0m\n\x1b[36morder 42\x1b[0m";
    let node = "Error: ENOENT\n\x1b[90m    at node:internal/main/eval_string:71:3\x1b[39m {\n\
        \x20 errno: \x1b[33m-2\x1b[39m\n}";
    let found = events(format!("{python}\n{node}\nnext\n").as_bytes());
    assert_eq!(found, [python, node, "next"]);
    assert_eq!(texts(&read(&found, Extraction::Full), "level"), ["error", "error", "info"]);
}

#[test]
fn a_trace_without_a_header_keeps_its_whole_text() {
    let trace = "Error: 2020-01-01 10:00:00 is sold out\n    at total (/srv/cart.js:1:2)";
    let expected = json!({ "ts": "1970-01-01T00:00:00.000Z", "level": "error", "msg": trace });
    assert_eq!(read(&[trace.to_owned()], Extraction::Full), [expected]);
}

#[test]
fn split_lines_are_joined_per_stream_even_inside_a_character() {
    let [out, error] = ["żółć", "東京"].map(|msg| json!({ "msg": msg, "card": 4 }).to_string());
    for wrap in [docker as Wrap, cri] {
        let chunks = out.as_bytes().chunks(3).zip(error.as_bytes().chunks(3));
        let mut log: Vec<u8> = chunks
            .flat_map(|(out, error)| [wrap("stdout", out, false), wrap("stderr", error, false)])
            .flatten()
            .collect();
        log.extend([wrap("stderr", b"", true), wrap("stdout", b"", true)].concat());

        let found = read(&events(&log), Extraction::Full);
        assert_eq!(texts(&found, "msg"), ["żółć", "東京"]);
        assert_eq!(found[0]["attrs"], json!({ "card": 4, "stream": "stdout" }));
    }
}

#[test]
fn a_quiet_log_gives_its_last_event_but_no_half_of_a_line() {
    let seconds = Duration::from_secs;
    let mut framer = framer(EventPosition::default());
    let mut poll = |bytes: &[u8], now| {
        if !bytes.is_empty() {
            framer.push(bytes, now);
        }
        std::iter::from_fn(|| framer.next_event().or_else(|| framer.overdue(now))).count()
    };

    assert_eq!(poll(b"{\"msg\":\"at once\"}\n", seconds(0)), 1);
    assert_eq!(poll(b"12:00:00 ERROR may get a trace\n", seconds(0)), 0);
    assert_eq!(poll(b"", seconds(1)), 1);

    let half = [cri("stdout", b"{\"card\":4,", false), cri("stderr", b"other", true)].concat();
    assert_eq!(poll(&half, seconds(2)), 0);
    assert_eq!(poll(b"", seconds(15)), 1);
    assert_eq!(poll(&cri("stdout", b"\"a\":1}", true), seconds(16)), 1);

    assert_eq!(poll(&docker("stdout", b"no line break", false), seconds(602)), 0);
    assert_eq!(poll(b"", seconds(605)), 1);
}

#[test]
fn a_pipe_that_hides_fields_refuses_both_parts_of_a_line_whose_rest_is_late() {
    let hour = Duration::from_secs(3600);
    for wrap in [docker as Wrap, cri] {
        for [start, rest] in [[r#"{"card":"4111","a":"#, "1}"], ["msg=paid ca", "rd=4111"]] {
            let start = wrap("stdout", start.as_bytes(), false);
            let mut old = hiding_framer(EventPosition::default());
            old.push(&start, Duration::ZERO);
            assert_eq!(old.next_event().or_else(|| old.overdue(hour / 2)), None);
            assert_eq!(refusals(&[old.overdue(hour).expect("the start")]), [true]);

            let later = [("stderr", "other"), ("stdout", rest), ("stdout", "next")];
            let later = later.map(|(stream, text)| wrap(stream, text.as_bytes(), true)).concat();
            let stored = serde_json::to_string(&old.position()).expect("JSON");
            let restarted = hiding_framer(serde_json::from_str(&stored).expect("a position"));
            let found = rest_of(restarted, &[start, later.clone()].concat());
            assert_eq!(refusals(&found), [false, true, false]);

            let mut rotated = hiding_framer(EventPosition::default());
            assert!(old.is_unfinished() && old.finish_with(&mut rotated).is_empty());
            let found = rest_of(hiding_framer(rotated.position()), &later);
            assert_eq!(refusals(&found), [false, true, false]);
        }
    }
}

#[test]
fn a_pipe_that_hides_fields_refuses_only_parts_of_lines() {
    let long = format!("{{\"card\":4111,\"a\":\"{}\"}}\n", "x".repeat(BYTES_MAX));
    let cases: [(Vec<u8>, &[bool]); 10] = [
        (long.into(), &[true, true]),
        (b"x\",\"card\":4111}\n".into(), &[true]),
        (cri("stdout", br#"x","card":4111}"#, true), &[true]),
        (br#"{"card":4111,"a":1"#.into(), &[true]),
        (br#"card=4111 msg="no sto"#.into(), &[true]),
        (b"a=1 b=2\ncard=4111 ms".into(), &[false, true]),
        (b"a=1 b=2\ncard=4111 b=2".into(), &[false, false]),
        (br#"{"card":4111}"#.into(), &[false]),
        (cri("stdout", br#"{"card":4111}"#, false), &[false]),
        (b"12:00:00 INFO no line break".into(), &[false]),
    ];
    for (log, expected) in cases {
        let found = rest_of(hiding_framer(EventPosition::default()), &log);
        assert_eq!(refusals(&found), expected, "{:.40}", String::from_utf8_lossy(&log));
        let reader = LineReader::new(LogOptions::default(), &[]);
        assert!(found.iter().all(|event| reader.refusal(event).is_none()));
    }
}

#[test]
fn a_split_line_continues_in_the_next_file() {
    let (mut old, mut new) = (framer(EventPosition::default()), framer(EventPosition::default()));
    old.push(&cri("stdout", b"one ", false), Duration::ZERO);
    assert_eq!(old.next_event(), None);
    let next = [("stderr", "other"), ("stdout", "line"), ("stdout", "next")];
    let next = next.map(|(stream, text)| cri(stream, text.as_bytes(), true)).concat();
    new.push(&next, Duration::ZERO);

    let mut found = old.finish_with(&mut new);
    assert!(old.is_empty());
    found.extend(rest_of(framer(new.position()), &next));
    let found: Vec<_> = found.into_iter().map(|event| event.text).collect();
    assert_eq!(texts(&read(&found, Extraction::Full), "msg"), ["one line", "other", "next"]);
}

#[test]
fn an_oversized_split_line_has_numbered_parts() {
    let line = "東".repeat(BYTES_MAX / 2);
    let mut log: Vec<u8> =
        line.as_bytes().chunks(16_384).flat_map(|part| cri("stdout", part, false)).collect();
    log.extend(cri("stdout", b"", true));

    let found = rest_of(framer(EventPosition::default()), &log);
    assert_eq!(found.iter().map(|it| it.part).collect::<Vec<_>>(), [1, 2]);
    let found: Vec<_> = found.into_iter().map(|event| event.text).collect();
    assert_eq!(texts(&read(&found, Extraction::Full), "msg").concat(), line);
}

#[test]
fn a_chosen_start_of_events_applies_inside_a_wrapper() {
    let lines = ["a", " b", "c", "a"];
    let log = lines.map(|line| cri("stdout", line.as_bytes(), true)).concat();
    let pattern = regex::Regex::new("^a").expect("a pattern");
    for (starts, expected) in [
        (EventStart::Each, &lines[..]),
        (EventStart::Auto, &lines),
        (EventStart::Unindented, &["a\n b", "c", "a"]),
        (EventStart::Matching(pattern), &["a\n b\nc", "a"]),
    ] {
        let framer = EventFramer::new(EventPosition::default(), UTF_8, starts, BYTES_MAX);
        let found: Vec<_> = rest_of(framer, &log).into_iter().map(|event| event.text).collect();
        assert_eq!(texts(&read(&found, Extraction::WholeLine), "msg"), expected);
    }
}

#[test]
fn invalid_lines_and_parts_join_no_event_and_have_their_numbers() {
    let framer = EventFramer::new(EventPosition::at(0, Some(5)), UTF_8, EventStart::Unindented, 8);
    let found = rest_of(framer, b"a\r\n b\n0123456789\n Jos\xe9\n b\nw\0i\0\nc\0\0\0d\n");

    let numbers: Vec<_> = found.iter().filter_map(|it| it.line.zip(it.end_line)).collect();
    assert_eq!(numbers, [(5, 7), (7, 7), (7, 8), (8, 9), (9, 10), (10, 11), (11, 12)]);
    let found: Vec<_> = found.iter().map(|it| it.invalid.as_deref().ok_or(&*it.text)).collect();
    assert_eq!(found[3..], [Ok(&b" Jos\xe9"[..]), Err(" b"), Ok(b"w\0i\0"), Err("c\0\0\0d")]);
}

#[test]
fn a_line_of_otlp_gives_each_of_its_events() {
    let record = |level, text| json!({ "timeUnixNano": "1750766400000000000", "severityText": level, "body": { "stringValue": text } });
    let records = [record("INFO", "paid"), record("ERROR", "no stock")];
    let line = json!({ "resourceLogs": [{ "scopeLogs": [{ "logRecords": records }] }] });

    let found = read(&events(format!("{line}\n").as_bytes()), Extraction::Full);
    assert_eq!(texts(&found, "level"), ["info", "error"]);
    let expected = json!({ "ts": "2025-06-24T12:00:00.000Z", "level": "info", "msg": "paid" });
    assert_eq!(found[0], expected);
}
