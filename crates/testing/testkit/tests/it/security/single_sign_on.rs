//! The console's single sign-on in Chromium, against `oidc-provider` on loopback.

use std::process::Command;

use keld_testkit::{Broker, Driver, NodeOptions, TestNode, eventually, free_port, setup};
use serde_json::{Value, json};

use super::fixture::{PASSWORD, SecuredNode};
use crate::console::{Visitor, ask, keld};

/// The console's OAuth client secret. It contains characters that must be encoded when it is sent
/// with HTTP Basic authentication.
const CLIENT_SECRET: &str = "a secret:+%&";
const SSO_BUTTON: &str = "Continue with single sign-on";

/// The two parties of a single sign-on test: a browser session on the console, and the test's
/// identity provider.
struct SignOn {
    visitor: Visitor,
    provider: Driver,
}

impl SignOn {
    /// Presses the button `name` on the identity provider's page in the browser.
    fn press_at_provider(&mut self, name: &str) {
        self.visitor.act("press", json!({ "name": name }));
    }

    fn log_in(&mut self, user: &str, button: &str) {
        self.visitor.press(SSO_BUTTON);
        self.visitor.fill("Account", user);
        self.press_at_provider(button);
    }

    fn log_out(&mut self) {
        self.visitor.act("press", json!({ "name": "Log out", "within": "#side" }));
        self.press_at_provider("End session");
        self.visitor.see(SSO_BUTTON);
    }

    fn evaluate(&mut self, script: &str) -> Value {
        self.visitor.act("evaluate", json!({ "script": script }))
    }

    fn count(&mut self, event: &str) -> u64 {
        self.provider.call("counts", json!({}))[event].as_u64().expect("a count")
    }
}

fn start_provider(clients: &Value) -> (Driver, String) {
    let mut command = Command::new("node");
    command.arg(setup::oidc_provider().expect("the provider"));
    let mut provider = Driver::start("oidc-provider", command).expect("the provider");
    let issuer = provider.call("start", json!({ "clients": clients }));
    (provider, issuer.as_str().expect("a URL").to_owned())
}

#[test]
fn users_log_in_at_the_provider_and_act_under_their_own_acls() {
    let [secured_at, open_at] =
        [(); 2].map(|()| format!("localhost:{}", free_port().expect("a port")));
    let [secured_url, open_url] = [&secured_at, &open_at].map(|at| format!("http://{at}/console/"));
    let (provider, issuer) = start_provider(&json!([
        { "client_id": "confidential", "client_secret": CLIENT_SECRET,
          "redirect_uris": [secured_url], "post_logout_redirect_uris": [secured_url] },
        { "client_id": "public", "token_endpoint_auth_method": "none", "redirect_uris": [open_url] },
    ]));
    let secured = SecuredNode::start_with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
        ("keld.http.listeners", &secured_at.replace("localhost", "127.0.0.1")),
        ("keld.console.oidc.issuer", &issuer),
        ("keld.console.oidc.client.id", "confidential"),
        ("keld.console.oidc.client.secret", CLIENT_SECRET),
        ("keld.console.oidc.redirect.uri", &secured_url),
        ("keld.console.oidc.user.claim.name", "preferred_username"),
    ]);
    let bootstrap = secured.node.bootstrap();
    keld(&bootstrap, &["topic", "create", "by-user", "by-group", "closed"], "");
    keld(&bootstrap, &["produce", "by-user"], "a record for carla");
    keld(&bootstrap, &["acl", "add", "carla", "read", "-t", "by-user"], "");
    keld(&bootstrap, &["acl", "add", "Group:team-of-carla", "read", "-t", "by-group"], "");

    // The browser and the provider are different sites, so the cookies' `SameSite` applies.
    let visitor = Visitor::at(&format!("{secured_url}#/topics"));
    let mut sign_on = SignOn { visitor, provider };
    sign_on.visitor.see(SSO_BUTTON);
    sign_on.visitor.picture("login");
    refuses_failed_logins(&mut sign_on, &secured_url);
    applies_acls(&mut sign_on, &secured_url, &bootstrap);
    refreshes_until_the_provider_refuses(&mut sign_on, &bootstrap);

    // Password login stays available.
    sign_on.visitor.fill("Username", "anna");
    sign_on.visitor.fill("Password", PASSWORD);
    sign_on.visitor.press("Log in");
    sign_on.visitor.act("see", json!({ "text": "anna", "within": "#side" }));
    assert!(!secured.node.output().contains(CLIENT_SECRET));

    let options = NodeOptions::default()
        .with("keld.http.listeners", &open_at.replace("localhost", "127.0.0.1"))
        .with("keld.console.oidc.issuer", &issuer)
        .with("keld.console.oidc.client.id", "public")
        .with("keld.console.oidc.redirect.uri", &open_url);
    let _open = TestNode::started(Broker::Keld, options).expect("a node");
    let (status, _) = ask(&open_at, &format!("GET /topics HTTP/1.1\r\nHost: {open_at}"), "");
    assert!(status.contains("401"), "single sign-on ends anonymous access: {status}");
    expires_without_a_refresh_token(&mut sign_on, &open_url);

    let requests = sign_on.visitor.act("troubles", json!({}));
    for request in requests.as_array().expect("a list").iter().filter_map(Value::as_str) {
        let is_to = |url: &String| request.starts_with(&format!("request to {url}"));
        assert!([&issuer, &open_url].into_iter().any(is_to), "{request}");
    }
}

