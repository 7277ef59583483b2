//! Tests of changing and replaying the stored pipes.

use super::*;
use crate::pipe::Kind;

const WEB: Kind = Kind { name: "web", about: "", settings: &[] };
const COPY: Kind = Kind { name: "topic", about: "", settings: &[] };
const KINDS: ConnectorTypes = ConnectorTypes { sources: &[&WEB], sinks: &[&COPY] };

fn settings(text: &str) -> BTreeMap<String, String> {
    let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn declare(name: &str, text: &str, is_replaced: bool) -> Change {
    Change::Declare { name: name.to_owned(), settings: settings(text), is_replaced }
}

/// Applies `change` to `state`, and returns the number of `__keld_pipes` records that it
/// produced.
fn change(state: &mut State, change: &Change) -> Result<usize, String> {
    let records = state.decide(change, KINDS)?;
    for (key, value) in &records {
        state.apply(Some(key), value.as_deref()).expect("readable");
    }
    Ok(records.len())
}

#[test]
fn changes_are_replayed_from_their_records() {
    let mut state = State::default();
    assert_eq!(change(&mut state, &declare("a", "source=web", false)), Ok(1));
    assert_eq!(change(&mut state, &declare("a", "source=web", false)), Ok(0), "as it is");
    let other = "pipe a already exists with different settings".to_owned();
    assert_eq!(change(&mut state, &declare("a", "source=web to=x", false)), Err(other));
    assert_eq!(change(&mut state, &Change::Pause("a".to_owned())), Ok(1));
    assert_eq!(change(&mut state, &declare("a", "source=web to=x", true)), Ok(1));
    assert!(state.pipes["a"].is_paused, "it stays so");
    assert_eq!(change(&mut state, &Change::Stop("a".to_owned())), Ok(1));
    assert!(state.stopped.contains("a") && state.pipes["a"].is_paused);
    assert_eq!(change(&mut state, &Change::Resume("a".to_owned())), Ok(1));
    let counts = [("debug".to_owned(), Counts { written: 5, shed: 7, ..Counts::default() })];
    let status = Status {
        state: "failed".to_owned(),
        reason: "no room".to_owned(),
        since_ms: 5,
        restarts: 2,
        at: vec!["127.0.0.1:1".to_owned()],
        counts: counts.into(),
        ..Status::default()
    };
    let (key, value) = status.record("a", "1");
    let stored = r#"{"state":"failed","reason":"no room","since":5,"restarts":2,"at":["127.0.0.1:1"],"counts":{"debug":{"written":5,"filtered":0,"sampled":0,"shed":7,"errors":0}}}"#;
    assert_eq!(value.as_deref(), Some(stored.as_bytes()));
    let stored =
        br#"{"settings":{"edition":"5","source":"web","to":"x"},"kept":{},"paused":false}"#;
    let record = PipeRecord::new(&state.pipes["a"], false, None).keyed("a");
    assert_eq!(record.1.as_deref(), Some(&stored[..]));
    state.apply(Some(&key), value.as_deref()).expect("a status");
    assert_eq!(state.statuses[&("a".to_owned(), "1".to_owned())], status);
    assert_eq!(change(&mut state, &Change::Delete("a".to_owned())), Ok(2), "with its status");
    assert_eq!(state, State::default());
    let gone = change(&mut state, &Change::Pause("a".to_owned()));
    assert_eq!(gone, Err("pipe a does not exist".to_owned()));
}

#[test]
fn topic_to_topic_pipes_cannot_form_a_loop() {
    let mut state = State::default();
    assert_eq!(change(&mut state, &declare("one", "from=a to=b", false)), Ok(1));
    assert_eq!(change(&mut state, &declare("two", "from=x,b to=c", false)), Ok(1));
    for (text, reason) in [
        ("from=d to=d", "topic d would loop back to it through new:"),
        ("from=d to=e errors.topic=d", "topic d would loop"),
        ("from=c to=a", "topic c would loop back to it through new, one, two:"),
        ("from=one-errors to=a", "topic one-errors would loop"),
    ] {
        let error = change(&mut state, &declare("new", text, false)).expect_err(text);
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(change(&mut state, &declare("one", "from=c to=a", true)), Ok(1), "replaced");
}

#[test]
fn a_loop_is_found_through_a_list_of_inputs_with_spaces() {
    let mut state = State::default();
    let mut spaced = settings("to=b");
    spaced.insert("from".to_owned(), " x , a ,".to_owned());
    let first = Change::Declare { name: "one".to_owned(), settings: spaced, is_replaced: false };
    assert_eq!(change(&mut state, &first), Ok(1));
    let error = change(&mut state, &declare("two", "from=b to=a", false)).expect_err("a loop");
    assert!(error.contains("through two, one:"), "{error}");
}

#[test]
fn a_class_in_use_cannot_be_removed() {
    let mut state = State::default();
    let classes = |text: &str| Change::Classes(settings(text));
    assert!(change(&mut state, &declare("a", "source=web class=own", false)).is_err());
    assert_eq!(change(&mut state, &classes("own.levels=audit")), Ok(1));
    assert_eq!(change(&mut state, &declare("a", "source=web class=own", false)), Ok(1));
    let refused = change(&mut state, &classes("")).expect_err("it is named");
    assert!(refused.starts_with("pipe a: unknown class own"), "{refused}");
}

#[test]
fn malformed_records_leave_the_state_unchanged() {
    let mut state = State::default();
    for (key, value) in [
        (&b"pipe/a"[..], Some(&b"{"[..])),
        (b"later/a", Some(b"{}")),
        (b"classes", Some(br#"{"settings":{"x":"y"}}"#)),
        (b"status/a", None),
        (b"\xff", None),
    ] {
        assert!(state.apply(Some(key), value).is_err(), "{key:?}");
    }
    assert_eq!(state, State::default());
}

fn user(name: &str, is_admin: bool) -> Requester {
    let login = crate::Login { time_ms: 1, ..crate::Login::default() };
    Requester { user: Owner { login, ..Owner::named(&format!("User:{name}")) }, is_admin }
}

/// Applies `change` as if `writer` had written it, on behalf of `requester` if given. Returns the
/// names of the users whose ACLs then limit the pipe `a`.
fn change_as(
    state: &mut State,
    change: &Change,
    writer: &Requester,
    requester: Option<&Requester>,
) -> Result<String, ChangeError> {
    for (key, value) in state.decide_for(change, KINDS, requester)? {
        state.apply_written_by(Some(&key), value.as_deref(), Some(writer)).expect("readable");
    }
    let users = state.owners.get("a").into_iter().flat_map(Ownership::users);
    Ok(users.map(|it| it.principal.replace("User:", "")).collect::<Vec<_>>().join(" "))
}

#[test]
fn no_change_gives_a_pipe_permissions_that_its_author_lacks() {
    let (admin, anna, bob) = (user("admin", true), user("anna", false), user("bob", false));
    let (pause, resume) = (Change::Pause("a".to_owned()), Change::Resume("a".to_owned()));
    let mut state = State::default();
    change(&mut state, &declare("a", "source=web", false)).expect("declared without an authorizer");
    for (change, writer, expected) in [
        (&pause, &admin, ""),
        (&resume, &admin, ""),
        (&pause, &bob, "bob"),
        (&declare("a", "source=web to=x", true), &anna, "anna"),
        (&resume, &admin, "anna"),
        (&pause, &bob, "anna bob"),
        (&resume, &anna, "anna bob"),
        (&declare("a", "source=web to=x", true), &anna, "anna"),
        (&declare("a", "source=web keld.owner=User:admin", true), &bob, "admin bob"),
        (&pause, &admin, "admin bob"),
        (&declare("a", "source=web keld.owner=User:anna", true), &admin, "anna"),
    ] {
        assert_eq!(
            change_as(&mut state, change, writer, None).as_deref(),
            Ok(expected),
            "{change:?}"
        );
    }
    let forged = br#"{"keld.owner":{"principal":"User:bob","groups":["admins"],"host":"::1"}}"#;
    state.apply_written_by(Some(b"pipe/a"), Some(forged), Some(&bob)).expect("readable");
    assert_eq!(state.owners["a"], Ownership::of(bob.user));
}

#[test]
fn a_service_declares_pipes_for_its_caller() {
    let (node, anna, bob) = (user("node", true), user("anna", false), user("bob", false));
    let mut state = State::default();
    let mut by =
        |text, caller| change_as(&mut state, &declare("a", text, true), &node, Some(caller));
    assert_eq!(by("source=web", &anna).as_deref(), Ok("anna"));
    assert!(matches!(by("source=web to=x", &bob), Err(ChangeError::NotOwner { .. })));
    assert!(matches!(by("source=web keld.owner=User:bob", &anna), Err(ChangeError::OtherOwner(_))));
    assert_eq!(by("source=web keld.owner=User:bob", &node).as_deref(), Ok("bob"));
}

/// A user who may read the topic `shared`, and run the pipe `local`.
struct Tenant(Requester);

impl PipeUser for Tenant {
    fn principal(&self) -> &str {
        &self.0.user.principal
    }

    fn reads(&self, topic: &str) -> bool {
        topic == "shared"
    }

    fn deletes(&self, _topic: &str) -> bool {
        false
    }

    fn configures(&self, _topic: &str) -> bool {
        false
    }

    fn runs(&self, pipe: &str, _worker: &str) -> bool {
        pipe == "local"
    }

    fn commits(&self, pipe: &str) -> bool {
        pipe == "local"
    }
}

/// Bob's pipe `b`, Anna's `a` from before the grants for files, and the ownerless `c`.
fn shared_state() -> State {
    let mut state = State::default();
    let mut unchecked = user("anna", false);
    unchecked.user.login.time_ms = 0;
    let value = br#"{"settings":{"source":"web","source.listen":"a:80"},"kept":{}}"#;
    for (key, writer) in
        [("pipe/a", Some(unchecked)), ("pipe/b", Some(user("bob", false))), ("pipe/c", None)]
    {
        state
            .apply_written_by(Some(key.as_bytes()), Some(value), writer.as_ref())
            .expect("readable");
    }
    state
}

#[test]
fn a_tenant_writes_only_the_records_of_her_own_pipes() {
    let (state, anna) = (shared_state(), Tenant(user("anna", false)));
    let same = r#"{"settings":{"source":"web","source.listen":"a:80"},"kept":{},"keld.keeps.access":true,
        "keld.owner":{"principal":"User:anna","host":"::1"}}"#;
    let other = same.replace(r#""kept":{}"#, r#""kept":{"source.paths":"/x"}"#);
    for (key, value, is_admitted) in [
        ("pipe/new", Some("{}"), true),
        ("pipe/a", None, true),
        ("status/a/1", None, true),
        ("resync/a/t", Some("1"), true),
        ("pipe/a", Some(same), true),
        ("pipe/a", Some(other.as_str()), false),
        ("pipe/b", Some("{}"), false),
        ("pipe/b", None, false),
        ("pipe/c", None, false),
        ("pipe/b/1", Some("{}"), false),
        ("pipe/new", Some("{"), false),
        ("pipe/new", Some(r#"{"keld.owner":{"principal":"User:bob","host":"::1"}}"#), false),
        ("pipe/new", Some(r#"{"settings":{"source":"web","source.listen":"b:80"}}"#), false),
        ("status/a/1", Some("{}"), false),
        ("status/b/1", None, false),
        ("checkpoints/b", None, false),
        ("checkpoints/new", Some("{}"), false),
        ("checkpoints/local", Some("{}"), true),
        ("progress/new", Some("{}"), false),
        ("progress/local", Some("{}"), true),
        ("gap/b/t", Some("{}"), false),
        ("resync/b/t", Some("1"), false),
        ("classes", None, false),
        ("class-topic/t", Some("{}"), false),
        ("origin/t", Some("{}"), false),
        ("deleted/a/User:anna", Some("{}"), true),
        ("deleted/a/User:bob", None, false),
        ("deleted/a/", Some("{}"), false),
    ] {
        let admitted = state.admit((key, value.map(str::as_bytes)), &anna.0, &anna, KINDS);
        assert_eq!(admitted.is_ok(), is_admitted, "{key} {value:?}: {admitted:?}");
    }
}

#[test]
fn a_position_belongs_to_the_owner_of_its_pipe() {
    let (state, anna) = (shared_state(), Tenant(user("anna", false)));
    for (key, expected) in [
        ("a/1/file", (true, true)),
        ("local/laptop/file", (true, true)),
        ("b/1/file", (false, false)),
        ("b/*/place", (false, false)),
        ("b/*/table/salaries", (false, false)),
        ("b/*/table/shared", (true, false)),
        ("deleted/1/file", (false, false)),
    ] {
        let access = (state.may_read_position(key, &anna), state.may_write_position(key, &anna));
        assert_eq!(access, expected, "{key}");
    }
}

#[test]
fn a_stored_pipe_keeps_its_access_until_it_is_replaced() {
    let (mut state, anna) = (shared_state(), user("anna", false));
    assert!(!state.owners["b"].keeps_access);
    for (change, is_kept) in [
        (Change::Pause("a".to_owned()), true),
        (Change::Resume("a".to_owned()), true),
        (declare("a", "source=web to=x", true), false),
    ] {
        change_as(&mut state, &change, &anna, None).expect("changed");
        assert_eq!(state.owners["a"].keeps_access, is_kept, "{change:?}");
    }
}
