//! Tests that users log in to the web console with their Kafka credentials, and that their Kafka
//! ACLs apply there.

use super::fixture::{PASSWORD, SecuredNode};
use crate::console::sql::run as run_sql;
use crate::console::{Visitor, console, keld};
use serde_json::json;

#[test]
fn the_console_enforces_topic_acls() {
    let place = SecuredNode::start_with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS;User:root"),
    ]);
    let bootstrap = place.node.bootstrap();
    keld(&bootstrap, &["topic", "create", "open", "seen"], "");
    keld(&bootstrap, &["topic", "create", "closed"], "");
    for topic in ["open", "seen", "closed"] {
        keld(&bootstrap, &["produce", topic], &format!("a record of {topic}"));
    }
    keld(&bootstrap, &["acl", "add", "anna", "read", "-t", "open"], "");
    keld(&bootstrap, &["acl", "add", "anna", "describe", "-t", "seen"], "");

    let configs = ["kafka-configs", "--bootstrap-server", &bootstrap, "--alter"];
    let root = ["--entity-type", "users", "--entity-name", "root", "--add-config"];
    let password = format!("SCRAM-SHA-512=[password={PASSWORD}]");
    keld(&bootstrap, &[&configs[..], &root, &[&password]].concat(), "");

    let mut visitor = Visitor::at(&console(&place.node));
    log_in(&mut visitor, "root", PASSWORD);
    govern(&mut visitor, &bootstrap);
    log_in(&mut visitor, "anna", "wrong-horse");
    visitor.see("Invalid user name or password");
    log_in(&mut visitor, "anna", PASSWORD);
    visitor.see("this user lacks the DESCRIBE permission");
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
    for (topic, text) in
        [("open", "a record of open"), ("seen", "TOPIC_AUTHORIZATION_FAILED"), ("closed", "closed")]
    {
        run_sql(&mut visitor, &format!("select _value from {topic}"));
        let within = if topic == "open" { ".sql-result" } else { "#main .problem" };
        visitor.act("see", json!({ "text": text, "within": within }));
        let tables = visitor.act("count", json!({ "selector": ".sql-result" }));
        assert_eq!(tables, i32::from(topic == "open"), "{topic}");
    }

    // A super user's dashboard shows only what its viewer may read.
    let panels =
        "-- panel number: A\nselect _value from open\n-- panel table: B\nselect _value from seen";
    keld(&bootstrap, &["dashboard", "create", "both", "-"], panels);
    keld(&bootstrap, &["acl", "add", "anna", "read", "-t", "_keld_dashboards"], "");
    visitor.go("dashboards/both");
    visitor.act("see", json!({ "text": "a record of open", "within": ".is-number" }));
    visitor.act("see", json!({ "text": "TOPIC_AUTHORIZATION_FAILED", "within": ".is-table" }));

    // A deleted user loses access immediately, even with the page still open.
    let scram = ["--delete-config", "SCRAM-SHA-512"];
    let anna = ["--entity-type", "users", "--entity-name", "anna"];
    keld(&bootstrap, &[&configs[..], &anna, &scram].concat(), "");
    visitor.go("topics");
    visitor.see("Use your Kafka username and password");
    visitor.is_content();
}

fn log_in(visitor: &mut Visitor, user: &str, password: &str) {
    visitor.fill("Username", user);
    visitor.fill("Password", password);
    visitor.press("Log in");
}

/// Logs out of the web console, and returns the browser to the console's start page.
fn log_out(visitor: &mut Visitor) {
    visitor.act("press", json!({ "name": "Log out", "within": "#side" }));
    visitor.see("Use your Kafka username and password");
    let script = "fetch('api/session').then((it) => it.json()).then((it) => it.user)";
    assert_eq!(visitor.act("evaluate", json!({ "script": script })), json!(null));
    visitor.go("");
}

/// Tests that a super user can create a user, a role and ACLs in the web console, that they take
/// effect, and that they can be removed.
fn govern(visitor: &mut Visitor, bootstrap: &str) {
    let rights = || keld(bootstrap, &["acl", "list"], "");
    let before = rights();
    visitor.see("Busiest topics");
    visitor.go("access/users");
    visitor.press("Create user");
    visitor.fill("Username", "ben");
    visitor.fill("Password", "his-own-horse");
    visitor.answer("Create");
    visitor.act("wait", json!({ "selector": "[data-key=rben]" }));
    visitor.picture("users");

    visitor.go("access/roles");
    visitor.press("Create role");
    visitor.fill("Role", "billing");
    visitor.fill("Resource name", "clo*");
    visitor.answer("Create");
    visitor.see("may READ any topic with prefix clo");
    for member in ["ben", "carl", "dora"] {
        visitor.press("Grant billing");
        visitor.fill("Principal", member);
        visitor.answer("Grant");
        visitor.see(&format!("User:{member}"));
    }
    visitor.picture("roles");
    visitor.press("Revoke billing");
    visitor.choose("Principal", "User:carl");
    visitor.answer("Revoke");
    visitor.see("User:ben, User:dora");

    visitor.go("access/rights");
    visitor.press("Create ACL");
    visitor.fill("Principal", "eve");
    visitor.choose("Permission", "deny");
    visitor.fill("Resource name", "open");
    visitor.answer("Create");
    visitor.see("User:eve");
    assert!(rights().contains("User:eve"));
    visitor.picture("rights-with-data");
    // One entry is an ACL and the other is a role binding.
    for (principal, action) in [("User:eve", "Delete"), ("User:dora", "Revoke")] {
        visitor.press(&format!("Delete ACL of {principal}"));
        visitor.answer(action);
        visitor.miss(principal);
    }
    log_out(visitor);

    log_in(visitor, "ben", "his-own-horse");
    visitor.see("this user lacks the DESCRIBE permission");
    visitor.go("topics/closed");
    visitor.see("a record of closed");
    log_out(visitor);

    log_in(visitor, "root", PASSWORD);
    visitor.see("Busiest topics");
    visitor.go("access/roles");
    visitor.press("Delete billing");
    visitor.answer("Delete");
    visitor.see("No roles");
    assert_eq!(rights(), before);
    visitor.go("access/users");
    visitor.press("Delete ben");
    visitor.answer("Delete");
    visitor.act("miss", json!({ "text": "ben", "within": "#main tbody" }));
    log_out(visitor);
}
