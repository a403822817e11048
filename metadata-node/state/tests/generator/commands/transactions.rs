//! Transactions.

use carnax_metadata_state::{Command, answer};
use carnax_rpc::{
    AbortTransaction, AddToTransaction, EndTransaction, ExtendTransactions, ListTransactions,
    OpenTransactionalProducer, StageOffsets, StagedOffset, TransactionState, TransactionSummary,
    TransactionWaits,
};

use crate::draw::Draw;

fn listed(draw: &Draw, states: Vec<TransactionState>) -> Option<TransactionSummary> {
    let request = ListTransactions { limit: 10, states, ..ListTransactions::default() };
    draw.pick(answer::list_transactions(draw.state, &request, draw.now).ok()?.transactions)
}

pub(crate) fn known(draw: &Draw) -> Option<TransactionSummary> {
    listed(draw, Vec::new())
}

fn mostly_open(draw: &Draw) -> Option<TransactionSummary> {
    listed(draw, draw.some_of(90, [TransactionState::Ongoing]))
}

pub(crate) fn open(draw: &Draw) -> Option<Command> {
    let known = known(draw).filter(|_| draw.chance(20));
    Some(Command::OpenTransactionalProducer(OpenTransactionalProducer {
        pair: known.as_ref().map(|known| known.pair),
        id: known.map_or_else(|| draw.name(&["x", "y", "z"]), |known| known.id),
        timeout_millis: draw.one_of(&[2_000, 60_000]),
        attempt: draw.within(0..=20),
        token: draw.token(),
    }))
}

pub(crate) fn add(draw: &Draw) -> Option<Command> {
    let TransactionSummary { id, pair, .. } = known(draw)?;
    let partitions = draw.partitions().into_iter().map(|(on, _)| on).collect();
    let group = draw.maybe(40, || draw.group());
    Some(Command::AddToTransaction(AddToTransaction { id, pair, partitions, group }))
}

pub(crate) fn stage_offsets(draw: &Draw) -> Option<Command> {
    let TransactionSummary { id, pair, .. } = known(draw)?;
    let (on, records) = draw.partition()?;
    let offsets = vec![StagedOffset { on, offset: draw.offset(records), metadata: String::new() }];
    let (group, adds) = (draw.group(), draw.chance(85));
    Some(Command::StageOffsets(StageOffsets { id, pair, group, member: None, instance: None, adds, offsets }))
}

pub(crate) fn end(draw: &Draw) -> Option<Command> {
    let TransactionSummary { id, pair, transaction, .. } = mostly_open(draw)?;
    let (commit, raises_epoch, transaction) =
        (draw.chance(60), draw.chance(40), draw.maybe(50, || transaction));
    Some(Command::EndTransaction(EndTransaction { id, pair, commit, raises_epoch, transaction }))
}

pub(crate) fn abort(draw: &Draw) -> Option<Command> {
    let TransactionSummary { id, transaction, .. } = mostly_open(draw)?;
    Some(Command::AbortTransaction(AbortTransaction { id, transaction: draw.maybe(50, || transaction) }))
}

pub(crate) fn expire(draw: &Draw) -> Option<Command> {
    answer::has_overdue_transaction(draw.state, draw.now).then_some(Command::ExpireTransactions)
}

pub(crate) fn extend(draw: &Draw) -> Option<Command> {
    let wait = |_| {
        let ended = draw.one_of(&[0, 0, 40, 700, 90_000]);
        ended..draw.one_of(&[0, 20, 900, 5_000, u64::MAX])
    };
    let ages_millis = (0..draw.within(0..=3)).map(wait).collect();
    let transactions = vec![TransactionWaits { id: mostly_open(draw)?.id, ages_millis }];
    Some(Command::ExtendTransactions(ExtendTransactions { transactions }))
}
