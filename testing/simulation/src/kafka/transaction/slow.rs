//! A producer that waits for a slow store for longer than its timeout, in the healed cluster.

use std::time::Duration;

use carnax_object_store::FaultRates;
use tokio::time::sleep;

use super::super::brokers::Brokers;
use super::super::requests::transactions::{FENCED, Pair, Protocol, Sender};
use super::super::requests::{Stamp, stamped};
use super::super::wire::Failure;
use crate::bucket::Objects;
use crate::clients::{self, KEEP_ALL, create_topic, keyed};
use crate::history::Recorder;
use crate::history::pipeline::Record;
use crate::hosts::HostResult;
use crate::scenario::{FRONTENDS, Pacing};
use crate::world::{has_quorum, now};

const TOPIC: &str = "slow";
const TIMEOUT: Duration = Duration::from_secs(4);
/// Covers the interval in which the leader looks for overdue transactions.
const ABORT_DELAY_MAX: Duration = Duration::from_secs(1);
/// The delay before and after each call of the store.
const STORE_DELAY_MAX: Duration = Duration::from_millis(900);

/// Writes two transactions, each for more than its timeout and through all frontends. The first must commit. The second must be
/// aborted when its producer has then been silent for the timeout.
pub(crate) async fn run(seed: u64, objects: &Objects, recorder: &Recorder) -> HostResult {
    if has_quorum(TOPIC) {
        return Ok(());
    }
    let client = clients::client(&FRONTENDS, seed)?;
    create_topic(&client, TOPIC, 1, &KEEP_ALL).await;

    let failed = |failure: Failure| format!("waits count against the timeout of a transaction: {failure:?}");
    let pacing = Pacing { timeout: TIMEOUT, slowdown: 1 };
    let mut brokers = FRONTENDS.map(|host| Brokers::new(seed, pacing, Recorder::default()).starting_at(host));
    let sender = write_slowly(&mut brokers, objects).await.map_err(failed)?;
    brokers[0].insist(&sender.end(true)).await.result.map_err(failed)?;

    let sender = write_slowly(&mut brokers, objects).await.map_err(failed)?;
    sleep(TIMEOUT + ABORT_DELAY_MAX).await;
    let result = brokers[0].insist(&sender.end(true)).await.result;
    if !result.is_err_and(|failure| FENCED.iter().any(|error| failure.is(*error))) {
        return Err(format!("a silent producer was not aborted: {result:?}").into());
    }

    recorder.count("slow transactions");
    Ok(())
}

/// Starts a producer, and leaves its transaction open.
async fn write_slowly(brokers: &mut [Brokers], objects: &Objects) -> Result<Sender, Failure> {
    let mut sender =
        Sender { id: TOPIC.to_owned(), pair: Pair::NONE, protocol: Protocol::V2, timeout: TIMEOUT };
    sender.pair = brokers[0].insist(&sender.init()).await.result?;
    let Pair { producer, epoch } = sender.pair;
    let batch = keyed::encode(&[Record { key: 0, value: 0 }]);

    objects.set_rates(FaultRates { delay_max: STORE_DELAY_MAX, ..FaultRates::default() });
    let end = now() + 2 * TIMEOUT;
    for (sequence, frontend) in (0..).zip((0..brokers.len()).cycle()).take_while(|_| now() < end) {
        let batch = stamped(&batch, Stamp { producer, epoch, sequence, is_transactional: true });
        brokers[frontend].insist(&sender.produce_to_all(TOPIC, &[0], &batch)).await.result?;
    }
    objects.set_rates(FaultRates::default());
    Ok(sender)
}
