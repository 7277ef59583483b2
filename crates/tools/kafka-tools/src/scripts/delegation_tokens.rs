//! `kafka-delegation-tokens`: create, renew, expire and describe delegation tokens.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use keld_client::{Admin, DelegationToken};
use keld_env::Env;
use keld_types::Principal;
use keld_types::base64;

use super::acls::principal;
use crate::options::{OptionSpec, Options, flag, maybe, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::shared_arguments::{admin, client_config, joined, properties};
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str =
    "This tool helps to create, renew, expire, or describe delegation tokens.";

pub(super) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port,...", "REQUIRED: the brokers to connect to."),
    value(
        "command-config",
        "file",
        "REQUIRED: properties file with client configs. Tokens require SASL or mTLS \
         authentication.",
    ),
    flag("create", "Create a token."),
    flag("renew", "Renew a token."),
    flag("expire", "Expire a token."),
    flag("describe", "Describe the tokens that the user owns, may renew or may describe."),
    maybe("owner-principal", "User:name", "Owner of the new token, or of the tokens to describe."),
    maybe(
        "renewer-principal",
        "User:name",
        "Principal that may renew and expire the token, besides its owner.",
    ),
    maybe(
        "max-life-time-period",
        "ms",
        "Maximum lifetime in milliseconds, or -1 for the broker's maximum.",
    ),
    maybe(
        "renew-time-period",
        "ms",
        "Milliseconds until the renewed token expires, or -1 for the broker's default.",
    ),
    maybe(
        "expiry-time-period",
        "ms",
        "Milliseconds until the token expires, or -1 to expire it now.",
    ),
    maybe("hmac", "secret", "The token's HMAC, in base64."),
];

const ACTIONS: [&str; 4] = ["create", "renew", "expire", "describe"];
const OWNER: &str = "owner-principal";
const LIFETIME: &str = "max-life-time-period";
const RENEWAL: &str = "renew-time-period";
const EXPIRY: &str = "expiry-time-period";

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    let action = options.exactly_one(
        &ACTIONS,
        "Command must include exactly one action: --create, --renew, --expire or --describe",
    )?;
    let (bootstrap, config) =
        (options.required("bootstrap-server")?, options.required("command-config")?);
    let needed: &[&str] = match action {
        "create" => &[LIFETIME],
        "renew" => &["hmac", RENEWAL],
        "expire" => &["hmac", EXPIRY],
        _describe => &[],
    };
    for name in needed {
        options.required(name)?;
    }
    options.exclude("create", &["hmac", RENEWAL, EXPIRY])?;
    options.exclude("renew", &["renewer-principal", LIFETIME, EXPIRY, OWNER])?;
    options.exclude("expire", &["renew", LIFETIME, RENEWAL, OWNER])?;
    options.exclude("describe", &[RENEWAL, LIFETIME, "hmac", EXPIRY])?;
    let file = properties(Some(config))?;
    let admin = admin(env, client_config(bootstrap, &file, "adminclient-1")?);
    match action {
        "create" => create(terminal, &admin, options).await,
        "describe" => describe(terminal, &admin, options).await,
        _ => change(terminal, &admin, options, action).await,
    }
}

fn principals(options: &Options, name: &str) -> Result<Vec<Principal>, Failure> {
    let given = options.all(name).iter();
    given
        .map(|text| {
            let text = principal(text.trim())?;
            let (kind, name) = text.split_once(':').unwrap_or(("User", &text));
            Ok(Principal::new(kind, name))
        })
        .collect()
}

/// Formats a list as Java does.
fn listed(principals: &[Principal]) -> String {
    format!("[{}]", joined(principals, ", "))
}

fn minute(ms: i64) -> String {
    let time = Timestamp::from_millisecond(ms).unwrap_or_default();
    time.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%dT%H:%M").to_string()
}

async fn create(terminal: &mut Terminal, admin: &Admin, options: &Options) -> Outcome {
    let renewers = principals(options, "renewer-principal")?;
    let lifetime_ms = options.number(LIFETIME)?.unwrap_or(-1);
    terminal.line(format!(
        "Calling create token operation with renewers :{} , max-life-time-period :{lifetime_ms}",
        listed(&renewers)
    ));
    let owners = principals(options, OWNER)?;
    let token = admin.create_delegation_token(owners.first(), &renewers, lifetime_ms).await?;
    terminal.line(format!("Created delegation token with tokenId : {}", token.id));
    table(terminal, &[token]);
    Ok(())
}

async fn change(
    terminal: &mut Terminal,
    admin: &Admin,
    options: &Options,
    action: &str,
) -> Outcome {
    let hmac = options.required("hmac")?;
    let secret = base64::decode(hmac);
    let secret = secret.ok_or_else(|| Failure::failed("--hmac is not valid base64"))?;
    let name = if action == "renew" { RENEWAL } else { EXPIRY };
    let period_ms = options.number(name)?.unwrap_or(-1);
    terminal
        .line(format!("Calling {action} token operation with hmac :{hmac} , {name} :{period_ms}"));
    let end = match action {
        "renew" => admin.renew_delegation_token(&secret, period_ms).await?,
        _ => admin.expire_delegation_token(&secret, period_ms).await?,
    };
    let end = minute(end);
    terminal.line(format!("Completed {action} operation. New expiry date : {end}"));
    Ok(())
}

async fn describe(terminal: &mut Terminal, admin: &Admin, options: &Options) -> Outcome {
    let owners = principals(options, OWNER)?;
    if owners.is_empty() {
        terminal.line("Calling describe token operation for current user.");
    } else {
        let owners = listed(&owners);
        terminal.line(format!("Calling describe token operation for owners: {owners}"));
    }
    // An empty owner list means no owners to the broker, but all owners to Kafka's tool.
    let tokens = admin.describe_delegation_tokens(Some(&*owners).filter(|it| !it.is_empty()));
    let tokens = tokens.await?;
    terminal.print(format!("Total number of tokens : {}", tokens.len()));
    table(terminal, &tokens);
    Ok(())
}

fn table(terminal: &mut Terminal, tokens: &[DelegationToken]) {
    let mut row = |cells: [&str; 8]| {
        let [id, secret, owner, requester, renewers, issued, expires, ends] = cells;
        terminal.line(format!(
            "\n{id:<15} {secret:<30} {owner:<15} {requester:<15} {renewers:<25} {issued:<15} \
             {expires:<15} {ends:<15}"
        ));
    };
    row([
        "TOKENID",
        "HMAC",
        "OWNER",
        "REQUESTER",
        "RENEWERS",
        "ISSUEDATE",
        "EXPIRYDATE",
        "MAXDATE",
    ]);
    for token in tokens {
        row([
            &token.id,
            &base64::encode(&token.secret),
            &token.owner.to_string(),
            &token.requester.to_string(),
            &listed(&token.renewers),
            &minute(token.issued_ms),
            &minute(token.expires_ms),
            &minute(token.ends_ms),
        ]);
    }
}
