//! Keld's support level for each Kafka option: honoured, accepted with a warning, or refused.

/// Keld's support level for an option.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Support {
    /// The option takes effect.
    Honoured,
    /// The option has no effect. Setting it logs a warning with this reason.
    Accepted(&'static str),
    /// Setting it to anything but its default is an error with this reason.
    Refused(&'static str),
}

/// A configuration warning to log at startup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Warning {
    /// The option that the warning concerns.
    pub name: String,
    /// The warning text, which follows the option name.
    pub message: String,
}

impl Support {
    /// Parses the support column of `definitions.tsv`.
    pub(crate) fn from_column(text: &'static str) -> Option<Self> {
        match text.split_once(':') {
            None if text == "honoured" => Some(Self::Honoured),
            Some(("accepted", key)) => reason(key).map(Self::Accepted),
            Some(("refused", key)) => reason(key).map(Self::Refused),
            _ => None,
        }
    }
}

/// Maps a reason key in `definitions.tsv` to its text.
fn reason(key: &str) -> Option<&'static str> {
    Some(match key {
        "java" => "it names Java code, which Keld cannot load",
        "threads" => "Keld sizes its threads by the machine",
        "providers" => "it chooses among Java's providers of cryptography; Keld has one",
        "renewal" => "a certificate that is renewed may say anything that the clients accept",
        "kerberos" => "it concerns Kerberos, which Keld does not have",
        "logins" => "a token to log in with is read from its file for each connection",
        "decompression" => "what a batch may become when it is decompressed has a bound of its own",
        "tiered" => "it concerns tiered storage, which this version does not have",
        "endings" => "who waits for a transaction to end is told when it has",
        "warmups" => "a task moves when it has to, and no copy is prepared before: as in Kafka 4.4",
        "joins" => "a controller joins the quorum by `kafka-metadata-quorum add-controller`",
        "pulls" => "the controller asks nothing of brokers: they fetch what it decides",
        "reports" => {
            "a directory that fails is reported at once and with every heartbeat, for as long as it takes"
        }
        "connects" => "a connection to another node has as long as the request that it is made for",
        "sampler" => "it tunes Kafka's metric sampler; Keld's metrics are counters served by HTTP",
        "waiters" => "Keld wakes waiting requests directly and has no list of stale ones to purge",
        "queue" => {
            "Keld bounds the memory of requests (`queued.max.request.bytes`), not their number"
        }
        "metrics" => "Keld serves its metrics at `keld.http.listeners`",
        "checkpoints" => {
            "all checkpoints are written at `replica.high.watermark.checkpoint.interval.ms`"
        }
        "buffers" => {
            "the system sizes the receive buffers of sockets: the small ones that Kafka asks for cost more CPU"
        }
        "linger" => "what came while the records before were written is written at once, together",
        "idle_batch" => "the controller writes one batch a change",
        "clients" => "it is read from a client's own configuration",
        _ => return None,
    })
}
