//! A form does one thing, and only what it has shown.

use keld_testkit::{Broker, NodeOptions, TestNode, eventually};
use serde_json::{Value, json};

use super::{Visitor, console, keld};
use crate::registry::{call, registry};

struct Forms {
    node: TestNode,
    visitor: Visitor,
}

#[test]
fn forms_change_only_what_they_have_shown() {
    let options = NodeOptions::default()
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", "User:ANONYMOUS")
        .with("keld.registry.listeners", "http://127.0.0.1:0")
        .with("keld.pipes.enable", "true");
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    let mut forms = Forms { visitor: Visitor::at(&console(&node)), node };
    forms.visitor.act("wait", json!({ "selector": "#main .command" }));

    forms.a_preview_is_never_applied_by_repeating_it();
    forms.creating_replaces_nothing();
    forms.one_acl_is_created_and_deleted();
    forms.an_outdated_pipe_form_is_refused();
    forms.a_new_schema_version_keeps_numbers_and_references();
    forms.the_audit_log_tells_its_states_apart();
    forms.visitor.is_content();
}

impl Forms {
    fn run(&self, line: &str, input: &str) -> String {
        keld(&self.node.bootstrap(), &line.split(' ').collect::<Vec<_>>(), input)
    }

    /// Waits until the dialog has the result of its request, and offers its action.
    fn await_action(&mut self) {
        self.visitor.act("wait", json!({ "selector": "dialog button.primary:enabled" }));
    }

    fn a_preview_is_never_applied_by_repeating_it(&mut self) {
        self.run("produce orders", "1\n2\n3\n");
        self.visitor.go("topics/orders/partitions");
        self.visitor.press("Delete records");
        self.visitor.fill("Delete records before", "latest");
        for _ in 0..2 {
            self.visitor.act("key", json!({ "key": "Enter" }));
            self.await_action();
        }
        self.visitor.act("click", json!({ "selector": "dialog [type=submit]", "times": 2 }));
        self.await_action();
        self.visitor.see("3 records will be permanently deleted");

        self.visitor.fill("Delete records before", "-1");
        self.visitor.act("wait", json!({ "selector": "dialog button.primary:disabled" }));
        self.visitor.act("miss", json!({ "text": "will be permanently deleted" }));
        for _ in 0..3 {
            self.visitor.act("key", json!({ "key": "Escape" }));
        }
        assert_eq!(self.run("consume orders -o beginning -e", ""), "1\n2\n3\n");

        self.visitor.answer("Preview");
        self.await_action();
        self.visitor.act("offline", json!({ "isOffline": true }));
        self.visitor.answer("Delete records");
        self.visitor.see("It is not retried");
        self.visitor.act("offline", json!({ "isOffline": false }));
        self.visitor.answer("Delete records");
        self.visitor.see("Deleted 2 records");
    }

    fn creating_replaces_nothing(&mut self) {
        self.run("user create anna --mechanism SCRAM-SHA-512", "her-own-horse\n");
        self.visitor.go("access/users");
        self.visitor.act("wait", json!({ "selector": "[data-key=ranna]" }));
        self.visitor.press("Create user");
        self.visitor.fill("Username", "anna ");
        self.visitor.fill("Password", "another-horse");
        self.visitor.answer("Create");
        self.visitor.see("User anna already exists");
        self.visitor.answer("Cancel");

        self.visitor.go("access/quotas");
        for (limit, result) in [("1024", "1 KiB/s"), ("2048", "This quota already exists")] {
            self.visitor.press("Create quota");
            self.visitor.fill("User", "anna");
            self.visitor.fill("Limit", limit);
            self.visitor.answer("Save");
            self.visitor.see(result);
        }
        self.visitor.answer("Cancel");
        self.visitor.press("Edit");
        self.visitor.act("wait", json!({ "selector": "dialog select:disabled" }));
        self.visitor.fill("Limit", "4096");
        self.visitor.answer("Save");
        self.visitor.see("4 KiB/s");
        self.visitor.see("1 entry");
    }

