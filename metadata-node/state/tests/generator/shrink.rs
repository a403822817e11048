//! Leaves out the steps that a failure does not need.

use crate::change::Violation;
use crate::coverage::Coverage;
use crate::run::Run;
use crate::scenario::Scenario;

/// Bounds the time that a report takes.
const ATTEMPTS_MAX: usize = 1_500;

/// Returns fewer steps that violate the same rule.
pub(crate) fn shrink(scenario: &Scenario, mut steps: Vec<u64>, rule: &str) -> Vec<u64> {
    // Full checks take most of the time. Only the twin needs those before the last step, which reload it.
    let check_every = if rule.contains("twin") { 1 } else { usize::MAX };
    let mut size = steps.len().div_ceil(2);
    let (mut from, mut length_before) = (0, steps.len());
    for _ in 0..ATTEMPTS_MAX {
        if from >= steps.len() {
            if size == 1 && steps.len() == length_before {
                break;
            }
            (from, length_before, size) = (0, steps.len(), size.div_ceil(2));
        }
        let mut fewer = steps.clone();
        fewer.drain(from..steps.len().min(from + size));
        match first_violation(scenario, &fewer, check_every).filter(|(_, violation)| violation.rule == rule) {
            Some((position, _)) => steps = fewer[..=position].to_vec(),
            None => from += size,
        }
    }
    steps
}

pub(crate) fn first_violation(
    scenario: &Scenario,
    steps: &[u64],
    check_every: usize,
) -> Option<(usize, Violation)> {
    Run::new(scenario).take(steps, check_every, &mut Coverage::new()).err()
}
