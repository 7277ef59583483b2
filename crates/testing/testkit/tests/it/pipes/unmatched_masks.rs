//! A `mask` or `remove` that hides nothing is named in the status of its pipe.

use super::{create, node};
use crate::transactions::commands::keld;
use keld_testkit::eventually;

#[test]
fn a_mask_or_remove_is_reported_until_it_hides_something() {
    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());
    let run = |words: &[&str], input: &str| keld(&node, words, input).expect("the command works");
    run(&["topic", "create", "cards"], "");
    let steps = ["step.1=mask .card keep 4", "step.2=remove .pin", "step.3=mask .name"];
    create(&node, "hide", &[&["from=cards", "to=hidden"][..], &steps].concat());
    let await_reported = |expected: [bool; 3]| {
        eventually("the status names the transforms that hide nothing", || {
            let list = run(&["pipe", "list", "-o", "json"], "");
            let reported = ["mask .card keep 4", "remove .pin", "mask .name"]
                .map(|step| list.contains(&format!("`{step}` has hidden nothing")));
            (reported == expected).then_some(()).ok_or(list)
        });
    };

    run(&["produce", "cards"], &"{\"Card\":\"12345678\",\"name\":\"ann\"}\n".repeat(10));
    await_reported([true, true, false]);

    run(&["produce", "cards"], "{\"pin\":1}\n");
    await_reported([true, false, false]);
}
