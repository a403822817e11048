//! Checks manual assignments of new partitions to brokers. A valid one has no effect, because every frontend serves every
//! partition. So its node ids need not exist.

use std::collections::BTreeSet;

use carnax_kafka::KafkaError;

use crate::error::Refusal;

/// Checks the node ids of each new partition.
///
/// # Errors
/// `InvalidReplicaAssignment`.
pub(crate) fn check(assigned: &[Vec<i32>]) -> Result<(), Refusal> {
    for replicas in assigned {
        if replicas.is_empty() || replicas.len() != assigned[0].len() {
            return Err(invalid("expected the same number of brokers for each partition, at least one"));
        }
        if replicas.iter().filter(|id| **id >= 0).collect::<BTreeSet<_>>().len() < replicas.len() {
            return Err(invalid("a broker id is negative or repeated"));
        }
    }
    Ok(())
}

pub(crate) fn invalid(reason: &str) -> Refusal {
    Refusal::new(KafkaError::InvalidReplicaAssignment, &format!("invalid replica assignment: {reason}"))
}
