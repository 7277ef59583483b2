//! Retention that may have deleted unread lines fails the pipe, and other deletions do not.

use std::fs;

use super::{Source, lines};

/// Rotates `a.log` as logrotate does with `rotate 2` and `directives`.
fn rotate(source: &mut Source, directives: &str) {
    let extension = if directives.contains("compress") { ".gz" } else { "" };
    let [first, second] = [1, 2].map(|index| format!("a.log.{index}{extension}"));
    if source.path(&first).exists() {
        source.rename(&first, &second);
    }
    if directives.contains("copytruncate") {
        source.copy("a.log", "a.log.1");
    } else {
        source.rename("a.log", "a.log.1");
    }
    if !directives.contains("nocreate") {
        source.overwrite("a.log", "");
    }
    if !extension.is_empty() {
        source.compress("a.log.1", &first);
    }
}

/// A source that was stopped after it had read line 1 and seen its rotation.
fn stopped_after_rotation(directives: &str) -> Source {
    let mut source = Source::new("logs/*.log");
    source.append("a.log", lines(1..=1));
    source.run(3);
    rotate(&mut source, directives);
    source.run(3);
    source.stop();
    source
}

/// Writes a line before each of `count` rotations, from line 2 on, and one after them.
fn write_and_rotate(source: &mut Source, directives: &str, count: usize) {
    for number in 2..count + 2 {
        source.append("a.log", lines(number..=number));
        rotate(source, directives);
    }
    source.append("a.log", lines(count + 2..=count + 2));
}

/// Checks that the loss before the file `next` is reported until it is accepted.
#[track_caller]
fn expect_loss(source: &mut Source, next: &str, numbers: &[usize], what: &str) {
    for is_accepted in [false, false, true] {
        if is_accepted {
            source.accept_gaps();
            source.run(1);
        }
        source.stop();
        source.run(15);
        let failure = source.failure();
        let is_reported = |it: &str| it.contains(&format!("{next} were deleted while"));
        let expected = (!is_accepted).then_some(true);
        assert_eq!(failure.as_deref().map(is_reported), expected, "{what}: {failure:?}");
        assert_eq!(source.numbers(), numbers, "{what}");
    }
}

#[test]
fn more_rotations_than_are_kept_are_a_loss_also_if_the_log_was_empty() {
    for method in ["create", "nocreate", "copytruncate"] {
        for (option, oldest) in [("", "a.log.2"), ("compress", "a.log.2.gz")] {
            let directives = format!("{method} {option}");
            let mut source = stopped_after_rotation(&directives);
            write_and_rotate(&mut source, &directives, 4);
            expect_loss(&mut source, oldest, &[1, 4, 5, 6], &directives);

            let mut source = stopped_after_rotation(&directives);
            write_and_rotate(&mut source, &directives, 1);
            source.expect(3, &directives);
        }
    }
}

#[test]
fn the_inode_of_an_empty_log_shows_whether_retention_has_reached_it() {
    let mut source = stopped_after_rotation("create");
    write_and_rotate(&mut source, "create", 2);
    source.expect(4, "the empty log is the oldest file");

    let mut source = Source::new("logs/*.log");
    source.append("a.log", "");
    source.run(3);
    source.stop();
    write_and_rotate(&mut source, "create", 3);
    expect_loss(&mut source, "a.log.2", &[3, 4, 5], "a log that was always empty");
}

#[test]
fn the_deletion_of_the_newest_dated_file_is_a_loss_only_if_the_pipe_has_not_seen_it() {
    let day = |number: usize| format!("a-2027-01-0{number}.log");
    let mut source = Source::new("logs/*.log");
    for number in 1..=2 {
        source.append(&day(number), lines(number..=number));
        source.run(3);
    }
    source.stop();
    source.remove(&day(1));
    source.append(&day(3), lines(3..=3));
    source.expect(3, "an older file is deleted");

    source.run(1);
    source.remove(&day(3));
    source.run(2);
    source.stop();
    source.remove(&day(2));
    source.append(&day(4), lines(4..=4));
    source.expect(4, "the newest file is deleted while the pipe runs");

    for number in 5..=6 {
        source.append(&day(number), lines(number..=number));
    }
    source.remove(&day(4));
    source.remove(&day(5));
    expect_loss(&mut source, &day(6), &[1, 2, 3, 4, 6], "the newest file is deleted unseen");
}

#[test]
fn neither_a_late_mount_nor_the_deletion_of_a_finished_file_is_a_loss() {
    let mut source = stopped_after_rotation("create compress");
    let (mounted, hidden) = (source.root.path().join("logs"), source.root.path().join("x/y/z"));
    fs::create_dir_all(source.root.path().join("x/y")).expect("created");
    fs::rename(&mounted, &hidden).expect("renamed");
    source.expect(1, "a volume that is not mounted");
    source.run(90);
    fs::rename(&hidden, &mounted).expect("renamed");
    write_and_rotate(&mut source, "create compress", 1);
    source.expect(3, "a volume that is mounted late");

    let mut source = stopped_after_rotation("copytruncate");
    source.remove("a.log.1");
    source.run(3);
    write_and_rotate(&mut source, "copytruncate", 1);
    source.expect(3, "a deletion without a rotation");
}
