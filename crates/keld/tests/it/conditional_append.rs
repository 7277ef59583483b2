//! Conditional append on one node.

use crate::record_search::{ok, refused, run};
use crate::{Dev, text};

#[test]
fn a_conditional_record_gets_its_offset_or_is_refused() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(&dir.path().join("data"));
    let records =
        |topic: &str| ok(&dev, &format!("consume {topic} -o beginning -e -f %o/%k/%s\\n"), "");
    let option = "-c keld.conditional.append.enable=true";
    ok(&dev, &format!("topic create ledger -p 1 {option}"), "");
    ok(&dev, "produce ledger -K : -H keld-expected-offset=0", "a:first\n");
    let stale = run(&dev, &["produce", "ledger", "-H", "keld-expected-offset=0"], b"stale\n");
    assert!(!stale.status.success());
    let error = text(&stale.stderr);
    assert!(error.contains("would get offset 1"), "{error}");
    assert!(error.contains("read the partition's new records"), "{error}");
    let signed = run(&dev, &["produce", "ledger", "-H", "keld-expected-offset=+1"], b"signed\n");
    let error = text(&signed.stderr);
    assert!(error.contains("decimal digits") && !error.contains("compacted"), "{error}");
    ok(&dev, "produce ledger -K : -H keld-expected-offset=1", "b:second\n");
    assert_eq!(records("ledger"), "0/a/first\n1/b/second\n");

    let unclean = format!("topic create t {option} -c unclean.leader.election.enable=true");
    assert!(refused(&dev, &unclean).contains("cannot be combined"));

    // A load renumbers these records, and their old conditions must not stop it.
    ok(&dev, "topic trim ledger --to 1 --execute", "");
    let file = dir.path().join("ledger.keld");
    ok(&dev, &format!("topic save ledger {}", file.display()), "");
    ok(&dev, &format!("topic load {} --as loaded", file.display()), "");
    assert!(records("loaded").contains("b/second"));
    assert!(ok(&dev, "config get topic:loaded", "").contains("keld.conditional.append.enable"));
    dev.stop();
}
