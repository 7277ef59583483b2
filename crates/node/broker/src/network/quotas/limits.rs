//! Resolves client quota limits. The most specific one applies.

use keld_metadata::{ClusterImage, QuotaEntity};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// A kind of quota.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum QuotaKind {
    /// The quota on produced bytes per second.
    Produce,
    /// The quota on fetched record bytes per second.
    Consume,
    /// The quota on request handling time, in percent of one thread's time.
    Time,
    /// The quota on controller mutations: partitions created or deleted per second.
    Mutations,
}

impl QuotaKind {
    pub(crate) const ALL: [Self; 4] = [Self::Produce, Self::Consume, Self::Time, Self::Mutations];

    /// The config key under which the cluster metadata stores this kind of client quota.
    pub(super) const fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Consume => "consumer_byte_rate",
            Self::Time => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
        }
    }
}

/// A user name and client id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ClientIdentity<'a> {
    pub(crate) user: &'a str,
    pub(crate) client: &'a str,
}

/// The client quotas from the metadata, indexed for fast lookup.
#[derive(Debug, Default)]
pub(super) struct Limits {
    kinds: [OfKind; QuotaKind::ALL.len()],
    by_ip: BTreeMap<IpAddr, f64>,
    any_ip: Option<f64>,
}

/// The client quota limits of one kind, such as the produce rate, by user.
#[derive(Debug, Default)]
struct OfKind {
    named: BTreeMap<Box<str>, OfUser>,
    any: OfUser,
    /// The quota limits that name only a client id and no user.
    without: OfUser,
}

/// One user's quota limits of one kind, by client id.
#[derive(Debug, Default)]
struct OfUser {
    named: BTreeMap<Box<str>, f64>,
    any: Option<f64>,
    /// The user's quota limit that names no client id, and so is shared by all of the user's
    /// clients.
    without: Option<f64>,
}

/// A client quota limit, with the user name and client id that identify the clients that share it.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Limit<'a> {
    pub(super) value: f64,
    pub(super) user: &'a str,
    pub(super) client: &'a str,
}

impl OfUser {
    fn of_client(&self, client: &str) -> Option<f64> {
        if client.is_empty() { None } else { self.named.get(client).copied().or(self.any) }
    }
}

impl Limits {
    pub(super) fn new(image: &ClusterImage) -> Self {
        let mut limits = Self::default();
        for (entity, quotas) in image.client_quotas.iter() {
            for (key, value) in quotas {
                limits.set(entity, key, *value);
            }
        }
        limits
    }

    fn set(&mut self, entity: &QuotaEntity, key: &str, value: f64) {
        let of = |kind: &str| {
            let mut pairs = entity.pairs().iter();
            pairs.find(|(known, _)| known == kind).map(|(_, name)| name.as_deref())
        };
        if let Some(address) = of("ip") {
            match address.map(str::parse) {
                None => self.any_ip = Some(value),
                Some(Ok(address)) => {
                    self.by_ip.insert(address, value);
                }
                // Kafka also accepts host names.
                Some(Err(_)) => tracing::warn!(
                    address,
                    "ignoring a connection quota for a host name; use an IP address"
                ),
            }
            return;
        }
        let Some(kind) = QuotaKind::ALL.into_iter().find(|kind| kind.key() == key) else { return };
        let kind = &mut self.kinds[kind as usize];
        let user = match of("user") {
            None => &mut kind.without,
            Some(None) => &mut kind.any,
            Some(Some(name)) => kind.named.entry(name.into()).or_default(),
        };
        match of("client-id") {
            None => user.without = Some(value),
            Some(None) => user.any = Some(value),
            Some(Some(name)) => {
                user.named.insert(name.into(), value);
            }
        }
    }

    /// The most specific quota limit of this kind that applies to a client's user and client id.
    pub(super) fn of<'a>(&self, kind: QuotaKind, who: ClientIdentity<'a>) -> Option<Limit<'a>> {
        let kind = &self.kinds[kind as usize];
        let ClientIdentity { user, client } = who;
        for known in [kind.named.get(user), Some(&kind.any)].into_iter().flatten() {
            if let Some(value) = known.of_client(client) {
                return Some(Limit { value, user, client });
            }
            if let Some(value) = known.without {
                return Some(Limit { value, user, client: "" });
            }
        }
        let value = kind.without.of_client(client)?;
        Some(Limit { value, user: "", client })
    }

    /// The connection rate limit of an address, per second.
    pub(super) fn of_ip(&self, address: IpAddr) -> Option<f64> {
        self.by_ip.get(&address).copied().or(self.any_ip)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_limit_applies() {
        let entity = |user: Option<Option<&str>>, client: Option<Option<&str>>| {
            let part = |kind: &str, name: Option<&str>| (kind.to_owned(), name.map(str::to_owned));
            let user = user.map(|name| part("user", name));
            let client = client.map(|name| part("client-id", name));
            QuotaEntity::new(user.into_iter().chain(client))
        };
        // From the most to the least specific.
        let levels = [
            (Some(Some("u")), Some(Some("c")), ("u", "c")),
            (Some(Some("u")), Some(None), ("u", "c")),
            (Some(Some("u")), None, ("u", "")),
            (Some(None), Some(Some("c")), ("u", "c")),
            (Some(None), Some(None), ("u", "c")),
            (Some(None), None, ("u", "")),
            (None, Some(Some("c")), ("", "c")),
            (None, Some(None), ("", "c")),
        ];
        for first in 0..levels.len() {
            let mut limits = Limits::default();
            for (value, (user, client, _)) in levels.iter().enumerate().skip(first) {
                limits.set(&entity(*user, *client), "producer_byte_rate", value as f64);
            }
            let (user, client) = levels[first].2;
            let expected = Limit { value: first as f64, user, client };
            let who = ClientIdentity { user: "u", client: "c" };
            assert_eq!(limits.of(QuotaKind::Produce, who), Some(expected), "from {first} on");
            assert_eq!(limits.of(QuotaKind::Consume, who), None);
        }
    }
}
