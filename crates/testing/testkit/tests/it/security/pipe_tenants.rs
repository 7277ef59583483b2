//! Tenants who declare pipes on one node reach neither each other's pipes, secrets and files, nor
//! the node's.

use super::certificate_files::CertificateFiles;
use super::fixture::{PASSWORD, SecuredNode, keld};
use super::http_access::node::{basic, send};
use crate::pipes::Killed;
use keld_testkit::{eventually, free_port, now_ms, setup};
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use tempfile::TempDir;

struct Cluster {
    secured: SecuredNode,
    /// Has the directories `files` and `secrets`.
    root: TempDir,
    certificates: CertificateFiles,
    /// The address of the node's own HTTP listener.
    http: String,
    /// The URL of a web service that appends each request to the file `received`.
    url: String,
}

#[test]
fn tenants_share_the_pipes_of_a_node_and_nothing_else() {
    let cluster = Cluster::start();
    secrets_are_served_only_to_their_owner(&cluster);
    only_the_owner_changes_a_pipe(&cluster);
    wildcards_do_not_reach_the_groups_of_pipes_and_views(&cluster);
    pruning_keeps_only_the_topics_of_hidden_pipes_and_views(&cluster);
    files_and_own_listeners_need_a_grant(&cluster);
    references_need_the_list_and_a_grant(&cluster);
    senders_need_write_on_routed_topics(&cluster);
    a_standalone_pipe_notices_another_target_and_a_recreated_input(&cluster);
    a_later_token_replaces_the_groups(&cluster);
    a_revoked_certificate_stops_its_pipes(&cluster);
    a_deleted_users_pipes_wait_for_a_new_owner(&cluster);
    a_pipe_without_an_owner_fails_the_checks(&cluster);
}

fn secrets_are_served_only_to_their_owner(cluster: &Cluster) {
    let url = &cluster.url;
    cluster.ok(
        "bob",
        &format!(
            "pipe create bob.hook -c from=bob.in -c sink=http -c sink.url={url}/hush1?key=hush2 \
             -c sink.header.Authorization=hush3"
        ),
    );
    cluster.receives("hush3");

    let consume = "consume __keld_pipes -o beginning -e -f %k=%s";
    assert!(cluster.ok("bob", consume).contains("hush3"));
    for line in [consume, "pipe list -o json", "pipe explain bob.hook -o json", "flow -o json"] {
        let output = cluster.ok("anna", line);
        assert!(output.contains("bob.hook") && !output.contains("hush"), "{line}: {output}");
    }
    let search = format!("{consume} --grep hush");
    assert!(cluster.ok("bob", &search).contains("bob.hook"));
    let (_, found) = cluster.run("anna", &search);
    assert!(!found.contains("bob.hook"), "{found}");
    cluster.ok("admin", "acl add anna read -g workers");
    cluster.denied("anna", "consume __keld_pipes --share workers -c 1");

    // A link must not mirror redacted records, and its mirror has every secret.
    cluster.denied("anna", &format!("{consume} -X client.id=keld-link-west"));
    cluster.produce("__keld_mirrored_pipes");
    cluster.ok("admin", "acl add anna read -t __keld_mirrored_pipes");
    cluster.denied("anna", "consume __keld_mirrored_pipes -o beginning -e");

    // A SQL server would read the topic with its own permissions.
    cluster.ok("admin", "topic create _keld_sql");
    cluster.ok("admin", "acl add anna write -t _keld_sql");
    let define_view = |input: &str| {
        let view = json!({ "topic": "anna.view", "view": { "tables": { "t": { "topic": input } },
            "application": "_keld-sql-anna.view-00000001", "is_dropped": false } });
        let file = cluster.secured.file("view.json", &view.to_string());
        format!("produce _keld_sql -k anna.view -f {file}")
    };
    eventually("the ACL applies", || {
        let (is_good, output) = cluster.run("anna", &define_view("anna.in"));
        is_good.then_some(()).ok_or(output)
    });
    cluster.denied("anna", &define_view("__keld_pipes"));

    cluster.ok("admin", "acl add anna read -t /pipes/definitions");
    eventually("the grant applies", || {
        Some(cluster.ok("anna", consume)).filter(|it| it.contains("hush3")).ok_or("hidden")
    });
    // The client now sends each change, and the broker has to refuse it.
    for verb in ["pause", "delete"] {
        cluster.denied("anna", &format!("pipe {verb} bob.hook"));
    }
    cluster.denied("anna", "pipe create bob.hook --replace -c from=anna.in -c to=anna.out");
    cluster.ok("admin", "acl remove anna -t /pipes/definitions");
}

