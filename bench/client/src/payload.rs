//! Record values, generated in advance to keep that cost out of the measurement.

/// The number of distinct record values that are generated for the producer to send.
pub const COUNT: usize = 4096;

/// A pseudorandom number generator (Marsaglia's xorshift) that yields the same sequence on every
/// machine.
pub struct Random(u64);

impl Random {
    pub fn new() -> Self {
        Self(88_172_645_463_325_252)
    }

    pub fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn below(&mut self, bound: u64) -> u64 {
        (self.next() >> 33) % bound
    }

    fn choose<'a>(&mut self, words: &[&'a str]) -> &'a str {
        words[usize::try_from(self.below(words.len() as u64)).unwrap_or(0)]
    }
}

/// Generates record values of `size` random letters.
pub fn values(size: usize) -> Vec<Vec<u8>> {
    let mut random = Random::new();
    (0..COUNT).map(|_| letters(&mut random, size)).collect()
}

fn letters(random: &mut Random, size: usize) -> Vec<u8> {
    (0..size).map(|_| b'A' + u8::try_from(random.below(58)).unwrap_or(0)).collect()
}

/// Generates record values of `size` bytes of JSON events, which compress as application data does.
/// The last event of a value is cut off.
pub fn events(size: usize) -> Vec<Vec<u8>> {
    let mut random = Random::new();
    let value = |_| {
        let mut text = String::new();
        while text.len() < size {
            text += &event(&mut random);
        }
        text.truncate(size);
        text.into_bytes()
    };
    (0..COUNT).map(value).collect()
}

fn event(random: &mut Random) -> String {
    const AGENTS: [&str; 3] = [
        "Mozilla/5.0 (X11; Linux x86_64) Chrome/126.0",
        "Mozilla/5.0 (iPhone; CPU iPhone OS 17_5) Safari/604.1",
        "okhttp/4.12.0",
    ];
    format!(
        "{{\"type\":\"{}\",\"user_id\":{},\"session\":\"{:012x}\",\"country\":\"{}\",\
         \"agent\":\"{}\",\"cents\":{}}}\n",
        random.choose(&["page_view", "add_to_cart", "checkout", "login", "search"]),
        random.below(1_000_000),
        random.next() >> 16,
        random.choose(&["DE", "FR", "US", "JP", "BR", "IN", "GB"]),
        random.choose(&AGENTS),
        random.below(90_000),
    )
}

#[cfg(test)]
mod tests {
    use super::{events, values};

    #[test]
    fn values_have_the_requested_size_and_differ() {
        for values in [values(100), events(100)] {
            assert!(values.iter().all(|value| value.len() == 100));
            assert_ne!(values[0], values[1]);
        }
    }
}