fn refuses_failed_logins(sign_on: &mut SignOn, console: &str) {
    sign_on.provider.call("set", json!({ "isDown": true }));
    sign_on.visitor.press(SSO_BUTTON);
    sign_on.visitor.see("The identity provider is unavailable: discovery document");
    sign_on.provider.call("set", json!({ "isDown": false }));
    // The node remembers the failure for a second.
    let start = "fetch('api/sso-start', { method: 'POST' }).then((it) => it.json())";
    let url = eventually("the provider is back", || {
        let started = sign_on.evaluate(start);
        started["url"].as_str().map(str::to_owned).ok_or(started)
    });

    // A response to a login that the browser's cookie does not belong to.
    sign_on.evaluate(start);
    sign_on.visitor.act("go", json!({ "url": url }));
    sign_on.visitor.fill("Account", "mallory");
    sign_on.press_at_provider("Continue");
    sign_on.visitor.see("This login was not started in this browser");
    assert_eq!(sign_on.count("authorization_code"), 0);
    sign_on.visitor.act("open", json!({ "url": format!("{console}#/topics") }));

    sign_on.log_in("carla", "Deny");
    sign_on.visitor.see("refused the request: access_denied (<b>not on the list</b>)");
}

fn applies_acls(sign_on: &mut SignOn, console: &str, bootstrap: &str) {
    sign_on.log_in("carla", "Continue");
    sign_on.visitor.see("by-group");
    sign_on.visitor.act("see", json!({ "text": "carla", "within": "#side" }));
    assert_eq!(sign_on.evaluate("location.href"), format!("{console}#/topics"));
    let rows = sign_on.visitor.act("count", json!({ "selector": "tbody tr" }));
    assert_eq!(rows, 2, "the node may see `closed`, but the user may not");
    sign_on.visitor.press("Create topic");
    sign_on.visitor.fill("Name", "forbidden");
    sign_on.visitor.answer("Create");
    sign_on.visitor.see("uthoriz");
    sign_on.visitor.answer("Cancel");
    assert!(!keld(bootstrap, &["topic", "list"], "").contains("forbidden"));
    sign_on.visitor.go("topics/by-user");
    sign_on.visitor.see("a record for carla");

    sign_on.log_out();
    assert_eq!(sign_on.count("logout"), 1);
    assert_eq!(sign_on.evaluate("fetch('api/topics').then((it) => it.status)"), 401);
}

fn refreshes_until_the_provider_refuses(sign_on: &mut SignOn, bootstrap: &str) {
    // Even on a loaded machine this suffices, because an expired token is refreshed on use.
    sign_on.provider.call("set", json!({ "tokenSeconds": 4 }));
    sign_on.visitor.go("topics/by-user?from=live");
    sign_on.log_in("carla", "Continue");
    sign_on.visitor.see("0 records shown");
    // The provider rotates refresh tokens, so the second refresh needs the result of the first.
    eventually("the tokens are refreshed twice", || match sign_on.count("refresh_token") {
        2.. => Ok(()),
        count => Err(count),
    });
    keld(bootstrap, &["produce", "by-user"], "after two refreshes");
    sign_on.visitor.see("after two refreshes");
    sign_on.provider.call("set", json!({ "disabledUser": "carla" }));
    sign_on.visitor.see("The session has ended");
    sign_on.visitor.see(SSO_BUTTON);
}

fn expires_without_a_refresh_token(sign_on: &mut SignOn, console: &str) {
    let settings = json!({ "hasRefreshTokens": false, "tokenSeconds": 3600 });
    sign_on.provider.call("set", settings);
    sign_on.visitor.act("open", json!({ "url": format!("{console}#/topics") }));
    sign_on.log_in("dora", "Continue");
    // The user claim is `sub` by default.
    sign_on.visitor.act("see", json!({ "text": "id-of-dora", "within": "#side" }));

    sign_on.provider.call("set", json!({ "tokenSeconds": 2 }));
    sign_on.visitor.act("open", json!({ "url": format!("{console}#/topics") }));
    let logins = sign_on.count("authorization_code");
    sign_on.log_in("dora", "Continue");
    eventually("the code is redeemed", || match sign_on.count("authorization_code") {
        count if count > logins => Ok(()),
        count => Err(count),
    });
    sign_on.visitor.see("The session has ended: log in again");
}
