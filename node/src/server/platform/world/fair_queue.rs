//! A queue in which the roles take turns by the time that their items have taken. Pure.

use std::collections::{BTreeMap, VecDeque};

use starling_assembly::workloads::RoleTag;

pub(super) struct FairQueue<T> {
    /// The roles that have items, or have used more than the others.
    roles: BTreeMap<RoleTag, RoleQueue<T>>,
    /// The `used` of the role whose turn it was last. An idle role begins there, so it cannot save up time.
    floor: u64,
    len: usize,
}

struct RoleQueue<T> {
    items: VecDeque<T>,
    /// The sum of the role's charges.
    used: u64,
    /// The items that have not been charged yet. Each is expected to cost as much as the last one.
    running: u64,
    last_charge: u64,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        FairQueue { roles: BTreeMap::new(), floor: 0, len: 0 }
    }
}

impl<T> FairQueue<T> {
    fn of(&mut self, role: RoleTag) -> &mut RoleQueue<T> {
        self.roles.entry(role).or_insert_with(|| RoleQueue {
            items: VecDeque::new(),
            used: self.floor,
            running: 0,
            last_charge: 1,
        })
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// A full queue still takes some items of the roles that have not filled it, up to twice its limit.
    pub fn has_room(&self, role: RoleTag, limit: usize) -> bool {
        self.len < limit
            || self.len < 2 * limit && self.roles.get(&role).map_or(0, |queue| queue.items.len()) < limit / 16
    }

    pub fn push(&mut self, role: RoleTag, item: T) {
        self.len += 1;
        self.of(role).items.push_back(item);
    }

    pub fn pop(&mut self) -> Option<T> {
        let next = self
            .roles
            .values_mut()
            .filter(|queue| !queue.items.is_empty())
            .min_by_key(|queue| queue.used + queue.running * queue.last_charge)?;
        (self.floor, self.len) = (next.used.max(self.floor), self.len - 1);
        next.running += 1;
        let item = next.items.pop_front();
        self.roles.retain(|_, queue| !queue.items.is_empty() || queue.running > 0 || queue.used > self.floor);
        item
    }

    pub fn charge(&mut self, role: RoleTag, elapsed_ns: u64, shares: u32) {
        let queue = self.of(role);
        (queue.last_charge, queue.running) =
            (elapsed_ns / u64::from(shares.max(1)) + 1, queue.running.saturating_sub(1));
        queue.used += queue.last_charge;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_follows_the_shares_and_an_idle_role_is_next() {
        let (mut queue, mut used_ns) = (FairQueue::default(), [0, 0]);
        for item in [(0, 5_000_000, 100), (1, 300_000, 300)] {
            (0..2_000).for_each(|_| queue.push(RoleTag(item.0), item));
        }
        for _ in 0..2_000 {
            let (role, elapsed_ns, shares) = queue.pop().unwrap();
            queue.charge(RoleTag(role), elapsed_ns, shares);
            used_ns[role as usize] += elapsed_ns;
        }
        assert!((2.9..3.1).contains(&(used_ns[1] as f64 / used_ns[0] as f64)), "{used_ns:?}");
        assert!(!queue.has_room(RoleTag(0), 2_000) && queue.has_room(RoleTag(2), 2_000));
        queue.push(RoleTag(2), (2, 0, 1));
        assert_eq!(queue.pop(), Some((2, 0, 1)));
    }
}