    fn one_acl_is_created_and_deleted(&mut self) {
        let await_acls = |forms: &Self, expected: Value| {
            eventually("the ACLs are as expected", || {
                let all: Vec<Value> =
                    serde_json::from_str(&forms.run("acl list -o json", "")).expect("JSON");
                let mut found: Vec<_> = all
                    .iter()
                    .map(|it| json!([it["permission"], it["name"], it["host"]]))
                    .collect();
                found.sort_by_key(Value::to_string);
                (Value::from(&found[..]) == expected).then_some(()).ok_or(format!("{found:?}"))
            });
        };
        let (allow, other_host) =
            (json!(["ALLOW", "secret", "*"]), json!(["DENY", "secret", "10.0.0.1"]));
        self.run("acl add eve read -t secret", "");
        self.run("acl add eve read -t secret --deny --host 10.0.0.1", "");
        self.visitor.go("access/rights");
        self.visitor.press("Create ACL");
        self.visitor.fill("Principal", " eve");
        self.visitor.choose("Permission", "deny");
        self.visitor.fill("Resource name", "secret ");
        self.visitor.answer("Create");
        await_acls(self, json!([allow, ["DENY", "secret", "*"], other_host]));

        let row = "tr:has-text('deny'):has-text('any')";
        self.visitor.act("click", json!({ "selector": format!("{row} button") }));
        self.visitor.answer("Delete");
        self.visitor.see("Deleted the ACL");
        await_acls(self, json!([allow, other_host]));
    }

    fn an_outdated_pipe_form_is_refused(&mut self) {
        self.visitor.go("pipes/http");
        self.visitor.see("There is no pipe http");

        self.run("topic create cards", "");
        let create = "pipe create copy -c from=cards -c to=copy";
        self.run(create, "");
        self.visitor.go("pipes/copy");
        self.visitor.press("Edit");
        self.visitor.see("Edit pipe copy");
        let words = create.split(' ').chain(["--replace", "-c", "step.1=mask .card"]);
        keld(&self.node.bootstrap(), &words.collect::<Vec<_>>(), "");
        self.visitor.answer("Save");
        self.visitor.see("Another user has changed this pipe");
        self.visitor.answer("Cancel");
        assert!(self.run("pipe explain copy", "").contains("mask .card"));
    }

    fn a_new_schema_version_keeps_numbers_and_references(&mut self) {
        let part = r#"{"type":"record","name":"Part","fields":[]}"#;
        self.run("schema register part - --format avro", part);
        let whole = r#"{"type":"record","name":"Whole","fields":[{"name":"part","type":"Part"},
            {"name":"id","type":"long","default":9007199254740993}]}"#;
        self.run("schema register whole - --format avro --reference Part=part:1", whole);

        self.visitor.go("schemas/whole");
        self.visitor.see("9007199254740993");
        self.visitor.press("New version");
        let script = "document.querySelector('dialog [name=schema]').value";
        let text = self.visitor.act("evaluate", json!({ "script": script }));
        let field = r#""fields": [{"name":"more","type":"int","default":0},"#;
        self.visitor.fill("Schema", &text.as_str().expect("text").replace(r#""fields": ["#, field));
        self.visitor.answer("Register");
        self.visitor.see("Registered the schema");

        let path = "/subjects/whole/versions/2";
        let (_, stored) = call(&registry(&self.node), "GET", path, &Value::Null).expect("read");
        assert!(stored["schema"].to_string().contains("9007199254740993"), "{stored}");
        assert_eq!(stored["references"][0]["subject"], "part");
    }

    fn the_audit_log_tells_its_states_apart(&mut self) {
        self.visitor.go("audit");
        self.visitor.see("The audit log is disabled");

        // Without auditing, this is an ordinary topic.
        let event =
            |allowed: bool| json!({ "event": "use", "principal": "User:eve", "allowed": allowed });
        let events = format!("{}\n{}", event(false), format!("{}\n", event(true)).repeat(249));
        self.run("produce _keld_audit", &events);
        self.visitor.act("key", json!({ "key": "r" }));
        self.visitor.see("100 events");
        let script =
            "const older = document.querySelector('p.center button'); older.click(); older.click()";
        self.visitor.act("evaluate", json!({ "script": script }));
        self.visitor.see("200 events");
        self.visitor.press("Load older");
        self.visitor.see("250 events");
        self.visitor.fill("Search principals, topics and changes", "denied");
        self.visitor.act("see", json!({ "text": "1 event", "exact": true }));
    }
}
