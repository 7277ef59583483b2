//! `keld get`: asks a SQL server for the row of a key, or else reads the topic.

use std::net::IpAddr;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Request, StatusCode, header};
use keld_client::Client;
use keld_command::command_error::{Failure, Outcome};
use keld_security::jaas::Login;
use keld_sql_engine::{Engine, Settings};
use keld_terminal::get_arguments::GetArgs;
use keld_terminal::output::OutputFormat;
use keld_terminal::stdio::Terminal;
use keld_transport::https::{HttpClient, RequestLimits, parse_url};
use keld_types::{base64, percent_encode};

use crate::executor::Executor;
use crate::failure;
use crate::get::{KeyQuery, KeyReport};
use crate::postgres::http::{CLUSTER_HEADER, Problem};

/// A scan keeps only the records of its key.
const MEMORY_BYTES: usize = 1 << 30;

/// The first lookup waits until the server has built the index.
const LIMITS: RequestLimits =
    RequestLimits { timeout: Duration::from_secs(600), body_bytes_max: 256 << 20 };

pub(crate) async fn run(arguments: &GetArgs, terminal: &mut Terminal) -> Outcome {
    let client = arguments.client(&keld_client::runtime::tokio_env()?)?;
    let mut report = None;
    if let Some(server) = arguments.server.as_deref().filter(|it| !it.is_empty()) {
        match ask(server, &client, arguments).await? {
            Ok(served) => report = Some(served),
            Err(reason) => terminal.error(format!(
                "warning: reading the whole topic, because the SQL server cannot be used: {reason}"
            )),
        }
    }
    let report = match report {
        Some(report) => report,
        None => scan(client, arguments).await.map_err(failure)?,
    };

    terminal.keep_redirected_output_exact();
    for warning in &report.warnings {
        terminal.error(format!("warning: {warning}"));
    }
    match (arguments.format(), &report.row) {
        (OutputFormat::Json, _) => {
            terminal.line(serde_json::to_string(&report).map_err(std::io::Error::other)?);
        }
        (OutputFormat::Table, Some(row)) => terminal.line(row.get()),
        (OutputFormat::Table, None) => {}
    }
    match report.row {
        Some(_) => Ok(()),
        None => Err(Failure::failed(format!("{} has no key {}", report.topic, report.key))),
    }
}

async fn scan(client: Client, arguments: &GetArgs) -> keld_sql_engine::Result<KeyReport> {
    let session = Engine::new(MEMORY_BYTES)?.session(client, "keld", Settings::default())?;
    let mut executor = Executor::new(session, true);
    KeyQuery::new(&mut executor, &arguments.topic).await?.run(&mut executor, &arguments.key).await
}

/// The inner error says why the server cannot be used.
async fn ask(
    server: &str,
    client: &Client,
    GetArgs { topic, key, .. }: &GetArgs,
) -> Result<Result<KeyReport, String>, Failure> {
    let invalid = |error: &dyn std::fmt::Display| {
        Failure::usage(format!("--server must be a URL such as http://127.0.0.1:5433: {error}"))
    };
    let url = parse_url(server).map_err(|error| invalid(&error))?;
    let is_secure = url.scheme_str() == Some("https");
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback());

    let path = format!("topics/{}/keys/{}", percent_encode(topic), percent_encode(key));
    let cluster_id = client.refresh_topics([], false).await?.cluster_id.clone();
    let mut request = Request::get(format!("{}/{path}", server.trim_end_matches('/')))
        .header(CLUSTER_HEADER, cluster_id.unwrap_or_default());

    let protection = &client.config().protection;
    let login = protection.login.as_ref().filter(|_| protection.protocol.has_login());
    let login = login.and_then(|it| Login::parse(it.reveal()).ok());
    if let Some((user, password)) = login.as_ref().and_then(Login::credentials) {
        if !is_secure && !is_local {
            return Ok(Err("the password would not be encrypted; use https://".to_owned()));
        }
        let credentials = base64::encode(format!("{user}:{password}").as_bytes());
        request = request.header(header::AUTHORIZATION, format!("Basic {credentials}"));
    }

    let request = request.body(Bytes::new()).map_err(|error| invalid(&error))?;
    let http = HttpClient::new(client.env(), is_secure.then_some(&protection.ssl));
    let http = http.map_err(|error| Failure::failed(error.to_string()))?;
    let response = match http.send(request, LIMITS).await {
        Ok(response) => response,
        Err(error) => return Ok(Err(error.to_string())),
    };

    if let Ok(report) = serde_json::from_slice(response.body()) {
        return Ok(Ok(report));
    }
    let status = response.status();
    match serde_json::from_slice(response.body()) {
        Ok(Problem { error, hint }) => match status {
            StatusCode::FORBIDDEN | StatusCode::NOT_FOUND | StatusCode::UNPROCESSABLE_ENTITY => {
                Err(hint.into_iter().fold(Failure::failed(error), Failure::with_hint))
            }
            _ => Ok(Err(error)),
        },
        Err(_) => Ok(Err(format!("its response has the status {status}, and no result"))),
    }
}
