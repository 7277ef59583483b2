//! Lost lines and refused files are reported, and the other files are still read.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

use super::{Source, compressed, lines};

#[test]
fn lost_lines_are_reported_until_they_are_found_or_accepted() {
    let mut source = Source::new("logs/*.log");
    source.append("a.log", lines(1..=10));
    source.run(3);
    source.stop();
    source.append("a.log", lines(11..=20));
    source.rename("a.log", "../far/away/a.log");
    source.append("a.log", lines(21..=30));
    source.run(5);
    assert!(source.failure().is_some_and(|it| it.contains("a.log was replaced")));
    source.compress("../far/away/a.log", "a.log.1.gz");
    source.run(3);
    assert_eq!((source.failure(), source.numbers().len()), (None, 30));

    source.append("a.log", "unread");
    source.run(2);
    source.stop();
    source.remove("a.log");
    source.run(5);
    assert!(source.failure().is_some_and(|it| it.starts_with("6 bytes of ")));
    let now = source.now();
    for is_accepted in [false, true] {
        source.catalog.as_mut().expect("running").settle_losses(is_accepted, now);
        source.run(1);
        source.stop();
        source.run(1);
        assert_eq!(source.failure().is_none(), is_accepted);
    }
}

#[test]
fn a_refused_file_is_named_and_stops_no_other() {
    let text = "other text\n".repeat(4000);
    let mut damaged = compressed("gz", text.as_bytes());
    let checksum = damaged.len() - 8;
    damaged[checksum] ^= 1;
    let cut = compressed("xz", text.as_bytes())[..20].to_vec();
    let bomb = compressed("zst", &vec![b'x'; 1 << 20]).repeat(65);
    let tar = |magic: &str| format!("{:\0<257}{magic:\0<255}{}", "a.log", lines(1..=3));

    for (name, bytes, reason) in [
        ("a.log.1.gz", damaged, "is damaged"),
        ("a.log.1.xz", cut, "is incomplete"),
        ("a.log.1.zst", bomb, "source.gzip.ratio.max"),
        ("a.log.zip", b"PK\x03\x04\0\0".to_vec(), "a zip archive"),
        ("a.log.tar", tar("ustar").into_bytes(), "a tar archive"),
        ("a.log.tar.gz", compressed("gz", tar("ustar  ").as_bytes()), "a tar archive"),
    ] {
        let mut source = Source::new("logs/*.log*");
        source.append(name, bytes);
        source.append("a.log", lines(1..=3));
        source.run(8);
        let failure = source.failure().unwrap_or_default();
        assert!(failure.contains(name) && failure.contains(reason), "{name}: {failure}");
        assert_eq!(source.records.len(), 3, "{name}");

        source.remove(name);
        source.expect(3, name);
    }
}

#[test]
fn a_file_without_read_permission_fails_the_pipe_until_it_can_be_read() {
    // Without these capabilities, which belong to the thread, the mode also applies to root.
    let mut sets = capabilities(None).expect("capabilities");
    sets.effective -= CapabilitySet::DAC_OVERRIDE | CapabilitySet::DAC_READ_SEARCH;
    set_capabilities(None, sets).expect("dropped");

    let mut source = Source::new("logs/*.log");
    source.append("a.log", lines(1..=3));
    source.append("b.log", lines(4..=6));
    let file = source.open("b.log");
    file.set_permissions(Permissions::from_mode(0o200)).expect("set");
    source.run(5);
    let failure = source.failure().unwrap_or_default();
    assert!(failure.contains("b.log") && failure.contains("let Keld's user read it"), "{failure}");
    assert_eq!(source.numbers(), [1, 2, 3]);

    file.set_permissions(Permissions::from_mode(0o600)).expect("set");
    source.expect(6, "a readable file");
}

#[test]
fn a_generation_that_was_deleted_before_it_was_seen_is_a_loss() {
    for (names, deleted) in [
        (["a.log.3", "a.log.2", "a.log.1"], 1),
        (["a.log.3", "a.log.2", "a.log.1"], 2),
        (["a.log.7", "a.log.8", "a.log.9"], 1),
        (["a_3.log", "a_2.log", "a_1.log"], 1),
    ] {
        let mut source = Source::new("logs/a.log");
        source.append("a.log", lines(1..=1));
        source.run(3);
        source.stop();
        for (number, name) in (2..).zip(names) {
            source.append("a.log", lines(number..=number));
            source.rename("a.log", name);
        }
        source.remove(names[deleted]);
        source.append("a.log", lines(5..=5));

        for _ in 0..2 {
            source.stop();
            source.run(15);
            let failure = source.failure().unwrap_or_default();
            assert!(failure.contains(&format!("{} are lost", names[deleted])), "{failure}");
        }
        source.accept_gaps();
        source.run(1);
        source.stop();
        source.run(5);
        assert_eq!((source.failure(), source.numbers().len()), (None, 4), "{names:?}");
    }
}
