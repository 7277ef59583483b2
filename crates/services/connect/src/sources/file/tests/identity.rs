//! Tests the distinction between copies of a file and different files with similar content.

use std::os::unix::fs::MetadataExt as _;

use serde_json::json;

use super::super::fingerprint::head_sum;
use super::super::reading::READERS_MAX;
use super::{Source, lines};

#[test]
fn a_position_is_kept_while_its_file_is_out_of_sight() {
    let mut source = Source::new("logs/*.log");
    source.append("a.log", lines(1..=2));
    source.expect(2, "the first lines");

    source.pattern = "logs/*.lgo";
    source.expect(2, "a mistyped pattern");
    source.pattern = "logs/*.log";
    source.append("a.log", lines(3..=4));
    source.expect(4, "the corrected pattern");

    let (mounted, hidden) = (source.root.path().join("logs"), source.root.path().join("x/y"));
    std::fs::create_dir(source.root.path().join("x")).expect("created");
    std::fs::rename(&mounted, &hidden).expect("renamed");
    source.run(45);
    std::fs::rename(&hidden, &mounted).expect("renamed");
    source.append("a.log", lines(5..=6));
    source.expect(6, "a volume that is mounted late");

    source.remove("a.log");
    source.run(1);
    source.clock += std::time::Duration::from_secs(31 * 86_400);
    source.run(1);
    assert_eq!(Vec::from_iter(source.stored.keys()), ["begun", "since"]);
}

#[test]
fn a_copied_log_continues_at_the_position_of_its_original() {
    for last in [1, 20] {
        let mut source = Source::new("logs/*.log");
        source.append("a.log", lines(1..=last));
        source.run(3);
        source.copy("a.log", ".a.log.tmp");
        source.append(".a.log.tmp", lines(last + 1..=last + 1));
        source.rename(".a.log.tmp", "a.log");
        source.expect(last + 1, "rsync");

        source.copy("a.log", "../copy/a.log");
        source.append("a.log", lines(last + 2..=last + 2));
        source.expect(last + 2, "the original");
        source.pattern = "copy/*.log";
        source.expect(last + 2, "a copy that is behind");
        source.append("../copy/a.log", lines(last + 2..=last + 3));
        source.expect(last + 3, "a copy that has caught up");
    }

    let mut source = Source::new("logs/**/*.log");
    source.append("a.log", lines(1..=20));
    source.run(3);
    source.copy("a.log", "backup/of/b.log");
    source.expect(20, "a backup");
}

#[test]
fn files_with_equal_beginnings_are_each_read_whole() {
    let mut source = Source::new("logs/**/*.log");
    let banner = "# the same banner\n".repeat(1200);
    for name in ["a.log", "b.log", "c/a.log"] {
        source.append(name, &banner);
        source.append(&name.replace(".log", "-job.log"), "ok\n");
        source.run(3);
    }
    source.remove("a-job.log");
    source.append("d-job.log", "ok\n");
    for (number, name) in (1..).zip(["c/a.log", "b.log", "a.log"]) {
        source.append(name, lines(number..=number));
        source.run(3);
    }
    source.expect(3, "banners");
    let text = source.messages().join("\n");
    assert_eq!([text.matches("same banner").count(), text.matches("ok").count()], [3600, 4]);
}

#[test]
fn an_export_is_read_again_if_any_cell_changes() {
    let mut source = Source::new("logs/*.csv");
    source.settings.push(("source.format", "csv"));
    let table = |price: &str| {
        let rows = "lamp,19\n".repeat(700);
        format!("item,price\n{rows}desk,{price}\n{rows}")
    };
    for (number, price) in (1..).zip(["10", "20", "10"]) {
        source.overwrite("stock.csv", table(price));
        source.run(4);
        assert_eq!(source.records.len(), number * 1401);
    }
    source.append("stock.csv", "chair,5\n");
    source.append("other.csv", table("30"));
    source.run(4);
    assert_eq!(source.records.len(), 4 * 1401 + 1);
    assert_eq!(source.failure(), None);
}

#[test]
fn a_last_line_is_written_when_its_file_is_idle_and_its_rest_as_a_second_part() {
    let mut source = Source::new("logs/*.log");
    source.append("a.log", "one");
    source.run(3);
    assert!(source.records.is_empty());
    source.run(4);
    source.append("a.log", "\r\ntw");
    source.run(7);
    source.stop();
    source.append("a.log", "o\nthree\n");
    source.run(3);
    assert_eq!(source.messages(), ["one", "tw", "o", "three"]);
    assert_eq!(source.records[2]["attrs"]["part"], 2);

    // A buffered writer stops at the end of a block.
    source.append("b.log", "x".repeat(4096));
    source.run(30);
    source.append("b.log", "y\n");
    source.run(3);
    assert_eq!(source.messages()[4].len(), 4097);
}

#[test]
fn the_parts_of_a_long_line_keep_their_numbers_across_a_restart() {
    let mut source = Source::new("logs/*.log");
    source.settings.push(("source.event.bytes.max", "1024"));
    source.append("a.log", "x".repeat(2500));
    source.run(2);
    source.stop();
    source.append("a.log", format!("{}\nnext\n", "x".repeat(2000)));
    source.run(2);
    let parts = source.records.iter().map(|it| it["attrs"]["part"].as_u64().unwrap_or(0));
    assert_eq!(Vec::from_iter(parts), [1, 2, 3, 4, 5, 0]);
}