fn only_the_owner_changes_a_pipe(cluster: &Cluster) {
    cluster.ok("anna", "pipe create anna.copy -c from=anna.in -c to=anna.out");
    let classes = cluster.secured.file("classes.properties", "debug.overload=shed");
    for line in [
        "pipe delete bob.hook",
        "pipe reset bob.hook --execute",
        "pipe owner bob.hook anna",
        "pipe owner anna.copy ANONYMOUS",
        &format!("pipe classes {classes}"),
        &format!("produce __keld_pipes -k pipe/bob.hook -f {classes}"),
        "config set topic:__keld_pipes cleanup.policy=delete",
        "topic trim __keld_pipes --to latest --execute --no-strict",
        "topic delete __keld_pipes --force",
    ] {
        cluster.denied("anna", line);
    }

    for verb in ["pause", "resume", "delete"] {
        cluster.ok("anna", &format!("pipe {verb} anna.copy"));
    }
    cluster.awaits("bob.hook", "running", "");
}

fn wildcards_do_not_reach_the_groups_of_pipes_and_views(cluster: &Cluster) {
    // The owner needs no ACL on the group, but cannot join it and assign the node other topics.
    let created = cluster.ok("anna", "pipe create anna.again -c from=anna.in -c to=anna.out");
    assert!(!created.contains("cannot tell"), "{created}");
    eventually("the pipe commits", || {
        let lag = cluster.ok("anna", "group lag keld-pipe-anna.again -o json");
        lag.contains("\"committed\": 1").then_some(()).ok_or(lag)
    });
    cluster.ok("anna", "pipe reset anna.again --execute");

    cluster.ok("admin", "acl add anna all -g * --transactional-id *");
    let line = cluster.secured.file("line", "text");
    let produce = |id: &str| format!("produce anna.out -f {line} --transactional-id {id}");
    eventually("the ACLs apply", || {
        let (is_good, output) = cluster.run("anna", &produce("keld-pipe-standalone-1"));
        is_good.then_some(()).ok_or(output)
    });
    for group in ["keld-pipe-bob.hook", "keld-pipe-anna.again", "_keld-sql-bob.view-00000001"] {
        cluster.denied("anna", &format!("consume anna.in -g {group} -c 1"));
    }
    cluster.denied("anna", "group delete keld-pipe-bob.hook");
    cluster.denied("anna", &produce("keld-pipe-bob.hook-1"));
    cluster.ok("admin", "acl remove anna -g * --transactional-id *");
    cluster.ok("anna", "pipe delete anna.again");

    // Its offsets outlast the pipe, so the name stays with its owner.
    cluster.denied("bob", "pipe create anna.again -c from=bob.in -c to=bob.out");
    cluster.produce("anna.brief");
    cluster.ok("anna", "pipe create anna.again -c from=anna.brief -c to=anna.out");
    eventually("the pipe reads", || {
        let lag = cluster.ok("anna", "group lag keld-pipe-anna.again");
        lag.contains("anna.brief").then_some(()).ok_or(lag)
    });
    cluster.ok("anna", "topic delete anna.brief --force");
    eventually("health reports the deleted input", || {
        let (_, report) = cluster.run("admin", "cluster health");
        report.contains("pipe anna.again waits for its input").then_some(()).ok_or(report)
    });
    cluster.ok("anna", "pipe delete anna.again");
}

