//! One balanced quantity, such as disk use: each broker's load, target and tolerated deviation.

/// The width of the tolerance band: how far a broker's load may deviate from its target before it
/// counts as uneven.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Band {
    /// The full tolerated deviation. Balancing starts only when a broker's load is outside this
    /// band.
    Wide,
    /// The narrow tolerance band: half of the allowed deviation from a broker's target load. Once
    /// balancing has started, it continues until the brokers are within this band, so that a small
    /// change in load does not start it again.
    Narrow,
}

/// Each broker's load in one balanced quantity, such as disk use, with its target load. Both are
/// listed by broker index. Loads are whole numbers below 2⁵³, so adding and subtracting them as
/// `f64` is exact.
#[derive(Debug)]
pub(super) struct Gauge {
    pub(super) loads: Vec<f64>,
    pub(super) targets: Vec<f64>,
    /// How far a broker's load may deviate from its target load, as a fraction of that target.
    tolerance: f64,
    /// The absolute deviation from a broker's target load that is always tolerated, however small
    /// the target is.
    pub(super) floor: f64,
}

impl Gauge {
    pub(super) fn new(brokers: usize, tolerance: f64, floor: f64) -> Self {
        Self { loads: vec![0.0; brokers], targets: vec![0.0; brokers], tolerance, floor }
    }

    /// Sets the target load of each broker in `members` to a share of their total load, in
    /// proportion to `weight`.
    pub(super) fn set_targets(&mut self, members: &[usize], weight: impl Fn(usize) -> f64) {
        let total: f64 = members.iter().map(|broker| self.loads[*broker]).sum();
        let weights: f64 = members.iter().map(|broker| weight(*broker)).sum();
        for broker in members {
            self.targets[*broker] = total * weight(*broker) / weights;
        }
    }

    pub(super) fn shift(&mut self, from: usize, to: usize, amount: f64) {
        self.loads[from] -= amount;
        self.loads[to] += amount;
    }

    pub(super) fn surplus(&self, broker: usize) -> f64 {
        self.loads[broker] - self.targets[broker]
    }

    pub(super) fn gap(&self, from: usize, to: usize) -> f64 {
        self.surplus(from) - self.surplus(to)
    }

    /// A broker's load as a multiple of its target.
    pub(super) fn ratio(&self, broker: usize) -> f64 {
        self.loads[broker] / self.targets[broker].max(1.0)
    }

    pub(super) fn width(&self, broker: usize, band: Band) -> f64 {
        let wide = (self.targets[broker] * self.tolerance).max(self.floor);
        match band {
            Band::Wide => wide,
            Band::Narrow => wide / 2.0,
        }
    }

    /// Whether load should move from broker `from` to broker `to`. That requires `from` to be above
    /// its tolerance band or `to` to be below its own, and the gap between them to be wider than
    /// either band.
    pub(super) fn is_uneven(&self, from: usize, to: usize, band: Band) -> bool {
        let (above, below) = (self.width(from, band), self.width(to, band));
        (self.surplus(from) > above || -self.surplus(to) > below)
            && self.gap(from, to) > above.max(below)
    }

    /// Returns the load to move from broker `from` to broker `to` that best evens them out: the
    /// smaller of `from`'s surplus and `to`'s deficit. If either has none, returns half the gap
    /// between them.
    pub(super) fn ideal(&self, from: usize, to: usize) -> f64 {
        let fits = self.surplus(from).min(-self.surplus(to));
        if fits > 0.0 { fits } else { self.gap(from, to) / 2.0 }
    }

    /// Returns how the imbalance would change if `amount` of load moved from broker `from` to
    /// broker `to`. A negative result is an improvement.
    ///
    /// The imbalance is the sum of the squares of how far each broker is outside its narrow
    /// tolerance band.
    fn change(&self, from: usize, to: usize, amount: f64) -> f64 {
        let excess = |broker: usize, by: f64| {
            let deviation = (self.loads[broker] + by - self.targets[broker]).abs();
            (deviation - self.width(broker, Band::Narrow)).max(0.0).powi(2)
        };
        (excess(from, -amount) + excess(to, amount)) - (excess(from, 0.0) + excess(to, 0.0))
    }

    /// Whether moving `amount` of load from broker `from` to broker `to` is worthwhile: it must
    /// reduce the imbalance, and narrow the gap between the two by more than `amount`.
    ///
    /// The new gap is `|gap - 2 * amount|`, so `amount` must be less than two thirds of the gap.
    pub(super) fn gains(&self, from: usize, to: usize, amount: f64) -> bool {
        amount > 0.0 && amount * 1.5 < self.gap(from, to) && self.change(from, to, amount) < 0.0
    }

    /// Whether moving `amount` of this gauge's load from broker `from` to broker `to` does not
    /// increase its imbalance. It checks a move that is made for a different balancing goal.
    pub(super) fn allows(&self, from: usize, to: usize, amount: f64) -> bool {
        self.change(from, to, amount) <= 0.0
    }
}
