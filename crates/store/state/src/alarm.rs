//! Alarms. Each belongs to one member, or to none (id 0), but affects the whole cluster.

use std::collections::BTreeSet;
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use pintle_env::Unpoisoned as _;
use pintle_proto::etcdserverpb::{AlarmMember, AlarmType};

/// A shared, read-only handle to the alarms. Clones read the same alarms; only `State::apply`
/// changes them.
#[derive(Debug, Clone, Default)]
pub struct Alarms {
    set: Arc<RwLock<AlarmSet>>,
}

impl Alarms {
    pub(crate) fn new(set: AlarmSet) -> Self {
        Self { set: Arc::new(RwLock::new(set)) }
    }

    /// Returns all alarms of a type, ordered by type and member id. [`AlarmType::None`] selects all
    /// types.
    pub fn get(&self, kind: AlarmType) -> Vec<AlarmMember> {
        self.read().get(kind as i32)
    }

    /// Returns whether any alarm of this type is active.
    pub fn is_active(&self, kind: AlarmType) -> bool {
        self.read().is_active(kind)
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, AlarmSet> {
        self.set.read().unpoisoned()
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, AlarmSet> {
        self.set.write().unpoisoned()
    }
}

/// The active alarms, as pairs of alarm type and member id.
#[derive(Debug, Default)]
pub(crate) struct AlarmSet {
    active: BTreeSet<(i32, u64)>,
}

impl AlarmSet {
    pub(crate) fn new(alarms: impl IntoIterator<Item = AlarmMember>) -> Self {
        let active = alarms.into_iter().map(|alarm| (alarm.alarm, alarm.member_id)).collect();
        Self { active }
    }

    /// Activates an alarm. Returns false if it was active already.
    pub(crate) fn activate(&mut self, alarm: AlarmMember) -> bool {
        self.active.insert((alarm.alarm, alarm.member_id))
    }

    /// Deactivates the alarm of exactly this member. Returns false if it was not active. The member
    /// id 0 does not match other members.
    pub(crate) fn deactivate(&mut self, alarm: AlarmMember) -> bool {
        self.active.remove(&(alarm.alarm, alarm.member_id))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.active.is_empty()
    }

    pub(crate) fn is_active(&self, kind: AlarmType) -> bool {
        let kind = kind as i32;
        self.active.range((kind, 0)..=(kind, u64::MAX)).next().is_some()
    }

    pub(crate) fn get(&self, kind: i32) -> Vec<AlarmMember> {
        let all = kind == AlarmType::None as i32;
        let active = self.active.iter().filter(|(active_kind, _)| all || *active_kind == kind);
        active.map(|&(alarm, member_id)| AlarmMember { member_id, alarm }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn alarm(member_id: u64, kind: AlarmType) -> AlarmMember {
        AlarmMember { member_id, alarm: kind as i32 }
    }

    #[test]
    fn activating_an_alarm_twice_has_no_effect() {
        let mut set = AlarmSet::default();
        assert!(set.activate(alarm(1, AlarmType::Nospace)));
        assert!(!set.activate(alarm(1, AlarmType::Nospace)));
        assert!(set.is_active(AlarmType::Nospace) && !set.is_active(AlarmType::Corrupt));
        assert!(set.deactivate(alarm(1, AlarmType::Nospace)));
        assert!(!set.is_active(AlarmType::Nospace));
    }

    #[test]
    fn member_id_zero_is_not_a_wildcard() {
        let mut set = AlarmSet::new([alarm(0, AlarmType::Corrupt), alarm(7, AlarmType::Nospace)]);
        assert!(!set.deactivate(alarm(0, AlarmType::Nospace)));
        assert_eq!(set.get(0), [alarm(7, AlarmType::Nospace), alarm(0, AlarmType::Corrupt)]);
        assert_eq!(set.get(2), [alarm(0, AlarmType::Corrupt)]);
        assert!(set.is_active(AlarmType::Corrupt));
    }

    #[test]
    fn keeps_alarm_types_of_newer_versions() {
        let set = AlarmSet::new([AlarmMember { member_id: 1, alarm: 9 }]);
        assert_eq!(set.get(9).len(), 1);
        assert_eq!(set.get(0).len(), 1);
    }
}