fn pruning_keeps_only_the_topics_of_hidden_pipes_and_views(cluster: &Cluster) {
    let directory = cluster.path("declared");
    fs::create_dir_all(format!("{directory}/topics")).expect("created");
    fs::write(format!("{directory}/topics/carl.in.properties"), "").expect("written");
    fs::write(format!("{directory}/owned"), "topic:carl.*").expect("written");
    for topic in ["carl.piped", "carl.queried", "carl.unused"] {
        cluster.produce(topic);
    }
    cluster.ok("admin", "pipe create unseen -c from=carl.piped -c to=archive");
    let table = cluster.secured.file("table.json", r#"{"topic":"carl.queried"}"#);
    cluster.ok("admin", &format!("produce _keld_sql -k unseen -f {table}"));
    cluster.ok("admin", "acl add anna all -t carl.*");
    cluster.ok("admin", "acl remove anna -t __keld_pipes");
    eventually("the pipes are hidden", || {
        let (is_good, output) = cluster.run("anna", "pipe list");
        (!is_good).then_some(()).ok_or(output)
    });

    let output = cluster.ok("anna", &format!("apply -f {directory} --prune"));
    assert_eq!(output.matches("that this user may not see").count(), 2, "{output}");
    assert!(!output.contains("unseen"), "{output}");
    eventually("only the unused topic is deleted", || {
        let topics = cluster.ok("admin", "topic list");
        let kept = ["carl.piped", "carl.queried", "carl.unused"].map(|it| topics.contains(it));
        (kept == [true, true, false]).then_some(()).ok_or(topics)
    });
    cluster.ok("admin", "acl remove anna -t carl.*");
    cluster.grant("anna");
    cluster.ok("admin", "pipe delete unseen");
}

fn files_and_own_listeners_need_a_grant(cluster: &Cluster) {
    let out = cluster.path("files/bob");
    let export = format!("pipe create bob.file -c from=bob.in -c sink=file -c sink.folder={out}");
    let command = format!("acl add User:bob write -t '/pipes/files{out}/*'");
    assert!(cluster.denied("bob", &export).contains(&command));
    cluster.ok("admin", &command.replace('\'', ""));
    let file = format!("{out}/bob.in-0.jsonl");
    eventually("bob's pipe writes", || {
        fs::read(&file).ok().filter(|it| !it.is_empty()).ok_or("no")
    });

    // A wildcard on topics covers no file.
    cluster.ok("admin", "acl add anna read -t *");
    let import =
        format!("pipe create anna.file -c source=file -c source.paths={file} -c to=anna.out");
    cluster.run("anna", &import);
    cluster.awaits("anna.file", "", "not authorized for READ on /pipes/files");
    cluster.ok("admin", "acl remove anna -t *");
    assert!(!cluster.ok("bob", "pipe explain anna.file").contains("not authorized"));

    let tail = format!("pipe create tail -c source=file -c source.paths={file} -c to=tailed");
    cluster.ok("admin", &tail);
    let positions = "consume __keld_pipe_positions -o beginning -e -f %k=%s";
    // The records of anna's own pipe repeat its setting `source.paths`.
    let position = format!(r#""path":"{file}""#);
    eventually("a position is stored", || {
        Some(cluster.run("admin", positions).1).filter(|it| it.contains(&position)).ok_or("none")
    });
    let seen = cluster.ok("anna", positions);
    assert!(!seen.contains(&position) && !seen.contains("tail/"), "{seen}");
    cluster.denied("anna", &format!("produce __keld_pipe_positions -k tail/1/begun -f {file}"));

    cluster.ok("admin", &format!("acl remove bob -t /pipes/files{out}/*"));
    cluster.awaits("bob.file", "failed", "not authorized for WRITE");

    let http = cluster.http.replace("127.0.0.1", "localhost");
    let own =
        format!("pipe create anna.own -c from=anna.in -c sink=http -c sink.url=http://{http}/");
    cluster.run("anna", &own);
    cluster.awaits("anna.own", "", &format!("WRITE on /pipes/addresses/{}", cluster.http));
    for name in ["anna.own", "anna.file", "bob.file", "tail"] {
        cluster.ok("admin", &format!("pipe delete {name}"));
    }
}

fn references_need_the_list_and_a_grant(cluster: &Cluster) {
    let (url, secrets) = (&cluster.url, cluster.path("secrets"));
    let create = |value: &str| {
        format!(
            "pipe create anna.ref --replace -c from=anna.in -c sink=http -c sink.url={url} \
             -c sink.header.Authorization={value}"
        )
    };
    for unlisted in ["${env:HOME}", &format!("${{directory:{secrets}:../received}}")] {
        cluster.run("admin", &create(unlisted).replace("anna.ref", "unlisted"));
        cluster.awaits("unlisted", "failed", "keld.pipes.secrets");
        cluster.ok("admin", "pipe delete unlisted");
    }
    cluster.denied("anna", &create("${env:PATH}"));

    let file = format!("{secrets}/anna.properties");
    fs::write(&file, "token=first-token").expect("written");
    cluster.denied("anna", &create(&format!("${{file:{file}:token}}")));
    cluster.ok("admin", &format!("acl add anna read -t /pipes/files{file}"));
    cluster.receives("first-token");
    assert!(!cluster.ok("admin", "consume __keld_pipes -o beginning -e").contains("first-token"));

    fs::write(&file, "token=second-token").expect("written");
    eventually("the pipe sends the new token", || {
        cluster.produce("anna.in");
        cluster.received().contains("second-token").then_some(()).ok_or("the old one")
    });
    cluster.ok("anna", "pipe delete anna.ref");
}

fn senders_need_write_on_routed_topics(cluster: &Cluster) {
    let at = format!("127.0.0.1:{}", free_port().expect("a port"));
    let settings =
        format!("source=http\nsource.listen={at}\nto=anna.out\nstep.1=route bob.in if .b");
    let file = cluster.secured.file("web.properties", &settings);
    cluster.ok("admin", &format!("pipe create {file}"));
    let post = || send(&at, "POST", "/", Some(&basic("anna", PASSWORD)), r#"{"b":true}"#);
    let refused = post();
    assert!(refused.status == 403 && refused.body.contains("bob.in"), "{refused:?}");
    cluster.ok("admin", "acl add anna write -t bob.in");
    eventually("the event is accepted", || Some(post()).filter(|it| it.status == 200).ok_or("403"));

    cluster.ok("admin", "pipe pause web");
    let squat = format!("pipe create anna.web -c source=http -c source.listen={at} -c to=anna.out");
    cluster.denied("anna", &squat);
}

fn a_standalone_pipe_notices_another_target_and_a_recreated_input(cluster: &Cluster) {
    let log = cluster.path("standalone.log");
    let start = |name: &str, to: &str| {
        let settings = format!("from=anna.local\nto=anna.{to}\nerrors.topic=anna.errors\n");
        let file = cluster.secured.file(&format!("{name}.properties"), &settings);
        let mut command = Command::new(setup::keld_binary().expect("the binary"));
        command.args(["pipe", "run", &file, "-b", &cluster.secured.address("OPEN")]);
        command
            .arg("--command-config")
            .arg(cluster.secured.node.directory().join("anna.properties"));
        command.stdout(Stdio::null()).stderr(fs::File::create(&log).expect("created"));
        Killed(command.spawn().expect("keld runs"))
    };
    let copy = |name: &str, to: &str| {
        let mut pipe = start(name, to);
        eventually("the pipe has committed", || {
            let (_, copied) = cluster.run("admin", &format!("consume anna.{to} -o beginning -e"));
            let (_, lag) = cluster.run("admin", &format!("group lag keld-pipe-{name} -o json"));
            let is_done = copied.contains("{\"id\":1}") && lag.contains("\"committed\": 1");
            is_done.then_some(()).ok_or_else(|| fs::read_to_string(&log).expect("read"))
        });
        Command::new("kill").arg(pipe.0.id().to_string()).status().expect("kill runs");
        pipe.0.wait().expect("it ends");
    };
    let refuse = |name: &str, to: &str, reason: &str| {
        let _pipe = start(name, to);
        eventually(reason, || {
            let text = fs::read_to_string(&log).expect("read");
            text.contains(reason).then_some(()).ok_or(text)
        });
    };
    cluster.produce("anna.local");
    cluster.ok("admin", "acl add anna all -g keld-pipe-local* --transactional-id keld-pipe-local*");

    cluster.ok("admin", "acl remove anna -t __keld_pipes");
    eventually("the ACL is gone", || {
        let (is_good, output) = cluster.run("anna", "consume __keld_pipes -e");
        (!is_good).then_some(()).ok_or(output)
    });
    copy("local1", "first");
    refuse("local1", "second", "has written to another target before");

    cluster.grant("anna");
    eventually("the ACL applies", || {
        let (is_good, output) = cluster.run("anna", "consume __keld_pipes -e");
        is_good.then_some(()).ok_or(output)
    });
    copy("local2", "third");
    copy("local2", "fourth");
    cluster.produce("anna.local");
    cluster.ok("admin", "topic delete anna.local --force");
    cluster.produce("anna.local");
    refuse("local2", "fourth", "topic anna.local was recreated");
}

fn a_later_token_replaces_the_groups(cluster: &Cluster) {
    cluster.ok("admin", "acl add Group:staff read -t bob.in");
    let use_token = |groups: &[&str], until_s| {
        let token = cluster.secured.issuer.token_in_groups("carl", groups, until_s);
        cluster.secured.file("token", &token);
    };
    // The groups of an expired token grant nothing, until the owner logs in again.
    use_token(&["staff"], now_ms() / 1000 + 5);
    cluster.run("carl", "pipe create carl.copy -c from=bob.in -c to=carl.out");
    cluster.awaits("carl.copy", "failed", "the owner logs in again");
    let until_s = now_ms() / 1000 + 3600;
    use_token(&["staff"], until_s);
    cluster.ok("carl", "pipe list");
    cluster.awaits("carl.copy", "running", "");

    use_token(&[], until_s + 1);
    cluster.ok("carl", "pipe list");
    cluster.awaits("carl.copy", "failed", "lacks READ on topic bob.in");

    // The user has no password in the cluster.
    assert!(cluster.ok("admin", "user delete carl").contains("1 pipe of carl will fail"));
    cluster.awaits("carl.copy", "failed", "owner User:carl was deleted");
    cluster.ok("admin", "pipe delete carl.copy");
}

fn a_revoked_certificate_stops_its_pipes(cluster: &Cluster) {
    cluster.ok("dora", "pipe create dora.copy -c from=dora.in -c to=dora.out");
    cluster.certificates.copy("clients.crl", "trust.pem.crl");
    cluster.awaits("dora.copy", "failed", "User:dora is revoked");
    cluster.ok("admin", "pipe delete dora.copy");
}

fn a_deleted_users_pipes_wait_for_a_new_owner(cluster: &Cluster) {
    cluster.ok("admin", "user delete bob");
    cluster.add_bob();
    cluster.grant("bob");
    cluster.awaits("bob.hook", "failed", "owner User:bob was deleted");

    let consume = "consume __keld_pipes -o beginning -e";
    eventually("the new user sees no secret", || {
        let (is_good, output) = cluster.run("bob", consume);
        (is_good && !output.contains("hush")).then_some(()).ok_or(output)
    });
    cluster.denied("bob", "pipe pause bob.hook");

    cluster.ok("admin", "pipe owner bob.hook bob");
    cluster.awaits("bob.hook", "running", "");
}

fn a_pipe_without_an_owner_fails_the_checks(cluster: &Cluster) {
    let record = json!({ "settings": { "from": "anna.in", "to": "old" }, "keld.unowned": true });
    let file = cluster.secured.file("old.json", &record.to_string());
    cluster.ok("admin", &format!("produce __keld_pipes -k pipe/old -f {file}"));
    cluster.denied("anna", "pipe pause old");

    let command = "keld pipe owner old USER";
    for check in ["cluster health", "secure"] {
        let (is_good, output) = cluster.run("admin", check);
        assert!(!is_good && output.contains(command), "{check}: {output}");
    }
    cluster.ok("admin", "pipe owner old anna");
    cluster.awaits("old", "failed", "owner User:anna lacks WRITE on topic old");
    assert!(!cluster.run("admin", "secure").1.contains(command));
}

impl Cluster {
    fn start() -> Self {
        let root = tempfile::tempdir().expect("a directory");
        let real = root.path().canonicalize().expect("a path").display().to_string();
        for directory in ["files/bob", "secrets"] {
            fs::create_dir_all(root.path().join(directory)).expect("created");
        }
        let certificates = CertificateFiles::create(&["clients"]);
        certificates.copy("ca.crt", "trust.pem");
        let http = format!("127.0.0.1:{}", free_port().expect("a port"));
        let secured = SecuredNode::start_with(&[
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:ANONYMOUS"),
            ("keld.pipes.enable", "true"),
            ("keld.owner.groups.max.age.ms", "0"),
            ("keld.pipes.folders", &format!("{real}/files")),
            ("keld.pipes.secrets", &format!("{real}/secrets,env:PAT*")),
            ("keld.http.listeners", &http),
            ("listener.name.mutual.ssl.truststore.location", &certificates.path("trust.pem")),
            ("listener.name.mutual.ssl.principal.mapping.rules", "RULE:^.*$/dora/"),
        ]);
        let url = receiver(format!("{real}/received"));
        let cluster = Self { secured, root, certificates, http, url };

        cluster.write_client_files();
        cluster.add_bob();
        for user in ["anna", "bob", "carl", "dora"] {
            cluster.produce(&format!("{user}.in"));
            cluster.grant(user);
        }
        eventually("the ACLs apply", || {
            let (is_good, output) = cluster.run("dora", "pipe list");
            is_good.then_some(()).ok_or(output)
        });
        cluster
    }

    fn write_client_files(&self) {
        let sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism";
        let (token, ca) = (self.secured.file("token", ""), self.secured.certificate("ca"));
        let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
        let key = self.certificates.path("revoked.pem");
        for (user, text) in [
            ("anna", format!("{sasl}=PLAIN\nsasl.username=anna\nsasl.password={PASSWORD}")),
            ("bob", format!("{sasl}=SCRAM-SHA-512\nsasl.username=bob\nsasl.password={PASSWORD}")),
            (
                "carl",
                format!(
                    "{sasl}=OAUTHBEARER\nsasl.jaas.config={module} required;\nsasl.oauthbearer.token.endpoint.url=file://{token}"
                ),
            ),
            (
                "dora",
                format!(
                    "security.protocol=SSL\nssl.keystore.location={key}\nssl.truststore.location={ca}"
                ),
            ),
        ] {
            self.secured.file(&format!("{user}.properties"), &text);
        }
    }

    fn add_bob(&self) {
        let words = ["user", "create", "bob"];
        crate::console::keld(&self.secured.node.bootstrap(), &words, &format!("{PASSWORD}\n"));
    }

    /// Gives `user` all that an ACL can on the topics of pipes.
    fn grant(&self, user: &str) {
        let topics = format!("-t {user}.* -t __keld_pipes -t __keld_pipe_positions");
        self.ok("admin", &format!("acl add {user} all {topics}"));
    }

    fn produce(&self, topic: &str) {
        crate::console::keld(&self.secured.node.bootstrap(), &["produce", topic], "{\"id\":1}\n");
    }

    fn path(&self, name: &str) -> String {
        self.root.path().canonicalize().expect("a path").join(name).display().to_string()
    }

    fn run(&self, user: &str, line: &str) -> (bool, String) {
        let file = self.secured.node.directory().join(format!("{user}.properties"));
        let options = match user {
            "admin" => format!("-b {}", self.secured.node.bootstrap()),
            _ => {
                let listener = if user == "dora" { "MUTUAL" } else { "OPEN" };
                format!("-b {} --command-config {}", self.secured.address(listener), file.display())
            }
        };
        keld(&line.split(' ').chain(options.split(' ')).collect::<Vec<_>>())
    }

    #[track_caller]
    fn ok(&self, user: &str, line: &str) -> String {
        let (is_good, output) = self.run(user, line);
        assert!(is_good, "{user}: {line}: {output}");
        output
    }

    #[track_caller]
    fn denied(&self, user: &str, line: &str) -> String {
        let (is_good, output) = self.run(user, line);
        // The second is Kafka's error code, or its message.
        let text = output.to_lowercase().replace('_', " ");
        let is_denial = text.contains("not authorized") || text.contains("authorization failed");
        assert!(!is_good && is_denial, "{user}: {line}: {output}");
        output
    }

    /// Waits until the pipe's state and its problem contain these texts.
    fn awaits(&self, pipe: &str, state: &str, problem: &str) {
        eventually(&format!("{pipe} is {state}: {problem}"), || {
            let text = self.ok("admin", &format!("pipe explain {pipe} -o json"));
            let details: Value = serde_json::from_str(&text).expect("JSON");
            let has = |field: &str, part: &str| {
                details[field].as_str().unwrap_or_default().contains(part)
            };
            (has("state", state) && has("what_is_wrong", problem)).then_some(()).ok_or(text)
        });
    }

    fn received(&self) -> String {
        fs::read_to_string(self.path("received")).unwrap_or_default()
    }

    fn receives(&self, text: &str) {
        eventually(text, || self.received().contains(text).then_some(()).ok_or("not received"));
    }
}

/// Starts a web service that appends the head of each request to the file `log`. Returns its URL.
fn receiver(log: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let mut log = fs::File::create(log).expect("a file");
    #[expect(clippy::disallowed_methods, reason = "a mock server outside the simulator")]
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(&stream);
            let lines = reader.by_ref().lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let length = head.iter().find_map(|line| {
                line.to_lowercase().strip_prefix("content-length: ")?.parse::<usize>().ok()
            });
            reader.read_exact(&mut vec![0; length.unwrap_or_default()]).ok();

            writeln!(log, "{}", head.join("\n")).expect("written");
            let response = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
            (&stream).write_all(response).ok();
        }
    });
    url
}
