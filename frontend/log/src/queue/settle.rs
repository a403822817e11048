//! Settles messages, in commands that are small enough not to delay appends.

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_rpc::{
    LeaseId, LeaseRef, MessageRange, MessagesSettled, SettleAction, SettleMessages, Settlement,
    UnitSettlement, Unsettled, UnsettledReason,
};
use futures::future::BoxFuture;

use super::{QueueEngine, named};

const COMMAND_MESSAGES_MAX: u64 = 2_000;

impl QueueEngine {
    /// Acknowledges the messages of an append without records. Cancellation: the outcome is unknown.
    ///
    /// # Errors
    /// `lease_lost` with the first such message; the others are acknowledged. Those of [`settle`](Self::settle).
    pub async fn acknowledge(
        &self,
        UnitSettlement { queue, acknowledged }: UnitSettlement,
    ) -> Result<(), Problem> {
        let settlement = |(lease, range): &(LeaseId, MessageRange)| Settlement {
            range: *range,
            lease: LeaseRef::Id(*lease),
            action: SettleAction::Acknowledge,
            error: None,
        };
        let settlements = acknowledged.iter().map(settlement).collect();
        let unsettled = self.settle(SettleMessages { queue, settlements, release: None }).await?.unsettled;
        let Some(lost) = unsettled.iter().find(|part| part.reason == UnsettledReason::LeaseLost) else {
            return Ok(());
        };
        Err(Problem::of(ErrorCode::LeaseLost).with(|facts| {
            facts.partition = acknowledged.get(lost.settlement).map(|(_, range)| range.on.partition);
            facts.actual = Some(lost.from.to_string());
        }))
    }

    /// Applies the settlements of a worker. Cancellation: the outcome is unknown.
    ///
    /// # Errors
    /// `queue_not_found`, and the errors of a command. Lost leases are in the reply.
    pub fn settle(&self, request: SettleMessages) -> BoxFuture<'_, Result<MessagesSettled, Problem>> {
        Box::pin(async move {
            let SettleMessages { queue, settlements, release } = request;
            let can_be_dead = |settlement: &Settlement| {
                matches!(
                    settlement.action,
                    SettleAction::Reject | SettleAction::Release { .. } | SettleAction::Retry { .. }
                )
            };
            let has_dead = settlements.iter().any(can_be_dead);
            let mut unsettled = Vec::new();
            let mut parts = split(settlements).into_iter();
            while let Some((first, settlements)) = parts.next() {
                let release = release.clone().filter(|_| parts.as_slice().is_empty());
                let command = SettleMessages { queue: queue.clone(), settlements, release };
                let settled = self.combiner.settle(command).await;
                for part in settled.map_err(|problem| named(&queue, problem))?.unsettled {
                    unsettled.push(Unsettled { settlement: first + part.settlement, ..part });
                }
            }
            if has_dead {
                self.dead_letters.notify_one();
            }
            Ok(MessagesSettled { unsettled })
        })
    }
}

/// The settlements of each command, with the index of the first one; at least one command.
fn split(settlements: Vec<Settlement>) -> Vec<(usize, Vec<Settlement>)> {
    let mut commands = Vec::new();
    let (mut first, mut current, mut room) = (0, Vec::new(), COMMAND_MESSAGES_MAX);
    for (index, mut settlement) in settlements.into_iter().enumerate() {
        while settlement.range.count() > room {
            let to = Offset(settlement.range.from.0 + room);
            if room > 0 {
                current.push(Settlement {
                    range: MessageRange { to, ..settlement.range },
                    ..settlement.clone()
                });
            }
            commands.push((first, std::mem::take(&mut current)));
            settlement.range.from = to;
            (first, room) = (index, COMMAND_MESSAGES_MAX);
        }
        room -= settlement.range.count();
        current.push(settlement);
    }
    commands.push((first, current));
    commands
}
