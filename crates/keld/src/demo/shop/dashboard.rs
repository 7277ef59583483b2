//! Renders the shop's statistics in 80 columns and 24 lines.

use indicatif::HumanCount;

use super::TOPICS;
use super::statistics::{MINUTE_MS, Statistics};
use crate::demo::event::Criticality;
use crate::demo::terminal_redraw::{WIDTH, bar, column};

/// Number of minutes in the revenue chart.
const MINUTES: i64 = 7;

/// The width in columns of the longest bar in the web shop demo's dashboard.
const BAR_WIDTH: usize = 50;

/// The number of most frequent search queries that the web shop demo's dashboard shows.
const SEARCHES: usize = 5;

/// A topic's event counts and rate.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicCounts {
    pub(super) sent: u64,
    pub(super) read: u64,
    pub(super) per_second: u64,
}

/// The data that one redraw of the web shop demo's live view shows.
#[derive(Debug)]
pub(super) struct Frame<'a> {
    pub(super) address: &'a str,
    /// The current time in the web shop simulation, in milliseconds.
    pub(super) now_ms: i64,
    pub(super) statistics: &'a Statistics,
    pub(super) written: [TopicCounts; 3],
}

/// Formats cents as euros with thousands separators.
pub(super) fn money(cents: u64) -> String {
    format!("{}.{:02} EUR", HumanCount(cents / 100), cents % 100)
}

fn clock(minute: i64) -> String {
    let minute = minute.rem_euclid(24 * 60);
    format!("{:02}:{:02}", minute / 60, minute % 60)
}

impl Frame<'_> {
    pub(super) fn lines(&self) -> Vec<String> {
        let now = clock(self.now_ms.div_euclid(MINUTE_MS));
        let mut lines = vec![
            format!("Keld demo: live shop statistics; one second simulates one minute   {now}"),
            String::new(),
            "revenue per minute".to_owned(),
        ];
        let minutes = self.statistics.minutes(self.now_ms, MINUTES);
        let most = minutes.iter().map(|(_, cents)| *cents).max().unwrap_or_default();
        for (minute, cents) in minutes {
            let bar = column(&bar(cents, most, BAR_WIDTH), BAR_WIDTH);
            lines.push(format!("{}  {bar}  {:>18}", clock(minute), money(cents)));
        }
        lines.push(String::new());
        lines.push(format!("{:<38}abandoned carts", "top searches"));
        let (carts, worth) = self.statistics.abandoned_carts(self.now_ms);
        let left = [
            format!("{} carts, worth {}", HumanCount(carts), money(worth)),
            "unpaid and idle for three minutes".to_owned(),
        ];
        let searches = self.statistics.top_searches(SEARCHES);
        for at in 0..SEARCHES {
            let search = searches.get(at).map(|(query, count)| format!("{query:<20}{count:>8}"));
            let beside = left.get(at).map_or("", String::as_str);
            lines.push(format!("{:<38}{beside}", search.unwrap_or_default()));
        }
        lines.push(String::new());
        let [topic, safe, sent, read, rate] =
            ["topic", "acked when", "produced", "consumed", "events/s"];
        lines.push(format!("{topic:<24}{safe:<24}{sent:>10}{read:>10}{rate:>10}"));
        for ((name, level), written) in TOPICS.iter().zip(Criticality::ALL).zip(self.written) {
            let TopicCounts { sent, read, per_second } = written;
            let count = |number| HumanCount(number).to_string();
            lines.push(format!(
                "{:<24}{:<24}{:>10}{:>10}{:>10}",
                format!("{name} ({})", level.name()),
                level.durability(),
                count(sent),
                count(read),
                count(per_second)
            ));
        }
        lines.push(format!("broker {}", self.address));
        lines.iter().map(|line| column(line, WIDTH).trim_end().to_owned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use keld_client::ConsumerRecord;
    use keld_record::TimestampType;
    use keld_types::{LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};

    use super::super::visitor_simulator::Site;
    use super::*;
    use crate::demo::terminal_redraw::HEIGHT;

    #[test]
    fn the_shop_dashboard_fits_a_terminal() {
        let (mut site, mut statistics, mut sent) =
            (Site::new(2026, 43_200_000), Statistics::default(), [0; 3]);
        for event in (0..130).flat_map(|_| {
            site.tick(6_000).into_iter().map(|event| (event, site.now_ms())).collect::<Vec<_>>()
        }) {
            let (event, at_ms) = event;
            let at = event.topic();
            sent[at] += 1;
            let partition = TopicPartition::new(TopicName::new(TOPICS[at]), PartitionIndex::new(0));
            statistics.take(&ConsumerRecord {
                partition,
                offset: Offset::new(0),
                leader_epoch: LeaderEpoch::new(0),
                timestamp: at_ms,
                timestamp_type: TimestampType::CreateTime,
                key: None,
                value: Some(Bytes::from(event.to_json().to_string())),
                headers: Vec::new(),
            });
        }
        let written = sent.map(|sent| TopicCounts { sent, read: sent, per_second: sent / 13 });
        let address = "127.0.0.1:9092";
        let lines =
            Frame { address, now_ms: site.now_ms(), statistics: &statistics, written }.lines();
        assert!(lines.len() < HEIGHT, "{}", lines.len());
        expect_test::expect_file!["../screens/shop.txt"].assert_eq(&(lines.join("\n") + "\n"));
    }
}
