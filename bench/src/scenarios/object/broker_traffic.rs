//! The TCP payload between a cluster's nodes, from the kernel's counters as `ss` prints them. It
//! includes requests and the metadata quorum, and does not depend on what a broker reports.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::Context;

use crate::child_process::output_of;
use crate::cluster::Cluster;

/// The bytes in both directions of each open connection between two nodes, by its local address
/// and its peer's.
#[derive(Debug)]
pub(super) struct BrokerTraffic(BTreeMap<String, u64>);

impl BrokerTraffic {
    pub(super) fn of(cluster: &Cluster) -> anyhow::Result<Self> {
        let voters = cluster.first().option("controller.quorum.voters")?;
        let controllers = voters.split(',').filter_map(|voter| voter.split_once('@'));
        let mut listeners: Vec<String> = controllers.map(|(_, it)| it.to_owned()).collect();
        listeners.extend(cluster.nodes().iter().map(|node| node.address().to_string()));
        let pids = cluster.nodes().iter().map(|node| node.pid());
        let pids = pids.collect::<anyhow::Result<Vec<u32>>>()?;

        // The filter selects each connection once, at the end that opened it.
        let filter: Vec<String> = listeners.iter().map(|it| format!("dst {it}")).collect();
        let mut command = Command::new("ss");
        command.args(["-HOtinp", &filter.join(" or ")]);
        let text = output_of(command).context("the scenario needs `ss` (Debian: iproute2)")?;
        Ok(Self::parse(&text, &pids))
    }

    fn parse(text: &str, pids: &[u32]) -> Self {
        let is_of_node = |line: &&str| pids.iter().any(|pid| line.contains(&format!("pid={pid},")));
        let connection = |line: &str| {
            let ends: Vec<&str> = line.split_whitespace().skip(3).take(2).collect();
            let counts = line.split_whitespace().filter_map(|word| word.split_once(':'));
            let counts =
                counts.filter(|(name, _)| ["bytes_acked", "bytes_received"].contains(name));
            (ends.join(" "), counts.filter_map(|(_, count)| count.parse::<u64>().ok()).sum())
        };
        Self(text.lines().filter(is_of_node).map(connection).collect())
    }

    /// The bytes since `earlier`, on the connections that are still open.
    pub(super) fn since(&self, earlier: &Self) -> u64 {
        let growth = |(ends, bytes): (&String, &u64)| {
            bytes.saturating_sub(earlier.0.get(ends).copied().unwrap_or(0))
        };
        self.0.iter().map(growth).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::BrokerTraffic;

    #[test]
    fn only_the_growth_of_the_nodes_connections_counts() {
        let line = |port: u16, pid: u32, bytes: u64| {
            format!(
                "ESTAB 0 0 127.0.0.1:{port} 127.0.0.1:9092 users:((\"keld\",pid={pid},fd=9)) cubic \
                 bytes_sent:7 bytes_acked:7 bytes_received:{bytes} segs_out:3\n"
            )
        };
        let earlier = BrokerTraffic::parse(&line(1, 50, 100), &[50]);
        let text = [line(1, 50, 300), line(2, 50, 20), line(3, 500, 9_000)].concat();
        assert_eq!(BrokerTraffic::parse(&text, &[50]).since(&earlier), 227);
    }
}
