//! Scans partitions concurrently, up to their end offsets, for records that match a filter.

use futures_util::stream::{self, StreamExt};
use keld_client::SharedLog;
use keld_types::IsolationLevel;

use super::Reading;
use keld_ops::command_error::Outcome;
use keld_ops::remote_waits::CHECK_INTERVAL;
use keld_ops::search::{ScannedFetch, scan_range};

/// Maximum number of partitions scanned concurrently.
const PARTITIONS_MAX: usize = 4;

impl Reading<'_> {
    /// Prints the records that match the search filter, from the consumer's position in each
    /// partition to that partition's end.
    pub(super) async fn scan(&mut self, isolation: IsolationLevel) -> Outcome {
        let Some(search) = self.search.clone() else { return Ok(()) };
        let client = self.client;
        let mut ranges = Vec::new();
        for partition in self.receiving.consumer.assignment() {
            let end = self.ends.get(&partition).copied().unwrap_or_default();
            let start = self.position(&partition, end).await?;
            if start < end {
                self.scan.left.insert(partition.clone(), u64::try_from(end - start).unwrap_or(0));
                ranges.push((partition, start..end));
            }
        }
        self.scan.all = self.scan.left.values().sum();
        let streams = stream::iter(ranges).map(|(partition, range)| {
            let log = SharedLog::new(client, partition.clone());
            scan_range(client.env(), log, isolation, &search, (partition.clone(), range))
                .map(move |fetch| fetch.map_err(|failure| (partition.clone(), failure)))
        });
        let mut fetches = std::pin::pin!(streams.flatten_unordered(PARTITIONS_MAX));
        let limit = self.verb.count;
        while !self.receiving.is_full(limit) && !self.receiving.terminal.is_closed {
            let clock = &client.env().clock;
            let fetch = tokio::select! {
                biased;
                fetch = fetches.next() => fetch,
                () = clock.sleep_until(clock.monotonic() + CHECK_INTERVAL) => {
                    self.explain_stalled_scan().await;
                    continue;
                }
            };
            let Some(fetch) = fetch else { break };
            let ScannedFetch { partition, next, result } = match fetch {
                Ok(fetch) => fetch,
                Err((partition, _)) if client.omit_if_abandoned(&partition) => {
                    self.scan.left.remove(&partition);
                    continue;
                }
                Err((_, failure)) => return Err(failure),
            };
            self.scan.records += result.records;
            self.scan.bytes += result.bytes;
            let end = self.ends.get(&partition).copied().unwrap_or_default();
            self.scan.left.insert(partition, u64::try_from(end - next).unwrap_or(0));

            let mut found = Vec::new();
            for mut record in result.found {
                if self.select(&mut record, true).await? {
                    found.push(record);
                }
            }
            self.print_all(&found).await?;
            self.report_progress();
        }
        Ok(())
    }
}
