//! Simulates visitors who search, browse, fill carts and sometimes buy. The seed determines all
//! events.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// Each product's name, search query and price in cents.
const PRODUCTS: [(&str, &str, u64); 12] = [
    ("winter boots", "boots", 8_995),
    ("rain coat", "rain coat", 6_490),
    ("wool scarf", "scarf", 2_450),
    ("teapot", "teapot", 3_200),
    ("desk lamp", "lamp", 4_990),
    ("bread knife", "knife", 1_890),
    ("oak shelf", "shelf", 11_900),
    ("notebook", "notebook", 790),
    ("coffee mill", "coffee", 7_900),
    ("candles", "candles", 1_250),
    ("bicycle bell", "bell", 990),
    ("linen towel", "towel", 1_690),
];

/// The exclusive upper bound on the number of visitors who enter the simulated web shop in one
/// simulation step.
const NEW_VISITORS: u64 = 12;

/// The maximum number of concurrent visitors of the simulated web shop. The simulation normally
/// stays below it.
const VISITORS_MAX: usize = 5_000;

/// An event that the web shop emits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Event {
    Search { cart: u64, query: &'static str },
    Click { cart: u64, product: &'static str, added_cents: Option<u64> },
    Order { cart: u64, number: u64, cents: u64 },
}

impl Event {
    /// Returns the index in `TOPICS` of the topic that this web shop event is produced to.
    pub(super) fn topic(&self) -> usize {
        match self {
            Self::Order { .. } => 0,
            Self::Search { .. } => 1,
            Self::Click { .. } => 2,
        }
    }

    pub(super) fn cart(&self) -> u64 {
        match self {
            Self::Search { cart, .. } | Self::Click { cart, .. } | Self::Order { cart, .. } => {
                *cart
            }
        }
    }

    pub(super) fn to_json(&self) -> Value {
        match self {
            Self::Search { cart, query } => json!({ "cart": cart, "query": query }),
            Self::Click { cart, product, added_cents: None } => {
                json!({ "cart": cart, "product": product, "action": "look" })
            }
            Self::Click { cart, product, added_cents: Some(cents) } => {
                json!({ "cart": cart, "product": product, "action": "add", "cents": cents })
            }
            Self::Order { cart, number, cents } => {
                json!({ "cart": cart, "order": number, "cents": cents })
            }
        }
    }
}

/// The state of the simulated web shop and its visitors.
#[derive(Debug)]
pub(super) struct Site {
    state: u64,
    now_ms: i64,
    next_cart: u64,
    next_order: u64,
    /// The value of each active visitor's cart, in cents.
    carts: BTreeMap<u64, u64>,
}

impl Site {
    pub(super) fn new(seed: u64, now_ms: i64) -> Self {
        // The state of the generator must not be 0.
        Self { state: seed | 1, now_ms, next_cart: 1, next_order: 1, carts: BTreeMap::new() }
    }

    /// Returns the current time in the web shop simulation, in milliseconds.
    pub(super) fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// A pseudo-random number below `bound`, from xorshift.
    fn below(&mut self, bound: u64) -> u64 {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        self.state % bound
    }

    /// Picks a product. Earlier products are more popular.
    fn product(&mut self) -> (&'static str, &'static str, u64) {
        let count = PRODUCTS.len() as u64;
        let at = self.below(count).min(self.below(count));
        // `at` is below the length.
        PRODUCTS[at as usize]
    }

    /// Advances the web shop simulation by `ms` milliseconds, and returns the events that happened
    /// in that time.
    pub(super) fn tick(&mut self, ms: i64) -> Vec<Event> {
        self.now_ms += ms;
        let mut events = Vec::new();
        for _ in 0..self.below(NEW_VISITORS) {
            if self.carts.len() < VISITORS_MAX {
                self.carts.insert(self.next_cart, 0);
                self.next_cart += 1;
            }
        }
        let visitors: Vec<u64> = self.carts.keys().copied().collect();
        for cart in visitors {
            let (product, query, price) = self.product();
            match self.below(10) {
                0 | 1 => events.push(Event::Search { cart, query }),
                2..=4 => events.push(Event::Click { cart, product, added_cents: None }),
                5 => {
                    *self.carts.entry(cart).or_default() += price;
                    events.push(Event::Click { cart, product, added_cents: Some(price) });
                }
                6 => {
                    // One in three visitors pays. The others abandon their carts.
                    let cents = self.carts.remove(&cart).unwrap_or_default();
                    if cents > 0 && self.below(3) == 0 {
                        let number = self.next_order;
                        self.next_order += 1;
                        events.push(Event::Order { cart, number, cents });
                    }
                }
                _ => {}
            }
        }
        events
    }
}
