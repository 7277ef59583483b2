//! People log in at the console as their clients do, and may do there what those may.

use super::place::{PASSWORD, Place};
use crate::console::{Visitor, console, keld};
use serde_json::json;

#[test]
fn whoever_may_not_read_a_topic_by_the_protocol_does_not_read_it_in_the_console() {
    let place = Place::start_with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ]);
    let bootstrap = place.node.bootstrap();
    keld(&bootstrap, &["topic", "create", "open", "seen"], "");
    keld(&bootstrap, &["topic", "create", "closed"], "");
    for topic in ["open", "seen", "closed"] {
        keld(&bootstrap, &["produce", topic], &format!("a record of {topic}"));
    }
    keld(&bootstrap, &["acl", "add", "anna", "read", "-t", "open"], "");
    keld(&bootstrap, &["acl", "add", "anna", "describe", "-t", "seen"], "");

    let mut visitor = Visitor::at(&console(&place.node));
    let log_in = |visitor: &mut Visitor, password: &str| {
        visitor.fill("User", "anna");
        visitor.fill("Password", password);
        visitor.press("Log in");
    };
    log_in(&mut visitor, "wrong-horse");
    visitor.see("do not know this name with this password");
    log_in(&mut visitor, PASSWORD);
    visitor.see("this login has no right to see it");
    visitor.go("topics");
    visitor.see("open");
    assert_eq!(visitor.act("count", json!({ "selector": "tbody tr" })), 2, "closed is not there");
    visitor.go("topics/open");
    visitor.see("a record of open");
    visitor.go("topics/seen");
    visitor.see("TOPIC_AUTHORIZATION_FAILED");
    visitor.go("topics/closed");
    visitor.see("closed");
    assert_eq!(visitor.act("count", json!({ "selector": ".record > button" })), 0);

    // Who is deleted is out at once, though his page is still open.
    let scram = ["--delete-config", "SCRAM-SHA-512"];
    let configs = ["kafka-configs", "--bootstrap-server", &bootstrap, "--alter"];
    let anna = ["--entity-type", "users", "--entity-name", "anna"];
    keld(&bootstrap, &[&configs[..], &anna, &scram].concat(), "");
    visitor.go("topics");
    visitor.see("With the name and the password of your Kafka clients");
}
