//! Medians, ratios and confidence intervals.

/// The number of resamples for a bootstrap confidence interval. It leaves 50 samples in each 2.5 %
/// tail.
const RESAMPLES: usize = 2000;

/// The median, minimum and maximum of some values.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) least: f64,
    pub(crate) most: f64,
    pub(crate) count: usize,
}

impl Spread {
    /// Computes the median, minimum and maximum of `values`. Returns `None` for an empty slice.
    pub(crate) fn of(values: &[f64]) -> Option<Self> {
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        Some(Self {
            median: median_sorted(&sorted)?,
            least: *sorted.first()?,
            most: *sorted.last()?,
            count: sorted.len(),
        })
    }
}

/// The median of `values`, which for an even count is the mean of the two middle values. `None` for
/// an empty slice.
pub(crate) fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    median_sorted(&sorted)
}

fn median_sorted(sorted: &[f64]) -> Option<f64> {
    let upper = *sorted.get(sorted.len() / 2)?;
    if sorted.len() % 2 == 1 {
        return Some(upper);
    }
    Some((sorted.get(sorted.len() / 2 - 1)? + upper) / 2.0)
}

/// The median ratio between paired measurements of two systems, with its 95 % confidence interval.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Ratio {
    pub(crate) median: f64,
    pub(crate) low: f64,
    pub(crate) high: f64,
    pub(crate) pairs: usize,
}

impl Ratio {
    /// Computes the median of `ours / theirs` over the `(ours, theirs)` pairs, skipping zero
    /// denominators. The confidence interval is a percentile bootstrap with a fixed seed, so the
    /// output is reproducible. With a single pair, both bounds equal that pair's ratio.
    pub(crate) fn of(pairs: &[(f64, f64)]) -> Option<Self> {
        let ratios: Vec<f64> = pairs
            .iter()
            .filter(|(_, theirs)| *theirs > 0.0)
            .map(|(ours, theirs)| ours / theirs)
            .collect();
        let middle = median(&ratios)?;
        let mut random = Random(0x9e37_79b9_7f4a_7c15);
        let mut medians: Vec<f64> = (0..RESAMPLES)
            .filter_map(|_| {
                let sample: Vec<f64> =
                    ratios.iter().map(|_| ratios[random.below(ratios.len())]).collect();
                median(&sample)
            })
            .collect();
        medians.sort_by(f64::total_cmp);
        let tail = RESAMPLES / 40;
        Some(Self {
            median: middle,
            low: *medians.get(tail)?,
            high: *medians.get(RESAMPLES - 1 - tail)?,
            pairs: ratios.len(),
        })
    }

    /// Whether the ratio's confidence interval excludes 1. If it includes 1, the results show no
    /// difference between the systems.
    pub(crate) fn is_significant(self) -> bool {
        self.low > 1.0 || self.high < 1.0
    }
}

/// A pseudorandom number generator (Marsaglia's xorshift). It is good enough for resampling, and
/// yields the same sequence on every machine.
#[derive(Debug)]
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    /// Returns a random number below `bound`, which must be much smaller than 2^32.
    fn below(&mut self, bound: usize) -> usize {
        let drawn = (self.next() >> 32) as usize;
        drawn % bound.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::{Ratio, Spread, median};

    #[test]
    fn median_of_an_even_count_averages_the_middle_values() {
        assert_eq!(median(&[4.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), Some(2.5));
        assert_eq!(median(&[]), None);
    }

    #[test]
    fn spread_reports_median_min_max_and_count() {
        let spread = Spread::of(&[5.0, 1.0, 3.0]).unwrap();
        assert_eq!((spread.median, spread.least, spread.most, spread.count), (3.0, 1.0, 5.0, 3));
        assert_eq!(Spread::of(&[]), None);
    }

    #[test]
    fn ratios_are_computed_per_pair() {
        // The machine was half as fast for the second pair, which does not affect the ratio.
        let ratio = Ratio::of(&[(200.0, 100.0), (100.0, 50.0), (220.0, 100.0)]).unwrap();
        assert_eq!(ratio.median, 2.0);
        assert!(ratio.low >= 2.0 && ratio.high <= 2.2 && ratio.is_significant());
    }

    #[test]
    fn confidence_interval_is_deterministic_and_within_the_sample_range() {
        let pairs: Vec<(f64, f64)> = (0..9).map(|at| (80.0 + 5.0 * f64::from(at), 100.0)).collect();
        let ratio = Ratio::of(&pairs).unwrap();
        assert_eq!(ratio, Ratio::of(&pairs).unwrap());
        assert!(0.8 <= ratio.low && ratio.low < ratio.median);
        assert!(ratio.median < ratio.high && ratio.high <= 1.2);
        assert!(!ratio.is_significant());
    }

    #[test]
    fn ratio_handles_one_pair_no_pairs_and_a_zero_denominator() {
        let ratio = Ratio::of(&[(3.0, 2.0)]).unwrap();
        assert_eq!((ratio.low, ratio.median, ratio.high, ratio.pairs), (1.5, 1.5, 1.5, 1));
        assert_eq!(Ratio::of(&[(3.0, 0.0)]), None);
        assert_eq!(Ratio::of(&[]), None);
    }
}
