//! Creates, adopts and commits to one table in an Iceberg REST catalog.

use axum::http::Response;
use bytes::Bytes;
use keld_tables::Table;
use keld_types::percent_encode;
use serde::Serialize;

use super::directory_commit;
use super::rest_client::{RestClient, describe, response_error};
use super::settings::{CatalogSettings, Settings};
use super::storage::{CommitOutcome, TableStore};
use super::table_names::{TableNames, topics_of};
use super::vended_credentials::VendedCredentials;
use crate::pipe_error::PipeError;

/// One table of a REST catalog.
pub(super) struct RestTable {
    client: RestClient,
    namespace: Vec<String>,
    name: String,
    /// The credentials that came with the table when it was last loaded.
    pub(super) credentials: Option<VendedCredentials>,
}

#[derive(Serialize)]
struct CreateNamespace<'a> {
    namespace: &'a [String],
}

/// Parses a table property that stores a partition's next offset, as `TOPIC_ID OFFSET`.
pub(super) fn stored_offset(property: &str) -> Option<(&str, i64)> {
    let (topic_id, next) = property.split_once(' ')?;
    Some((topic_id, next.parse().ok()?))
}

impl RestTable {
    pub(super) fn new(catalog: &CatalogSettings, topic: &str) -> Self {
        let (client, namespace) = (catalog.client.clone(), catalog.namespace.clone());
        Self { client, namespace, name: catalog.names.usual(topic), credentials: None }
    }

    fn full_name(&self) -> String {
        format!("table {}.{} in catalog {}", self.namespace.join("."), self.name, self.client.uri())
    }

    fn failed(&self, action: &str, response: &Response<Bytes>) -> PipeError {
        response_error(response).context(format!("cannot {action} {}", self.full_name()))
    }

    async fn call(&mut self, body: Option<Vec<u8>>) -> Result<Response<Bytes>, PipeError> {
        self.client
            .call(&self.namespace, &format!("tables/{}", percent_encode(&self.name)), body)
            .await
    }

    async fn load(&mut self) -> Result<Option<Table>, PipeError> {
        let response = self.call(None).await?;
        match response.status().as_u16() {
            200 => {
                let table = Table::of_response(&self.full_name(), response.body())?;
                self.take_credentials(response.body(), table.location())?;
                Ok(Some(table))
            }
            404 => Ok(None),
            _ => Err(self.failed("load", &response)),
        }
    }

    fn take_credentials(&mut self, response: &[u8], location: &str) -> Result<(), PipeError> {
        if !self.client.vends_credentials {
            return Ok(());
        }
        self.credentials = VendedCredentials::of_response(response, location);
        if self.credentials.is_some() {
            return Ok(());
        }
        Err(PipeError::config(format!(
            "the catalog sent no S3 credentials for {}: enable credential vending there, or use \
             sink.s3.key instead of sink.catalog.vended.credentials",
            self.full_name()
        )))
    }

    /// Loads the table's metadata.
    pub(super) async fn current(&mut self) -> Result<Table, PipeError> {
        let table = self.load().await?;
        table.ok_or_else(|| {
            PipeError::data(format!(
                "{} does not exist, or its metadata file has expired: drop it from the catalog \
                 without purging its files, and restart the pipe",
                self.full_name()
            ))
        })
    }

    /// Chooses the name of the topic's table, and loads that table if it exists.
    pub(super) async fn find(
        &mut self,
        names: &TableNames,
        topic: &str,
    ) -> Result<Option<Table>, PipeError> {
        self.name = names.usual(topic);
        let usual = self.load().await?;
        let is_taken = usual.as_ref().is_some_and(|it| names.namesake(it, topic).is_some());
        if names.is_fixed() || usual.is_some() && !is_taken {
            return Ok(usual);
        }

        self.name = names.distinct(topic);
        let distinct = self.load().await;
        if is_taken {
            return distinct;
        }
        // The topic keeps that table after its namesake's is dropped. The pipe may lack access to
        // a name that it has never needed.
        match distinct {
            Ok(Some(table)) if topics_of(&table).any(|it| it == topic) => Ok(Some(table)),
            Err(error) if error.is_transient() => Err(error),
            _ => {
                self.name = names.usual(topic);
                Ok(None)
            }
        }
    }

    /// Loads the topic's table, and adds it to the catalog if that lacks it.
    pub(super) async fn load_or_create(
        &mut self,
        settings: &Settings,
        names: &TableNames,
        topic: &str,
    ) -> Result<Table, PipeError> {
        // A namesake may create the table with the usual name first.
        for _ in 0..2 {
            if let Some(table) = self.find(names, topic).await? {
                return Ok(table);
            }
            let table = self.create(settings, topic).await?;
            if names.namesake(&table, topic).is_none() {
                return Ok(table);
            }
        }
        Err(PipeError::unavailable(format!("{} belongs to another topic", self.full_name())))
    }

