//! Makes a restored state consistent by dropping as little as possible: single rows, or else one queue or group.
//!
//! Design: `docs/dev/design/snapshots.md`.

use carnax_core::name::GroupName;

use crate::snapshot::{self, Dropped, Limits, ReadError, Tolerance};
use crate::usage::Usage;
use crate::{State, invariant};

/// Drops the inconsistent parts of a state after [`begin`](super::begin), and returns them. It never drops records, so the
/// state may still violate an [`invariant`]. Needs memory for a snapshot and a second state.
///
/// # Errors
/// If a node could not read the snapshot of the state even so. Then the state is unchanged.
pub fn repair(state: &mut State) -> Result<Vec<Dropped>, ReadError> {
    let mut dropped = stray_error_texts(state);
    // The reader checks each row, and builds all indexes and counters anew.
    let mut bytes = Vec::new();
    snapshot::write(state, &mut bytes)?;
    let limits = Limits { bytes_max: u64::MAX };
    let (read, rows) = snapshot::salvage(&mut &bytes[..], limits, Tolerance::Progress)?;
    *state = read;
    dropped.extend(rows);
    for violation in invariant::check(state) {
        dropped.extend(drop_violator(state, &violation));
    }
    state.count_shares(None);
    Ok(dropped)
}

/// Snapshots omit them.
fn stray_error_texts(state: &State) -> Vec<Dropped> {
    let mut dropped = Vec::new();
    for (name, queue) in &state.groups.queues.by_name {
        let rows = queue.errors.iter().filter(|(message, ..)| !queue.has_message(*message)).count() as u64;
        if rows > 0 {
            let part = format!("error texts of queue {name}");
            dropped.push(Dropped { part, reason: "an invalid error text".to_owned(), rows, decides: false });
        }
    }
    dropped
}

/// None if the violation is in nothing that can be dropped, or that still exists.
fn drop_violator(state: &mut State, violation: &str) -> Option<Dropped> {
    if violation == "usage_is_valid" {
        state.usage = Usage::default();
        return Some(Dropped {
            part: "usage".to_owned(),
            reason: violation.to_owned(),
            rows: 1,
            decides: false,
        });
    }
    let (part, reason) = violation.rsplit_once(": ")?;
    let (kind, name) = part.split_once(' ')?;
    let name: GroupName = name.parse().ok()?;
    let is_dropped = match kind {
        "queue" => state.groups.queues.delete(&state.topics, &name).is_ok(),
        "group" => state.groups.delete(&name).is_ok(),
        _ => false,
    };
    is_dropped.then(|| Dropped { part: part.to_owned(), reason: reason.to_owned(), rows: 1, decides: true })
}
