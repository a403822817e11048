//! Moves a topic from a second cluster, while idempotent producers write through the mirror and its workers change.
//!
//! Afterwards, the topic must have exactly the acknowledged records at their offsets, and a group its last position.

mod source;

use std::cell::Cell;
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use carnax::Client;
use carnax::admin::{MirrorOptions, MirrorState, Promotion};
use futures::FutureExt;
use futures::future::{select_all, try_join, try_join_all};
use serde_json::json;
use tokio::time::sleep;

use super::brokers::Brokers;
use super::requests::{self, Stamp, stamped};
use crate::clients::{self, KEEP_ALL, encode, read_to_end, retry};
use crate::history::{Recorder, Value};
use crate::hosts::{HostResult, MIRROR};
use crate::scenario::{FRONTENDS, KAFKA_TOPIC, Pacing, RECOVERY_TIMEOUT};
use crate::world::{SplitMix, faults_end, now};

const PARTITIONS: u32 = 2;
const GROUP: &str = "moved";
const PACING: Pacing = Pacing { timeout: Duration::from_secs(6), slowdown: 1 };

struct Move {
    old: Client,
    new: Client,
    recorder: Recorder,
    delays: Rc<Cell<bool>>,
    is_promoted: Cell<bool>,
}

pub(crate) async fn run(seed: u64, recorder: Recorder) -> HostResult {
    let (old, new) = (clients::client(&[source::HOST], seed)?, clients::client(&FRONTENDS, seed)?);
    let moving = Move { old, new, recorder, delays: Rc::default(), is_promoted: Cell::new(false) };
    let link = source::link(moving.old.clone(), Rc::clone(&moving.delays));
    select_all([
        source::serve(seed).boxed_local(),
        link.boxed_local(),
        moving.run(SplitMix(seed)).boxed_local(),
    ])
    .await
    .0
}

impl Move {
    async fn run(&self, mut random: SplitMix) -> HostResult {
        retry(async || self.old.admin().create_topic(KAFKA_TOPIC, PARTITIONS, &KEEP_ALL).await).await;
        let producers = try_join_all((0..PARTITIONS).map(|partition| self.produce(partition, random.next())));
        let (acknowledged, position) = try_join(producers, self.operate(random).boxed_local()).await?;
        for (partition, acknowledged) in (0..).zip(acknowledged) {
            let fetches = read_to_end(&self.new, KAFKA_TOPIC, partition, false).await?;
            let stored = Vec::from_iter(fetches.into_iter().flat_map(|fetch| fetch.records));
            if stored != acknowledged {
                self.report(format!("partition {partition} has {stored:?} instead of {acknowledged:?}"));
            }
        }
        let copied = retry(async || self.new.admin().group_offsets(GROUP, &[KAFKA_TOPIC]).await).await;
        if json!(copied)["offsets"][0]["offset"] != position {
            self.report(format!("the group is at {copied:?} instead of {position}"));
        }
        Ok(())
    }

    /// Returns the acknowledged offsets and values. The last one is sent after the promotion.
    async fn produce(&self, partition: u32, seed: u64) -> Result<Vec<(u64, Value)>, Box<dyn Error>> {
        let mut brokers = Brokers::new(seed, PACING, self.recorder.clone());
        let producer =
            brokers.insist(&requests::init_producer()).await.result.map_err(|_| "no producer id")?;
        let (mut acknowledged, mut is_last) = (Vec::new(), false);
        while !is_last {
            is_last = self.is_promoted.get();
            let (value, sequence) = (brokers.random.next(), i32::try_from(acknowledged.len())?);
            let batch =
                stamped(&encode(&[value])?, Stamp { producer, epoch: 0, sequence, is_transactional: false });
            match brokers.insist(&requests::produce(partition, &batch, PACING.timeout)).await.result {
                Ok(Some(offset)) => acknowledged.push((offset, value)),
                other => {
                    self.report(format!("batch {sequence} of partition {partition} has got {other:?}"));
                    break;
                }
            }
            self.recorder.count("records of mirrored topics");
            brokers.idle(200).await;
        }
        Ok(acknowledged)
    }

    /// Returns the last position of the group at the source.
    async fn operate(&self, mut random: SplitMix) -> Result<u64, Box<dyn Error>> {
        let (admin, mut options, mut position) = (self.new.admin(), MirrorOptions::default(), 0);
        (options.topics, options.groups) = (vec![KAFKA_TOPIC.to_owned()], vec![GROUP.to_owned()]);
        options.forward = true;
        let promote_at = faults_end() - random.between(Duration::ZERO, Duration::from_secs(3));
        while position < 2 || now() < promote_at {
            // For a moment, two workers then copy the same partition.
            options.workers = Some(1 + u8::from(random.chance(500)));
            retry(async || admin.put_mirror(MIRROR, &options).await).await;
            let next = json!({"offsets": [{"topic": KAFKA_TOPIC, "partition": 0, "offset": position + 1}]});
            let committed =
                self.old.admin().commit_group_offsets(GROUP, &serde_json::from_value(next)?).await;
            position += u64::from(committed.is_ok());
            sleep(random.between(Duration::from_millis(200), Duration::from_millis(800))).await;
        }
        self.delays.set(random.chance(400));
        sleep(Duration::from_millis(200)).await;
        let mut promotion = Promotion::default();
        // A frontend that crashes does not report what it has forwarded.
        promotion.writers_stopped = true;
        loop {
            match admin.promote_mirror(MIRROR, &promotion).await {
                Ok(mirror) if mirror.state == MirrorState::Promoted => break,
                last if now() > faults_end() + RECOVERY_TIMEOUT / 2 => {
                    self.report(format!("no promotion: {last:?}"));
                    return Err("the mirror still follows".into());
                }
                _ => sleep(Duration::from_secs(1)).await,
            }
        }
        self.recorder.count("mirrors promoted");
        self.is_promoted.set(true);
        Ok(position)
    }

    fn report(&self, fault: String) {
        self.recorder.lock().combined.mirror_faults.push(fault);
    }
}
