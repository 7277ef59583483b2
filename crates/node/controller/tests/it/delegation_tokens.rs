//! The lifecycle of delegation tokens.

use crate::cluster::Cluster;
use bytes::Bytes;
use keld_controller::{Command, Reply, Token, TokenCommand};
use keld_types::{ErrorCode, Principal};
use std::time::Duration;

const OPTIONS: [(&str, &str); 4] = [
    ("delegation.token.secret.key", "key"),
    ("delegation.token.max.lifetime.ms", "10000"),
    ("delegation.token.expiry.time.ms", "3000"),
    ("delegation.token.expiry.check.interval.ms", "1000"),
];

fn user(name: &str) -> Principal {
    Principal::new("User", name)
}

fn create(cluster: &mut Cluster, lifetime_ms: i64) -> Result<Box<Token>, ErrorCode> {
    let (owner, requester) = (user("anna"), user("root"));
    let renewers = vec![user("bob")];
    let command = TokenCommand::Create { owner, requester, renewers, lifetime_ms };
    change(cluster, command)
}

fn change(cluster: &mut Cluster, command: TokenCommand) -> Result<Box<Token>, ErrorCode> {
    match cluster.decide(Command::ChangeToken(command)).reply {
        Reply::Token(changed) => changed,
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_the_owner_or_a_renewer_can_renew_a_token_and_only_before_it_expires() {
    let mut cluster = Cluster::empty(false, &OPTIONS);
    let token = create(&mut cluster, -1).expect("a token");
    let record = &token.record;
    assert_eq!((&*record.owner, &*record.requester), ("User:anna", "User:root"));
    let times = (record.issue_timestamp, record.expiration_timestamp, record.max_timestamp);
    assert_eq!(times, (1_000_000, 1_003_000, 1_010_000));
    let short = create(&mut cluster, 2000).expect("a token").record;
    assert_eq!((short.expiration_timestamp, short.max_timestamp), (1_002_000, 1_002_000));
    assert!(!format!("{token:?}").contains("secret"), "{token:?}");

    let renew = |secret: &Bytes, who: &str, period_ms| {
        let (secret, requester) = (secret.clone(), user(who));
        TokenCommand::Renew { secret, requester, period_ms }
    };
    let ends = |changed: Result<Box<Token>, ErrorCode>| {
        changed.map(|token| token.record.expiration_timestamp)
    };
    cluster.wall_ms += 2000;
    let mut renewed = |who, period| ends(change(&mut cluster, renew(&token.secret, who, period)));
    assert_eq!(renewed("bob", -1), Ok(1_005_000));
    assert_eq!(renewed("anna", 500), Ok(1_002_500));
    assert_eq!(renewed("anna", 99_999), Ok(1_005_000));
    assert_eq!(renewed("root", -1), Err(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH));
    let unknown = change(&mut cluster, renew(&Bytes::from_static(b"x"), "anna", -1));
    assert_eq!(ends(unknown), Err(ErrorCode::DELEGATION_TOKEN_NOT_FOUND));
    cluster.wall_ms += 3001;
    let late = change(&mut cluster, renew(&token.secret, "anna", -1));
    assert_eq!(ends(late), Err(ErrorCode::DELEGATION_TOKEN_EXPIRED));
}

#[test]
fn tokens_are_removed_on_request_or_at_their_expiry_time() {
    let mut cluster = Cluster::empty(false, &OPTIONS);
    let [first, second] = [0; 2].map(|_| create(&mut cluster, -1).expect("a token"));
    let expire = |token: &Token, period_ms| {
        let (secret, requester) = (token.secret.clone(), user("anna"));
        TokenCommand::Expire { secret, requester, period_ms }
    };
    let gone = change(&mut cluster, expire(&first, -1)).expect("it ends");
    assert_eq!(gone.record.expiration_timestamp, -1);
    assert_eq!(cluster.image.delegation_tokens.len(), 1);
    let later = change(&mut cluster, expire(&second, 1500)).expect("it ends later");
    assert_eq!(later.record.expiration_timestamp, 1_001_500);
    for (wall_ms, left) in [(1_001_500, 1), (1_001_501, 0)] {
        (cluster.wall_ms, cluster.now) = (wall_ms, cluster.now + Duration::from_secs(2));
        cluster.decide(Command::Tick);
        assert_eq!(cluster.image.delegation_tokens.len(), left, "at {wall_ms}");
    }
}

#[test]
fn delegation_tokens_are_disabled_without_a_secret_key() {
    let mut cluster = Cluster::empty(false, &[]);
    let refused = create(&mut cluster, -1).map(|_| ());
    assert_eq!(refused, Err(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED));
}
