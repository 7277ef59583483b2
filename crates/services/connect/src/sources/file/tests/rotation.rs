//! Every line of a rotating log arrives once and in order.

use std::os::unix::fs::{FileExt as _, symlink};
use std::time::UNIX_EPOCH;

use super::{START, STEP, Source, compressed, lines};

#[test]
fn an_empty_log_that_is_filled_and_compressed_between_two_scans_is_read_once() {
    for (pattern, last) in [("logs/*.log", 1), ("logs/*.log*", 1), ("logs/*.log", 100)] {
        let mut source = Source::new(pattern);
        source.append("a.log", "");
        source.run(3);

        source.append("a.log", lines(1..=last));
        source.rename("a.log", "a.log.1");
        source.append("a.log", "");
        source.compress("a.log.1", "a.log.1.zst");
        source.run(10);
        source.append("a.log", lines(last + 1..=last + 1));
        source.expect(last + 1, pattern);
    }
}

#[test]
fn the_archive_of_a_stalled_compressor_is_left_alone_while_its_original_exists() {
    let banner = "x".repeat(3000);
    let mut source = Source::new("logs/*.log*");
    source.append("a.log.1", format!("{banner} {}", lines(1..=1)));
    source.run(3);
    source.stop();

    let text = format!("{banner} {}", lines(2..=3));
    let archive = compressed("gz", text.as_bytes());
    source.remove("a.log.1");
    source.append("a.log.1", text);
    source.append("a.log.1.gz", &archive[..archive.len() / 2]);
    source.clock += std::time::Duration::from_secs(5);
    source.run(10);
    assert_eq!(source.numbers(), [1, 2, 3]);
}

#[test]
fn the_rest_of_a_log_is_read_from_wherever_two_rotations_have_put_it() {
    for (older, newer) in [
        ("a.log.2", "a.log.1"),
        ("a.log.2.gz", "a.log.1"),
        ("a.log.2.xz", "a.log.1.zst"),
        ("a.log-20261224.bz2", "a.log-20261225.bz2"),
        ("a-2026-12-24.log.gz", "a-2026-12-25.log.gz"),
        ("old/a.log.2.gz", "old/a.log.1.gz"),
        ("../archive/a.log.2.gz", "../archive/a.log.1"),
    ] {
        for (is_stopped, is_copied) in [(true, true), (true, false), (false, true), (false, false)]
        {
            let mut source = Source::new("logs/*.log");
            source.append("a.log.7", "from before the pipe: order 0\n");
            source.append("a.log", lines(1..=10));
            source.run(3);
            if is_stopped {
                source.stop();
            }

            for (name, numbers) in [(older, 11..=20), (newer, 21..=30)] {
                source.append("a.log", lines(numbers));
                if is_copied {
                    source.copy("a.log", "moved");
                } else {
                    source.rename("a.log", "moved");
                }
                source.overwrite("a.log", "");
                match name.ends_with(|it: char| it.is_ascii_digit()) && !name.ends_with("bz2") {
                    true => source.rename("moved", name),
                    false => source.compress("moved", name),
                }
            }
            source.append("a.log", lines(31..=40));
            source.expect(40, &format!("{older}, stopped: {is_stopped}, copied: {is_copied}"));
        }
    }
}

#[test]
fn a_copy_that_lacks_the_last_lines_repeats_none() {
    for (pattern, is_stopped) in
        [("logs/*.log*", false), ("logs/*.log*", true), ("logs/a.log", true)]
    {
        let mut source = Source::new(pattern);
        source.append("a.log", "");
        source.run(1);
        source.append("a.log", lines(1..=19));
        source.copy("a.log", "copy");
        source.append("a.log", lines(20..=20));
        source.run(3);
        if is_stopped {
            source.stop();
        }
        source.overwrite("a.log", lines(21..=30));
        source.compress("copy", "a.log.1.gz");
        source.expect(30, pattern);
    }
}

#[test]
fn a_writer_may_keep_a_renamed_or_compressed_log_open() {
    let mut source = Source::new("logs/*.log");
    let mut file = source.open("a.log");
    source.write_to(&file, lines(1..=10).as_bytes());
    source.run(60);
    source.rename("a.log", "a.log.1");
    source.append("a.log", "");
    source.run(120);
    source.write_to(&file, lines(11..=20).as_bytes());

    file = source.open("a.log");
    source.write_to(&file, lines(21..=30).as_bytes());
    source.run(60);
    source.compress("a.log", "a.log.0.gz");
    source.run(8);
    source.write_to(&file, lines(31..=40).as_bytes());
    source.append("a.log", lines(41..=50));
    source.expect(50, "late lines");
}

#[test]
fn a_symbolic_link_is_followed_through_the_targets_that_it_has_had() {
    let mut source = Source::new("logs/*.log");
    let link = |source: &Source, target: &str| {
        symlink(source.path(target), source.path("new")).expect("linked");
        source.rename("new", "current.log");
    };
    source.append("../data/a-9.txt", lines(1..=10));
    link(&source, "../data/a-9.txt");
    source.run(3);
    source.stop();
    source.append("../data/a-9.txt", lines(11..=20));
    source.append("../data/a-10.txt", lines(21..=30));
    source.append("../data/a-11.txt", lines(31..=40));
    link(&source, "../data/a-11.txt");
    source.expect(40, "a link with a new target");

    source.append("../data/a-11.txt", lines(41..=50));
    source.compress("../data/a-11.txt", "../data/a-11.txt.20261224-120000.gz");
    source.append("../data/a-11.txt", lines(51..=60));
    source.expect(60, "a target that rotates");

    source.append("../data/a-11.txt", lines(61..=70));
    source.compress("../data/a-11.txt", "../data/a-11.txt.20261224-130000.gz");
    source.append("../data/a-11.txt", lines(71..=80));
    source.pattern = "data/*11.txt";
    source.expect(80, "a pattern for the target instead of the link");
}

