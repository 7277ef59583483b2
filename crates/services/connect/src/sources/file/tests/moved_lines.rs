//! Lines that were read are not read again at another offset of a file.

use super::{Source, lines};

#[test]
fn a_log_that_is_appended_to_one_file_and_truncated_repeats_no_line() {
    for (pattern, is_stopped, has_older_lines) in [
        ("logs/a.log", false, false),
        ("logs/a.log", true, false),
        ("logs/a.log*", false, false),
        ("logs/a.log", false, true),
        ("logs/a.log", true, true),
    ] {
        let mut source = Source::new(pattern);
        if has_older_lines {
            source.append("a.log.old", "from before the pipe: order 0\n");
        }
        for first in [1, 21, 41] {
            source.append("a.log", lines(first..=first + 17));
            source.run(3);
            if is_stopped {
                source.stop();
            }
            source.append("a.log", lines(first + 18..=first + 19));
            source.append_and_truncate("a.log", "a.log.old");
        }
        source.append("a.log", lines(61..=70));
        source.run(3);

        // The truncation comes late, and discards a line that the pipe has read.
        source.append("a.log.old", lines(61..=70));
        source.run(3);
        source.append("a.log", lines(71..=71));
        source.run(3);
        source.overwrite("a.log", lines(72..=72));
        source.expect(72, &format!("{pattern}, stopped: {is_stopped}, {has_older_lines}"));
    }
}

#[test]
fn the_lines_that_stay_in_a_shortened_log_are_not_repeated() {
    let all = lines(1..=200);
    let without_one = [lines(1..=194), lines(196..=200)].concat();
    let (last_seven, most) = (lines(194..=200), lines(4..=200));
    for kept in [last_seven.as_str(), &most, &without_one, &all[all.len() - 420..]] {
        for (is_stopped, is_in_place) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            let mut source = Source::new("logs/a.log");
            source.append("a.log", &all);
            source.run(3);
            if is_stopped {
                source.stop();
            }

            source.append("a.log", lines(201..=202));
            let kept = format!("{kept}{}", lines(201..=202));
            if is_in_place {
                source.overwrite("a.log", &kept);
            } else {
                source.replace("a.log", &kept);
            }
            source.append("a.log", lines(203..=205));
            let what = format!("{} bytes, stopped: {is_stopped}, {is_in_place}", kept.len());
            source.expect(205, &what);
        }
    }
}

#[test]
fn a_log_that_keeps_its_last_lines_after_a_copy_repeats_none() {
    let mut source = Source::new("logs/a.log");
    source.append("a.log", lines(1..=20));
    source.run(3);
    source.stop();
    source.append("a.log", lines(21..=22));
    source.copy("a.log", "a.log.1");
    source.replace("a.log", lines(16..=25));
    source.expect(25, "a copy");
}

#[test]
fn lines_that_a_program_writes_again_after_a_truncation_are_read() {
    let job = |count: &str| format!("03:00:00 start\n03:00:01 {count} files\n03:00:02 done\n");
    for (before, after) in [
        ("start\nok\n".repeat(20), "ok\nstart\nok\n".to_owned()),
        (job("17"), job("9")),
        (lines(1..=9), lines(9..=10)),
    ] {
        let mut source = Source::new("logs/a.log");
        source.settings.push(("source.events", "lines"));
        source.append("a.log", &before);
        source.run(3);
        source.overwrite("a.log", &after);
        source.run(8);
        assert_eq!(source.records.len(), before.lines().count() + after.lines().count(), "{after}");
    }
}

#[test]
fn a_log_with_edited_lines_repeats_none() {
    for edited in [&[3][..], &[1, 2, 3], &[3, 100, 198]] {
        for word in ["***", "shop.Cash", "a.longer.name"] {
            for is_stopped in [false, true] {
                let mut source = Source::new("logs/a.log");
                source.append("a.log", lines(1..=200));
                source.run(3);
                if is_stopped {
                    source.stop();
                }

                let line = |number: usize| match edited.contains(&number) {
                    true => lines(number..=number).replace("shop.Cart", word),
                    false => lines(number..=number),
                };
                source.replace("a.log", String::from_iter((1..=200).map(line)));
                source.append("a.log", lines(201..=202));
                source.expect(202, &format!("{edited:?}, {word}, stopped: {is_stopped}"));
            }
        }
    }
}
