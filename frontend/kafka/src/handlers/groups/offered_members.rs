//! Member ids that clients have received before they join.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use carnax_core::name::MemberId;

/// Several consumers can share a connection.
const OFFERED_MAX: usize = 100;

/// The ids that were sent over a connection and not used yet. Over another connection they are unknown, and the client
/// gets a new one.
///
/// Clients discard the response to a request to join if their subscription has changed in the meantime. If they learned
/// their id only from this response, each change would leave a member behind, for which the others wait until it expires.
#[derive(Debug, Default)]
pub(crate) struct OfferedMembers(Mutex<VecDeque<MemberId>>);

impl OfferedMembers {
    /// Adds an id. Beyond the limit, the oldest one is forgotten.
    pub(super) fn add(&self, member: MemberId) {
        let mut members = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if members.len() >= OFFERED_MAX {
            members.pop_front();
        }
        members.push_back(member);
    }

    /// Removes an id; returns whether it was there. Each id can be used once to become a member.
    pub(super) fn take(&self, member: &MemberId) -> bool {
        let mut members = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let found = members.iter().position(|offered| offered == member);
        found.and_then(|position| members.remove(position)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_can_be_used_once_and_the_oldest_ones_are_forgotten() {
        let offered = OfferedMembers::default();
        let member = |number: usize| format!("m-{number}").parse::<MemberId>().unwrap();
        (0..=OFFERED_MAX).for_each(|number| offered.add(member(number)));
        assert_eq!(
            [0, 1, 1, OFFERED_MAX].map(|number| offered.take(&member(number))),
            [false, true, false, true]
        );
    }
}