#[test]
fn many_files_share_few_descriptors_and_only_changed_positions_are_stored() {
    let mut source = Source::new("logs/**");
    for number in 1..=600 {
        source.append(&format!("{}/job-{number}.log", number % 7), lines(number..=number));
    }
    source.run(8);
    assert!(source.catalog.as_ref().is_some_and(|it| it.readers.len() <= READERS_MAX));

    let before = source.stored.clone();
    source.stop();
    source.append("1/job-1.log", lines(601..=601));
    source.run(3);
    assert_eq!(source.stored.iter().filter(|(key, it)| before.get(*key) != Some(it)).count(), 1);
    let mut numbers = source.numbers();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(1..=601));
}

#[test]
fn the_positions_of_release_5_repeat_no_line() {
    for pattern in ["logs/*.log", "logs/*.log*"] {
        let mut source = Source::new(pattern);
        source.append("a.log.3", "read and forgotten: order 0\n");
        source.compress("a.log.3", "a.log.3.xz");
        let text = lines(1..=10);
        source.append("a.log", &text);

        let metadata = source.path("a.log").metadata().expect("there");
        let mut crc = flate2::Crc::new();
        crc.update(text.trim_end().as_bytes());
        let position = json!({
            "path": source.path("a.log"), "end": text.len(),
            "head": 256, "sum": head_sum(&text.as_bytes()[..256]),
            "tail": { "from": 0, "length": text.len() - 1, "crc": crc.sum() },
        });
        let key = format!("{}-{}", metadata.dev(), metadata.ino());
        source.stored =
            [(key, position), ("begun".into(), json!(true)), ("rotated".into(), json!([]))].into();
        source.stored_ms = source.now().wall_ms;

        source.append("a.log", lines(11..=20));
        source.compress("a.log", "a.log.2.zst");
        source.append("a.log.1", lines(21..=30));
        source.append("a.log", lines(31..=40));
        source.run(10);
        assert_eq!(source.numbers(), Vec::from_iter(11..=40), "{pattern}");
        assert_eq!(source.failure(), None);

        // Release 0.5 finds the log's position again after a rollback.
        let metadata = source.path("a.log").metadata().expect("there");
        let position = &source.stored[&format!("{}-{}", metadata.dev(), metadata.ino())];
        assert_eq!([&position["end"], &position["head"]], [&json!(text.len()), &json!(256)]);
    }
}

#[test]
fn the_files_from_before_the_pipe_are_not_read_in_a_copy_of_their_directory() {
    for (directory, rotations) in [("logs", 0), ("copy", 0), ("logs", 1), ("logs", 3)] {
        let mut source = Source::new("logs/*.log");
        // The directives are `compress` and `delaycompress`.
        let rotate = |source: &mut Source, kept: usize| {
            for index in (2..=kept).rev() {
                source.rename(&format!("a.log.{index}.gz"), &format!("a.log.{}.gz", index + 1));
            }
            if kept > 0 {
                source.compress("a.log.1", "a.log.2.gz");
            }
            source.rename("a.log", "a.log.1");
        };
        for kept in 0..3 {
            source.append("a.log", lines(900 + kept..=900 + kept));
            rotate(&mut source, kept);
        }
        source.append("a.log", lines(1..=10));
        source.run(3);
        source.stop();
        for number in 0..rotations {
            rotate(&mut source, 3 + number);
            source.append("a.log", lines(11 + number..=11 + number));
        }

        let listing = source.path("").read_dir().expect("listed");
        let names = Vec::from_iter(listing.map(|it| it.expect("an entry").file_name()));
        for name in names.iter().filter_map(|it| it.to_str()) {
            source.copy(name, &format!("../copy/{name}"));
        }
        if directory == "logs" {
            let root = source.root.path();
            std::fs::remove_dir_all(root.join("logs")).expect("removed");
            std::fs::rename(root.join("copy"), root.join("logs")).expect("renamed");
        } else {
            source.pattern = "copy/*.log";
        }
        let last = 11 + rotations;
        source.append(&format!("../{directory}/a.log"), lines(last..=last));
        source.expect(last, &format!("{directory}, {rotations} rotations"));
    }
}

#[test]
fn two_logs_that_get_the_same_lines_are_both_read_and_a_copy_is_not() {
    for is_running in [false, true] {
        let mut source = Source::new("logs/*.log");
        let names = ["error.log", "combined.log"];
        for name in names {
            source.append(name, "");
        }
        source.run(if is_running { 3 } else { 0 });
        for number in 1..=8 {
            for name in names {
                source.append(name, lines(number..=number));
            }
        }
        source.copy("error.log", "saved.log");
        source.run(5);
        source.append("combined.log", lines(9..=9));
        source.run(5);

        let count = |name: &str| {
            let files = source.records.iter().filter_map(|it| it["attrs"]["file"].as_str());
            files.filter(|it| it.ends_with(name)).count()
        };
        assert_eq!(["error.log", "combined.log", "saved.log"].map(count), [8, 9, 0]);
    }
}
