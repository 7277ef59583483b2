//! The tasks of object topics (`docs/design/object-topics.md`): they write rounds, find out when a
//! partition is covered, and sweep the rounds that are no longer needed.

mod confirmation;
mod coverage;
mod earlier_transactions;
mod lost_clusters;
mod round_writer;
mod sweeper;

use super::broker_handles::CatalogParts;
use super::compacted_log_copier::Copier;
use super::writer::Writer;
use confirmation::Confirmation;
use coverage::Coverage;
use earlier_transactions::EarlierTransactions;
use keld_catalog::{CatalogResponse, EndsQuery, EndsReport, Id};
use round_writer::RoundWriter;
use std::sync::Arc;
use sweeper::Sweeper;

#[derive(Debug)]
pub(super) struct Rounds {
    confirmation: Arc<Confirmation>,
    coverage: Arc<Coverage>,
    earlier_transactions: EarlierTransactions,
    writer: Arc<RoundWriter>,
    sweeper: Sweeper,
}

impl Rounds {
    pub(super) fn new(
        parts: &Arc<CatalogParts>,
        copier: &Arc<Copier>,
        catalog: &Arc<Writer>,
    ) -> Self {
        let confirmation = Arc::new(Confirmation::new(Arc::clone(parts), Arc::clone(catalog)));
        let coverage =
            Coverage::new(Arc::clone(parts), Arc::clone(copier), Arc::clone(&confirmation));
        let coverage = Arc::new(coverage);
        Self {
            confirmation,
            earlier_transactions: EarlierTransactions::new(Arc::clone(parts), Arc::clone(catalog)),
            writer: Arc::new(RoundWriter::new(Arc::clone(parts), Arc::clone(&coverage))),
            sweeper: Sweeper::new(Arc::clone(parts), Arc::clone(catalog), Arc::clone(&coverage)),
            coverage,
        }
    }

    pub(super) async fn run(&self) {
        tokio::join!(
            biased;
            self.writer.run(),
            self.coverage.run(),
            self.confirmation.run(|| self.earlier_transactions.require_stored(&self.sweeper)),
            self.earlier_transactions.run(&self.sweeper),
            self.sweeper.run(),
        );
    }

    /// Answers the query [`keld_catalog::CatalogQuery::Confirm`].
    pub(super) async fn confirm(&self, offset: i64) -> CatalogResponse {
        self.confirmation.answer(offset).await
    }

    pub(super) fn ends(&self, query: &EndsQuery) -> EndsReport {
        self.coverage.ends(query)
    }

    /// Answers the query [`keld_catalog::CatalogQuery::Sweep`].
    pub(super) fn sweep(&self, request: Id, erased: Option<Id>) -> CatalogResponse {
        self.sweeper.urge(request, erased)
    }
}
