//! Who gets in when memory is short: events take their bytes from one room until they are written.
//!
//! A class has as much of it as its priority says, so that chatter never fills what critical events
//! need. Whoever waits holds memory, too, so only as much may wait as there is room.
//!
//! When processors are short, chatter is left out as if half of its room were taken.

use crate::class::{Class, Overload, Priority};

/// What an event is told that wants to get in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Entry {
    /// It is in.
    In,
    /// It has to wait until others have left.
    Wait,
    /// Too many wait already: its sender has to come again later.
    Busy,
    /// It is dropped.
    Shed,
}

/// What becomes of an event before it asks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sifted {
    /// It goes on.
    Kept,
    /// It is one of those that a sample leaves out.
    Sampled,
    /// It is dropped.
    Shed,
}

/// One event in so many stands for the others.
const SAMPLE: u64 = 10;

/// See the module's documentation.
#[derive(Clone, Debug)]
pub struct Room {
    bytes_max: u64,
    taken: u64,
    waiting: u64,
    /// Events that a sample was taken of.
    seen: u64,
}

impl Room {
    /// A room of so many bytes.
    pub fn new(bytes_max: u64) -> Self {
        Self { bytes_max, taken: 0, waiting: 0, seen: 0 }
    }

    /// How much of it may be taken while a class still gets in.
    fn most(&self, class: &Class) -> u64 {
        match class.priority {
            Priority::High => self.bytes_max,
            Priority::Normal => self.bytes_max / 4 * 3,
            Priority::Low => self.bytes_max / 2,
        }
    }

    /// Whether an event is worth any work, asked once for each; `is_slow` says that processors are short.
    pub fn sift(&mut self, class: &Class, is_slow: bool) -> Sifted {
        match class.overload {
            Overload::Shed if is_slow => Sifted::Shed,
            Overload::Sample if is_slow || self.taken > self.most(class) / 2 => {
                self.seen += 1;
                if self.seen % SAMPLE == 1 { Sifted::Kept } else { Sifted::Sampled }
            }
            Overload::Wait | Overload::Sample | Overload::Shed => Sifted::Kept,
        }
    }

    /// Asks to get in.
    pub fn enter(&mut self, class: &Class, bytes: u64) -> Entry {
        // Alone even the largest fits.
        let fits = self.taken == 0 || self.taken + bytes <= self.most(class);
        match class.overload {
            _ if fits => {
                self.taken += bytes;
                Entry::In
            }
            Overload::Wait if self.waiting + bytes > self.bytes_max && self.waiting > 0 => {
                Entry::Busy
            }
            Overload::Wait => Entry::Wait,
            Overload::Sample | Overload::Shed => Entry::Shed,
        }
    }

    /// An event has left.
    pub fn leave(&mut self, bytes: u64) {
        self.taken = self.taken.saturating_sub(bytes);
    }

    /// Somebody begins to wait with so many bytes.
    pub fn wait(&mut self, bytes: u64) {
        self.waiting += bytes;
    }

    /// And has done so.
    pub fn waited(&mut self, bytes: u64) {
        self.waiting = self.waiting.saturating_sub(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::class::Classes;

    #[test]
    fn chatter_leaves_room_for_what_matters() {
        let classes = Classes::default();
        let mut room = Room::new(1000);
        let enter = |room: &mut Room, class: &str| room.enter(classes.get(class), 10);
        let mut told = [0; 2];
        for _ in 0..1000 {
            match enter(&mut room, "debug") {
                Entry::In => told[0] += 1,
                Entry::Shed => told[1] += 1,
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(told, [50, 950], "half of the room, and the rest is counted");
        while enter(&mut room, "normal") == Entry::In {}
        assert_eq!(enter(&mut room, "normal"), Entry::Wait);
        for _ in 0..25 {
            assert_eq!(enter(&mut room, "critical"), Entry::In);
        }
        assert_eq!(enter(&mut room, "critical"), Entry::Wait);
        room.wait(995);
        assert_eq!(enter(&mut room, "critical"), Entry::Busy);
        room.waited(995);
        room.leave(10);
        assert_eq!(enter(&mut room, "critical"), Entry::In);
    }

    #[test]
    fn chatter_leaves_time_for_what_matters() {
        let classes = Classes::default();
        let mut room = Room::new(1 << 20);
        let mut count = |class: &str| {
            let entries = (0..100).map(|_| room.sift(classes.get(class), true));
            entries.filter(|entry| *entry == Sifted::Kept).count()
        };
        assert_eq!([count("debug"), count("normal"), count("critical")], [10, 100, 100]);
        let mut shed = classes.get("debug").clone();
        shed.overload = Overload::Shed;
        assert_eq!(room.sift(&shed, true), Sifted::Shed);
        assert_eq!(room.sift(&shed, false), Sifted::Kept);
        let debug = classes.get("debug");
        let kept =
            |room: &mut Room| (0..100).filter(|_| room.sift(debug, false) == Sifted::Kept).count();
        room.enter(debug, 1 << 18);
        assert_eq!(kept(&mut room), 100);
        room.enter(debug, 1);
        assert_eq!(kept(&mut room), 10, "more than half of its room is taken");
    }

    #[test]
    fn the_largest_event_gets_in_alone() {
        let classes = Classes::default();
        let mut room = Room::new(100);
        assert_eq!(room.enter(classes.get("normal"), 5000), Entry::In);
        assert_eq!(room.enter(classes.get("normal"), 1), Entry::Wait);
        room.leave(5000);
        assert_eq!(room.enter(classes.get("normal"), 1), Entry::In);
    }
}
