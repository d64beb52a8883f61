//! The simulated network. Each direction of a link may delay, lose, duplicate and reorder messages,
//! or be cut.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pintle_env::Random;

use super::event_queue::HostIndex;

/// The quality of all links.
#[derive(Debug, Clone, Copy)]
pub(super) struct LinkQuality {
    pub(super) delay_us: (u64, u64),
    pub(super) lost_permille: u64,
    pub(super) duplicated_permille: u64,
    pub(super) reordered_permille: u64,
}

impl LinkQuality {
    pub(super) const GOOD: Self = Self {
        delay_us: (200, 1500),
        lost_permille: 0,
        duplicated_permille: 0,
        reordered_permille: 0,
    };

    pub(super) fn longest_delay(self) -> Duration {
        Duration::from_micros(self.delay_us.1)
    }

    pub(super) fn random(random: &mut Random) -> Self {
        let longest = [1500, 20_000, 150_000, 600_000][random.index(4)];
        Self {
            delay_us: (200, longest),
            lost_permille: [0, 0, 20, 150][random.index(4)],
            duplicated_permille: [0, 0, 50][random.index(3)],
            reordered_permille: [0, 0, 100, 500][random.index(4)],
        }
    }
}

/// The result of sending a message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    /// It arrives at these times.
    Arrives(Vec<Duration>),
    /// It is lost. `noticed`: the sender is informed.
    Lost { noticed: bool },
}

#[derive(Debug)]
pub(super) struct Network {
    random: Random,
    pub(super) quality: LinkQuality,
    cut: BTreeSet<(HostIndex, HostIndex)>,
    /// The arrival time of the last message on each link, to keep messages in order.
    last: BTreeMap<(HostIndex, HostIndex), Duration>,
    /// The number of failures of each link. Messages sent before a failure are lost.
    broken: BTreeMap<(HostIndex, HostIndex), u64>,
}

impl Network {
    pub(super) fn new(random: Random, quality: LinkQuality) -> Self {
        let (cut, last, broken) = Default::default();
        Self { random, quality, cut, last, broken }
    }

    /// Returns the number of failures of a link.
    pub(super) fn link(&self, from: HostIndex, to: HostIndex) -> u64 {
        self.broken.get(&(from, to)).copied().unwrap_or(0)
    }

    /// Sends a message. With `once` it is never duplicated.
    pub(super) fn send(
        &mut self,
        now: Duration,
        from: HostIndex,
        to: HostIndex,
        once: bool,
    ) -> Delivery {
        let LinkQuality { lost_permille, duplicated_permille, reordered_permille, .. } =
            self.quality;
        if self.is_cut(from, to) || self.random.chance(lost_permille, 1000) {
            return Delivery::Lost { noticed: self.random.chance(1, 2) };
        }
        let mut time = now + self.delay();
        if !self.random.chance(reordered_permille, 1000) {
            let last = self.last.entry((from, to)).or_default();
            time = time.max(*last);
            *last = time;
        }
        let mut times = vec![time];
        if !once && self.random.chance(duplicated_permille, 1000) {
            times.push(time + self.delay());
        }
        Delivery::Arrives(times)
    }

    pub(super) fn delay(&mut self) -> Duration {
        let (least, most) = self.quality.delay_us;
        Duration::from_micros(least + self.random.below(most - least + 1))
    }

    pub(super) fn is_cut(&self, from: HostIndex, to: HostIndex) -> bool {
        self.cut.contains(&(from, to))
    }

    pub(super) fn cut(&mut self, from: HostIndex, to: HostIndex) {
        self.cut.insert((from, to));
    }

    pub(super) fn restore_links(&mut self) {
        self.cut.clear();
    }

    /// Breaks the connections between two hosts. They can reconnect at once.
    pub(super) fn flap(&mut self, one: HostIndex, other: HostIndex) {
        for link in [(one, other), (other, one)] {
            *self.broken.entry(link).or_default() += 1;
            self.last.remove(&link);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: LinkQuality = LinkQuality::GOOD;

    #[test]
    fn keeps_messages_in_order_on_a_good_link() {
        let mut network = Network::new(Random::new(1), GOOD);
        let mut last = Duration::ZERO;
        for sent in 0..200 {
            let delivery = network.send(Duration::from_micros(sent), 0, 1, false);
            let Delivery::Arrives(times) = delivery else { panic!("{delivery:?}") };
            assert_eq!(times.len(), 1);
            assert!(times[0] >= last);
            last = times[0];
        }
    }

    #[test]
    fn bad_links_lose_duplicate_and_reorder_messages() {
        let quality = LinkQuality {
            delay_us: (200, 100_000),
            lost_permille: 100,
            duplicated_permille: 100,
            reordered_permille: 300,
        };
        let mut network = Network::new(Random::new(1), quality);
        let (mut lost, mut duplicated, mut reordered, mut last) = (0, 0, 0, Duration::ZERO);
        for _ in 0..500 {
            match network.send(Duration::ZERO, 0, 1, false) {
                Delivery::Lost { .. } => lost += 1,
                Delivery::Arrives(times) => {
                    duplicated += times.len() - 1;
                    reordered += usize::from(times[0] < last);
                    last = times[0];
                }
            }
        }
        assert!(lost > 20 && duplicated > 20 && reordered > 20, "{lost} {duplicated} {reordered}");
    }

    #[test]
    fn cuts_one_direction_only() {
        let mut network = Network::new(Random::new(1), GOOD);
        network.cut(0, 1);
        assert!(matches!(network.send(Duration::ZERO, 0, 1, false), Delivery::Lost { .. }));
        assert!(matches!(network.send(Duration::ZERO, 1, 0, false), Delivery::Arrives(_)));
        network.restore_links();
        assert!(matches!(network.send(Duration::ZERO, 0, 1, false), Delivery::Arrives(_)));
    }
}
