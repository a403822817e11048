//! An operator who erases a key of the topic `latest`, and deletes and undeletes it, while all other clients use it.

use std::time::Duration;

use carnax::admin::{AlterTopic, EraseKeys, ErasureState};
use carnax_core::error_code::SideEffects;
use tokio::time::{sleep, timeout};

use super::user::User;
use crate::checker;
use crate::clients::{self, retry};
use crate::history::Recorder;
use crate::history::pipeline::ErasedKey;
use crate::hosts::HostResult;
use crate::scenario::pipeline::{COUNTERS, TABLE};
use crate::scenario::{FRONTENDS, RECOVERY_TIMEOUT};
use crate::world::{SplitMix, faults_end, now};

const TIMEOUT: Duration = Duration::from_millis(1_500);

/// Erases a key that has records, and waits until its records are unreadable.
pub(super) async fn erase_key(seed: u64, recorder: Recorder) -> HostResult {
    let mut user = User::administrator(seed);
    let admin = clients::client(&FRONTENDS, seed)?.admin();
    wait_for_turn(&mut user.random).await;
    while last_key(&recorder).is_none() && now() < faults_end() {
        user.idle(200).await;
    }
    let (key, requested) = (last_key(&recorder).unwrap_or(u8::MAX), now());
    let mut erased =
        ErasedKey { log: TABLE, key, requested, started: Duration::MAX, unreadable: Duration::MAX };
    recorder.lock().pipeline.erasure = Some(erased);
    let mut is_uncertain = false;
    let mut erasure = retry(async || {
        let result = admin.erase_keys(TABLE.topic, &EraseKeys::default().key_bytes([key])).await;
        result.inspect_err(|error| is_uncertain |= error.side_effects() != SideEffects::None)
    })
    .await;
    recorder.changed("topic.erase", resource(), requested);
    erased.started = if is_uncertain { Duration::MAX } else { now() };
    while matches!(erasure.state, ErasureState::Log | ErasureState::Table) {
        if now() > faults_end() + RECOVERY_TIMEOUT {
            return Err(format!("an erased key stays readable: {erasure:?}").into());
        }
        user.idle(500).await;
        erasure = retry(async || admin.describe_erasure(TABLE.topic, erasure.id).await).await;
    }
    recorder.lock().pipeline.erasure = Some(ErasedKey { unreadable: now(), ..erased });
    Ok(())
}

/// Deletes the topic, brings it back, and protects it from a deletion that is still on its way.
pub(super) async fn delete_and_undelete(seed: u64, recorder: Recorder) -> HostResult {
    let mut user = User::administrator(seed);
    let admin = clients::client(&FRONTENDS, seed)?.admin();
    let id = retry(async || admin.topic_details(TABLE.topic).await).await.topic_id;
    wait_for_turn(&mut user.random).await;
    let sent = now();
    recorder.lock().pipeline.deletion = Some(sent..Duration::MAX);
    if let Ok(Ok(_)) = timeout(TIMEOUT, admin.delete_topic(TABLE.topic)).await {
        recorder.changed("topic.delete", resource(), sent);
        recorder.count("crowded topics undeleted");
    }
    user.idle(1_000).await;
    let protect = AlterTopic::default().set("deletion.protection", "true");
    retry(async || {
        let sent = now();
        admin.undelete_topic(TABLE.topic, id, None).await?;
        recorder.changed("topic.undelete", resource(), sent);
        admin.alter_topic(TABLE.topic, &protect).await
    })
    .await;
    recorder.lock().pipeline.deletion = Some(sent..now());
    Ok(())
}

/// Lets the topic get records first, and leaves time for the other clients afterwards.
async fn wait_for_turn(random: &mut SplitMix) {
    let left = faults_end().saturating_sub(now());
    sleep(random.between(left / 5, left * 4 / 5)).await;
}

/// The newest key with an acknowledged record, also of an open transaction. The keys of counters must stay.
fn last_key(recorder: &Recorder) -> Option<u8> {
    let history = recorder.lock();
    let writes =
        checker::writes(&history.pipeline).filter(|(_, it)| it.log == TABLE && it.acknowledged.is_some());
    let keys = writes.flat_map(|(_, write)| &write.records).map(|record| record.key);
    keys.max().filter(|key| usize::from(*key) >= COUNTERS.len())
}

fn resource() -> String {
    format!("topic/{}", TABLE.topic)
}
