//! The prices of traffic between racks and of object store requests.

use std::fmt;
use std::str::FromStr;

use keld_diagnostics::BilledRequests;
use serde::Serialize;

/// An amount in any currency. It is finite and not negative.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct Price(f64);

/// The prices that a cost report applies.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct Prices {
    /// The price of 10⁹ bytes between racks, for the sender and the receiver together.
    pub per_gb: Price,
    /// The price of a million PUT or LIST requests.
    pub per_million_puts: Price,
    /// The price of a million GET requests. Deletions are free.
    pub per_million_gets: Price,
}

impl Prices {
    /// The list prices of AWS in US dollars: traffic between zones, and S3 Standard.
    pub const DEFAULT: Self =
        Self { per_gb: Price(0.02), per_million_puts: Price(5.0), per_million_gets: Price(0.4) };

    pub(super) fn of_bytes(self, bytes: f64) -> f64 {
        bytes / 1e9 * self.per_gb.0
    }

    pub(super) fn of_requests(self, requests: BilledRequests) -> f64 {
        let writes = (requests.put + requests.list) * self.per_million_puts.0;
        (writes + requests.get * self.per_million_gets.0) / 1e6
    }
}

impl Default for Prices {
    fn default() -> Self {
        Self::DEFAULT
    }
}

impl FromStr for Price {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // The bound keeps every product with a count finite.
        let amount = text.trim().parse().ok().filter(|amount| (0.0..=1e12).contains(amount));
        amount.map(Self).ok_or("expected a price without a currency sign, such as 0.02")
    }
}

impl fmt::Display for Price {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