#[test]
fn the_archives_of_a_new_pipe_are_read_from_the_oldest() {
    let mut source = Source::new("logs/*.log*");
    for number in 1..=12 {
        source.append("a.log", lines(number..=number));
        source.compress("a.log", &format!("a.log.{}.gz", 13 - number));
    }
    source.append("a.log", lines(13..=13));
    source.expect(13, "archives");

    // An archive cannot have grown, so its deletion is no loss.
    source.pattern = "logs/*.log";
    source.remove("a.log.12.gz");
    source.rename("a.log", "a.log.0");
    source.append("a.log", lines(14..=14));
    source.expect(14, "a narrower pattern");
}

#[test]
fn lines_in_reserved_space_and_behind_a_hole_are_read() {
    let mut source = Source::new("logs/*.log");
    let file = std::fs::File::create(source.path("a.log")).expect("created");
    file.set_len(600_000).expect("reserved");
    for numbers in [1..=5, 6..=10] {
        source.write_to(&file, lines(numbers).as_bytes());
        source.run(8);
    }
    assert_eq!(source.records.len(), 10);

    file.set_len(0).expect("truncated");
    file.write_all_at(lines(11..=20).as_bytes(), 600_000).expect("written");
    source.expect(20, "a hole");
    assert_eq!(source.records.len(), 20);
}

/// A function that stops the source, runs it for a random time, or does nothing.
fn pauses(seed: u64) -> impl FnMut(&mut Source) {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut random = move |below: u64| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        u32::try_from((state >> 33) % below).expect("small")
    };
    move |source: &mut Source| match random(6) {
        0 => source.stop(),
        1 => source.step(1 + random(12)),
        2 if source.catalog.is_some() => source.step(1),
        _ => {}
    }
}

/// Rotates as logrotate does, and lets the source run or stop between any two steps.
#[test]
fn random_rotations_lose_and_repeat_nothing() {
    for seed in 0..48_u64 {
        let mut pause = pauses(seed);
        let (is_copied, is_compressed, is_dated) = (seed & 1 > 0, seed & 2 > 0, seed & 4 > 0);
        let mut source = Source::new(if seed & 8 > 0 { "logs/*.log*" } else { "logs/*.log" });
        let banner = "# a banner that every generation has\n".repeat(seed as usize / 16 * 5);
        let extension = if is_compressed { ".gz" } else { "" };
        source.append("a.log", &banner);
        source.run(1);

        let mut last = 0;
        for generation in 0..6 {
            for count in [1, generation * 4] {
                source.append("a.log", lines(last + 1..=last + count));
                last += count;
                pause(&mut source);
            }

            let name =
                if is_dated { format!("a.log-2026120{generation}") } else { "a.log.1".to_owned() };
            for index in (1..=generation).rev().filter(|_| !is_dated) {
                let next = index + 1;
                source.rename(
                    &format!("a.log.{index}{extension}"),
                    &format!("a.log.{next}{extension}"),
                );
                pause(&mut source);
            }
            if is_copied {
                source.copy("a.log", &name);
                source.step(u32::from(source.catalog.is_some()));
            } else {
                source.rename("a.log", &name);
                pause(&mut source);
            }
            source.overwrite("a.log", &banner);
            pause(&mut source);
            if is_compressed {
                source.compress(&name, &format!("{name}.gz"));
                pause(&mut source);
            }
        }
        source.append("a.log", lines(last + 1..=last + 1));
        source.expect(last + 1, &format!("seed {seed}"));
    }
}

/// Rotates as shell scripts do: to other names, by appending, or by keeping the last lines.
#[test]
fn random_rotations_by_scripts_lose_and_repeat_nothing() {
    for seed in 0..48_u64 {
        let mut pause = pauses(seed);
        let mut source = Source::new("logs/a.log");
        source.append("a.log", lines(1..=10));
        source.run(3);

        let (mut first, mut last) = (1, 10);
        for generation in 1..=6 {
            for count in [1, generation * 4] {
                source.append("a.log", lines(last + 1..=last + count));
                last += count;
                pause(&mut source);
            }

            let kept = source.numbers().len() - 4;
            match seed % 6 {
                0 => source.rename("a.log", &format!("a_old{generation}.log")),
                1 => source.rename("a.log", &format!("@4000000067abcdef0000000{generation}.s")),
                2 => source.rename("a.log", &format!("arch/2027-01-0{generation}/a.log")),
                3 => source.append_and_truncate("a.log", "a.log.old"),
                4 if kept > first => source.overwrite("a.log", lines(kept..=last)),
                5 if kept > first => source.replace("a.log", lines(kept..=last)),
                _ => {}
            }
            first = kept;
            pause(&mut source);
        }
        source.append("a.log", lines(last + 1..=last + 1));
        source.expect(last + 1, &format!("seed {seed}"));
    }
}

#[test]
fn a_mirrored_log_waits_for_the_rest_of_its_predecessor() {
    let mut source = Source::new("logs/*.log");
    let mirror = |source: &mut Source, name: &str, text: String| {
        let modified = UNIX_EPOCH + START + source.clock - STEP;
        source.replace(name, text);
        source.open(name).set_modified(modified).expect("set");
        source.run(3);
    };
    mirror(&mut source, "a.log", lines(1..=10));
    mirror(&mut source, "a.log", lines(21..=30));
    mirror(&mut source, "a.log.1", lines(1..=20));
    source.run(15);
    assert_eq!(source.numbers(), Vec::from_iter(1..=30));

    // The rotated file never comes.
    mirror(&mut source, "a.log", lines(31..=40));
    source.expect(40, "a mirror of only the log");
}
