//! Tests that a pipe runs with the ACLs of the user who created it, regardless of how its
//! definition record was written.

use super::fixture::{PASSWORD, SecuredNode};
use crate::transactions::commands::keld;
use keld_testkit::{eventually, free_port};
use serde_json::{Value, json};

#[test]
fn a_pipe_stops_and_resumes_with_the_permissions_of_its_owner() {
    let http = format!("127.0.0.1:{}", free_port().expect("a port"));
    let secured = SecuredNode::start_with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
        ("keld.pipes.enable", "true"),
        ("keld.http.listeners", &http),
        ("keld.http.access.control", "registry,connect,sources"),
    ]);
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    let admin =
        |line| keld(&secured.node, &words(line), "").unwrap_or_else(|it| panic!("{line}: {it}"));
    let produce =
        |topic: &str, line: &str| keld(&secured.node, &["produce", topic], line).expect("written");
    let login = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=anna\nsasl.password={PASSWORD}\n"
    );
    let (login, address) = (secured.file("anna.properties", &login), secured.address("OPEN"));
    let anna = |words: &[&str]| {
        super::fixture::keld(&[words, &["-b", &address, "--command-config", &login]].concat()).1
    };
    let await_status = |pipe: &str, state: &str, problem: &str| {
        eventually(&format!("{pipe} is {state}: {problem}"), || {
            let text = keld(&secured.node, &["pipe", "explain", pipe, "-o", "json"], "")?;
            let details: Value = serde_json::from_str(&text).expect("JSON");
            let found = details["what_is_wrong"].as_str().unwrap_or_default();
            (details["state"] == state && found.contains(problem)).then_some(()).ok_or(text)
        });
    };
    let consume = |topic: &str| {
        keld(&secured.node, &["consume", topic, "-o", "beginning", "-e", "--read-committed"], "")
    };
    let await_records = |topic: &str, expected: &str| {
        eventually(&format!("{topic} has {expected:?}"), || {
            consume(topic).and_then(|found| (found == expected).then_some(()).ok_or(found))
        });
    };
    for topic in ["orders", "salaries"] {
        produce(topic, "1\n");
    }
    admin("topic create anna-copy");
    admin("pipe create by-admin -c from=salaries -c to=backup");
    admin("acl add anna read,write -t __keld_pipes -t anna-*");
    admin("acl add anna read -t orders");
    admin("acl add anna describe --cluster");
    let quota = words(
        "kafka-configs --alter --user anna --client-defaults --add-config producer_byte_rate=1000000",
    );
    let bootstrap = secured.node.bootstrap();
    let (is_set, output) =
        super::fixture::keld(&[&quota[..], &["--bootstrap-server", &bootstrap]].concat());
    assert!(is_set, "{output}");
    eventually("the ACLs apply", || {
        let output = anna(&words("pipe create anna-copy -c from=orders -c to=anna-copy"));
        output.contains("runs on").then_some(()).ok_or(output)
    });
    assert!(admin("pipe explain anna-copy").contains("owner: User:anna"));
    await_records("anna-copy", "1\n");
    let metrics = crate::dashboards::scrape(&http, "/metrics");
    let usage = r#"{quota="producer_byte_rate",user="anna",client_id="keld-pipes"#;
    assert!(metrics.contains(usage), "{metrics}");

    admin("acl add anna read -t orders --deny");
    await_status("anna-copy", "failed", "owner User:anna lacks READ on topic orders");
    produce("orders", "2\n");
    admin("pipe pause anna-copy");
    admin("pipe resume anna-copy");
    await_status("anna-copy", "failed", "owner User:anna lacks READ on topic orders");
    assert_eq!(consume("anna-copy").as_deref(), Ok("1\n"));
    admin("acl remove anna -t orders");
    admin("acl add anna read -t orders");
    await_records("anna-copy", "1\n2\n");

    for (pipe, setting, problem) in [
        ("anna-1", "step.1=route salaries if .a", "lacks WRITE on topic salaries"),
        ("anna-2", "errors.topic=salaries", "lacks WRITE on topic salaries"),
        ("anna-3", "step.1=enrich salaries by .a as .b", "lacks READ on topic salaries"),
        ("anna-7", "step.1=convert salaries-value", "on topic /subjects/salaries-value"),
        ("anna-4", "to=anna-new", "lacks CREATE on topic anna-new"),
    ] {
        let create = words("pipe create -c from=orders -c to=anna-copy --no-strict");
        anna(&[&create[..], &[pipe, "-c", setting]].concat());
        await_status(pipe, "failed", problem);
    }

    // A tenant can redrive its own pipe, but cannot read the key of another's dead letters.
    let failing = ["-c", "step.1=compute .a = 1", "--no-strict"];
    let create = words("pipe create other -c from=salaries -c to=backup");
    keld(&secured.node, &[&create[..], &failing].concat(), "").expect("created");
    admin("topic create anna-8-errors");
    admin("acl add anna read -g anna-*");
    anna(&[&words("pipe create anna-8 -c from=orders -c to=anna-copy")[..], &failing].concat());
    await_records("anna-8-errors", "1\n2\n");
    await_records("other-errors", "1\n");
    let output = anna(&words("topic redrive anna-8-errors --execute"));
    assert!(output.contains("pipe anna-8 rejected 2 records again"), "{output}");
    let keys = anna(&words("consume __keld_pipes -o beginning -e -f %k=%s;"));
    assert!(
        keys.contains("letter-key/anna-8=\"") && !keys.contains("letter-key/other=\""),
        "{keys}"
    );

    // A pattern does not match the topics that the owner may not read.
    anna(&words("pipe create anna-6 -c from=sal* -c sink=file -c sink.folder=/unused --no-strict"));
    await_status("anna-6", "running", "`from` matches no topic");

    // Neither a replacement nor a handwritten record borrows the administrator's permissions.
    let replace = "pipe create by-admin --replace -c from=salaries -c to=anna-copy --no-strict";
    assert!(anna(&words(replace)).contains("not authorized for pipe by-admin"));
    let record = json!({ "settings": { "from": "salaries", "to": "anna-copy" }, "keld.unowned": true,
        "keld.owner": { "principal": "User:ANONYMOUS", "host": "127.0.0.1" } });
    let file = secured.file("record.json", &record.to_string());
    let headers = words("-H keld.writer.principal=User:ANONYMOUS -H keld.writer.admin=true");
    let produce = ["produce", "__keld_pipes", "-k", "pipe/anna-5", "-f", &file];
    assert!(anna(&[&produce[..], &headers[..]].concat()).contains("not authorized"));
    assert!(!admin("pipe list").contains("anna-5"));
    assert_eq!(consume("anna-copy").as_deref(), Ok("1\n2\n"));

    // These commands get the pipes' credentials only as a user who may read them.
    admin("acl add anna read -t __keld_pipes --deny");
    for line in ["pipe verify anna-6", "pipe resync salaries"] {
        eventually(&format!("{line} is denied"), || {
            let output = anna(&words(line));
            output.contains("__keld_pipes").then_some(()).ok_or(output)
        });
    }
}
