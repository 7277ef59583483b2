//! Keld's support level for each Kafka option: honoured, accepted with a warning, or refused.

/// Keld's support level for an option.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Support {
    /// The option takes effect.
    Honoured,
    /// Keld accepts the option but ignores it. Setting it logs a warning, in which this string
    /// gives the reason.
    Accepted(&'static str),
    /// Keld does not support the option. Setting it to anything but its default is an error with
    /// this reason.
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

/// Returns the explanation of why Keld ignores or rejects an option, given the short `key` under
/// which `definitions.tsv` refers to that explanation.
fn reason(key: &str) -> Option<&'static str> {
    Some(match key {
        "java" => "Keld cannot load Java classes",
        "threads" => "Keld sizes its thread pools automatically",
        "providers" => "it configures Java's security providers, which Keld does not use",
        "renewal" => "Keld allows a renewed certificate to have a different DN and SANs",
        "kerberos" => "the Kerberos library renews tickets from the keytab by itself",
        "logins" => {
            "Keld gets OAuth tokens from a file or with a client secret, and renews them by itself"
        }
        "eviction" => "cached indexes of remote segments are evicted by size, not by age",
        "interbroker" => "brokers reach __remote_log_metadata through the inter-broker listener",
        "endings" => "Keld resumes the request when the transaction completes, without polling",
        "warmups" => "warm-up tasks are not assigned, as in Kafka 4.4",
        "pulls" => "KRaft controllers send no requests to brokers",
        "reports" => "Keld reports a failed log directory in every heartbeat, without a timeout",
        "connects" => "the request timeout also covers connecting to another node",
        "sampler" => "it tunes Kafka's metric sampler; Keld serves Prometheus counters instead",
        "waiters" => "Keld has no purgatory to purge",
        "queue" => {
            "Keld bounds the memory of requests (`queued.max.request.bytes`), not their number"
        }
        "metrics" => "Keld serves its metrics at `keld.http.listeners`",
        "checkpoints" => {
            "all checkpoints are written at `replica.high.watermark.checkpoint.interval.ms`"
        }
        "buffers" => {
            "the kernel sizes socket receive buffers, because small fixed buffers cost more CPU"
        }
        "linger" => {
            "Keld batches the records that arrive during the previous write, without lingering"
        }
        "idle_batch" => "the controller writes one batch per change",
        "clients" => "it is a client option",
        _ => return None,
    })
}

/// Detects quotes or a trailing comment, which a properties file treats as part of `value`.
pub fn stray_syntax(value: &str) -> Option<&'static str> {
    let value = value.trim();
    let is_quoted = |quote| value.len() > 1 && value.starts_with(quote) && value.ends_with(quote);
    if is_quoted('"') || is_quoted('\'') {
        return Some("has quotes, which become part of the value: remove them");
    }
    (value.contains(" #") || value.contains("\t#"))
        .then_some("has a # comment, which becomes part of the value: put it on its own line")
}