    /// Registers the topic's table under `sink.location`, or else creates one.
    async fn create(&mut self, settings: &Settings, topic: &str) -> Result<Table, PipeError> {
        let location = settings.storage.location_of(topic);
        let owner = settings.topic_property(topic);
        let body = settings.rules.mode.create_request(&self.name, location.as_deref(), owner);
        let mut request = ("tables", body);
        if let Some(location) = location {
            let store = settings.storage.open(&location).await?;
            let existing = directory_commit::latest(&store).await?;
            if existing.is_some() && directory_commit::has_catalog_commits(&store).await? {
                // Another node may just have registered it.
                return self.load().await?.ok_or_else(|| {
                    PipeError::config(format!(
                        "{location} has a table to which a catalog has committed: register its \
                         newest metadata file as {}, or use another sink.location",
                        self.full_name()
                    ))
                });
            }
            if let Some(existing) = existing {
                request = ("register", existing.register_request(&self.name));
            }
        }
        // The pipe may lack the permission to create a namespace, but need not if it exists.
        let mut namespace_error = String::new();
        for depth in 1..=self.namespace.len() {
            let body = serde_json::to_vec(&CreateNamespace { namespace: &self.namespace[..depth] });
            let response = self.client.call(&[], "", body.ok()).await?;
            if !matches!(response.status().as_u16(), 200..300 | 409) {
                namespace_error =
                    format!("; creating its namespace failed with {}", describe(&response));
            }
        }
        let response = self.client.call(&self.namespace, request.0, Some(request.1)).await?;
        if response.status().is_success() || response.status() == 409 {
            return self.current().await;
        }
        // Some catalogs report a race between two creations as an internal error.
        let table = self.load().await?;
        table.ok_or_else(|| {
            self.failed("create", &response).map_text(|text| format!("{text}{namespace_error}"))
        })
    }

    /// Updates the REST catalog if the table's directory has newer metadata versions than the
    /// catalog's `table`. That happens if a pipe that uses no catalog wrote to the table after it
    /// was registered. The records in those versions would otherwise be lost, because the consumer
    /// group has already committed offsets past them.
    pub(super) async fn catch_up(
        &mut self,
        table: &Table,
        store: &TableStore,
        prefix: &str,
    ) -> Result<(), PipeError> {
        let latest = directory_commit::latest(store).await?;
        let Some(latest) = latest.filter(|latest| latest.is_same_table(table)) else {
            return Ok(());
        };
        if latest.is_ahead_of(table) && !directory_commit::has_catalog_commits(store).await? {
            if let CommitOutcome::Rejected(reason) = self.commit(table, &latest).await? {
                return Err(reason);
            }
            tracing::info!(
                table = self.full_name(),
                "committed the versions that the catalog lacked"
            );
        }
        let table = self.current().await?;
        let is_missing = |(name, value): (&str, &str)| {
            let known = table.property(name).and_then(stored_offset);
            stored_offset(value).is_some_and(|(topic_id, next)| {
                known.is_none_or(|known| known.0 == topic_id && known.1 < next)
            })
        };
        if latest.properties(prefix).any(is_missing) {
            return Err(PipeError::data(format!(
                "{} and {1}/{2} have diverged, and the catalog lacks records: drop the table from \
                 the catalog without purging its files, and register that file",
                self.full_name(),
                store.location,
                Table::path_of(latest.version())
            )));
        }
        Ok(())
    }

    /// Changes the table from `base` to `next`. After an error the commit may still take effect.
    pub(super) async fn commit(
        &mut self,
        base: &Table,
        next: &Table,
    ) -> Result<CommitOutcome, PipeError> {
        let response = self.call(Some(next.update_request(base))).await;
        if let Ok(response) = &response
            && response.status() == 200
        {
            let table = Table::of_response(&self.full_name(), response.body())?;
            return Ok(CommitOutcome::Committed(Box::new(table)));
        }
        // The response may be lost, or belong to a repetition of a request that succeeded.
        let current = self.current().await;
        let has_snapshot = next.list_path() != base.list_path();
        let current = match current {
            Ok(current) if has_snapshot && current.includes(next) => {
                return Ok(CommitOutcome::Committed(Box::new(current)));
            }
            other => other,
        };
        let response = response?;
        match (response.status().as_u16(), current) {
            (400..500, Ok(current)) if current.may_have_expired(next) => Ok(CommitOutcome::Unknown),
            (409, Ok(_)) => Ok(CommitOutcome::Conflict),
            // A 408 may come from a proxy that has forwarded the request.
            (400..408 | 410..500, Ok(_)) => {
                Ok(CommitOutcome::Rejected(self.failed("commit to", &response)))
            }
            _ => Err(self.failed("commit to", &response)),
        }
    }
}
