//! The path of one rotated file shows where the others are.

use super::{Source, lines};

/// A stopped source that has read the first ten lines of `log`, or found it empty.
fn stopped(pattern: &'static str, log: &str, is_empty: bool) -> Source {
    let mut source = Source::new(pattern);
    source.append("app2.log", "another program: order 0\n");
    source.append(log, if is_empty { String::new() } else { lines(1..=10) });
    source.run(3);
    source.stop();
    if is_empty {
        source.append(log, lines(1..=10));
    }
    source
}

#[test]
fn the_middle_files_of_three_rotations_are_read_whatever_their_names() {
    for names in [
        "app_old1.log app_old2.log app_old3.log",
        "@4000000067abcdef00000003.s @4000000067abcdf900000a04.s @4000000067abce0a0000b005.s",
        "2027-01-03-app.log.old 2027-01-04-app.log.old 2027-01-05-app.log.old",
        "arch/2027-01-01/app.log arch/2027-01-02/app.log arch/2027-01-03/app.log",
        "app20270101.log app20270102.log app20270103.log",
        "app_3.log app_2.log app_1.log",
        "app3.log app4.log app5.log",
        "2027-01-01-app.log 2027-01-02-app.log 2027-01-03-app.log",
        "20270101-0000-01-app.log 20270101-0000-02-app.log 20270102-0000-01-app.log",
        "app_20270101.gz app_20270102.gz app_20270103.log",
        "app-2027-01-05T20-35-01.123-size.log app-2027-01-05T20-35-02.004-size.log \
         app-2027-01-06T00-00-00.000-size.log",
        "app.log.20270101.bak app.log.20270102.bak app.log.20270103.bak",
        "app.log.bak1 app.log.bak2 app.log.bak3",
        "app.log.~1~ app.log.~2~ app.log.~3~",
        "app.log-Jan-30 app.log-Jan-31 app.log-Feb-01",
        "app.log.31Jan2027 app.log.01Feb2027 app.log.02Feb2027",
        "app.log.Fri app.log.Sat app.log.Sun",
        "app.log.f47ac10b-58cc-4372-a567-0e02b2c3d479 app.log.9b1deb4d-3b7d-4bad-9bdd-2b0d7b3dcb6d \
         app.log.1b9d6bcd-bbfd-4b2d-9b5d-ab8dfbbd4bed",
        "app.log1799181723 app.log1799181730 app.log1799181741",
    ] {
        for method in ["rename", "rename of an empty log", "copytruncate"] {
            // The pipe does not find these copies, and fails.
            let is_empty = method.contains("empty");
            let is_elsewhere = names.starts_with('@') || names.starts_with("arch/");
            if is_empty && names.contains(".gz") || method == "copytruncate" && is_elsewhere {
                continue;
            }

            let (pattern, log) = match names.starts_with('@') {
                true => ("logs/current", "current"),
                false => ("logs/app.log", "app.log"),
            };
            let mut source = stopped(pattern, log, is_empty);
            for (number, name) in (11..).zip(names.split(' ')) {
                source.append(log, lines(number..=number));
                for other in ["app2.log", "app-error.log", "2027-01-02-web.log"] {
                    source.append(other, "another program: order 0\n");
                }
                if name.ends_with(".gz") {
                    source.compress(log, name);
                } else if method == "copytruncate" {
                    source.append_and_truncate(log, name);
                } else {
                    source.rename(log, name);
                }
            }
            source.append(log, lines(14..=14));
            source.expect(14, &format!("{names}: {method}"));
        }
    }
}

#[test]
fn a_file_that_may_be_another_programs_log_fails_the_pipe_until_the_user_decides() {
    for (rotated, other, pattern) in [
        ("app-monday.log", "app-tuesday.log", "logs/app.log,logs/app-tuesday.log"),
        ("app-blue.log", "app-green.log", "logs/app.log"),
        ("app3.log", "app4.log", "logs/app.log"),
    ] {
        let mut source = stopped("logs/app.log", "app.log", false);
        source.rename("app.log", rotated);
        source.append(other, lines(12..=12));
        source.append("app.log", lines(11..=11));
        source.append(other, lines(13..=13));
        source.run(15);
        let failure = source.failure().unwrap_or_default();
        assert!(failure.contains(&format!("{other} may have been rotated from")), "{failure}");
        assert_eq!(source.numbers().len(), 11);

        if pattern.contains(other) {
            source.stop();
            source.pattern = pattern;
            source.expect(13, "a file that is added");
        } else {
            source.accept_gaps();
            source.expect(11, "a file that is skipped");
        }
    }
}

#[test]
fn the_archive_of_a_log_that_was_empty_is_reported() {
    let mut source = stopped("logs/app.log", "app.log", true);
    source.compress("app.log", "app_20270101.gz");
    source.append("app.log", lines(11..=11));
    source.run(5);
    let failure = source.failure().unwrap_or_default();
    assert!(failure.contains("app_20270101.gz may have been rotated"), "{failure}");
}
