//! Goal: a store that refuses one kind of request is an outage until it accepts that kind again, and so is one that stalls clients.
//! Method: a store in memory with faults, and a paused clock.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::Incarnation;
use carnax_core::problem::Problem;
use carnax_core::segment::Footer;
use carnax_core::time::Timestamp;
use carnax_object_store::{FailureCause, Fault, FaultStore, MemoryStore};
use carnax_platform::entropy::SystemEntropy;

use super::*;

const RANGE: GetRange = GetRange::Bytes(ByteRange { start: 0, length: 1 });
const HOUR: Duration = Duration::from_secs(3_600);

async fn start() -> (ObservedStore, Arc<FaultStore<MemoryStore>>) {
    let faults = Arc::new(FaultStore::new(MemoryStore::new()));
    faults.inner().put_if_absent(INCARNATION, content()).await.unwrap();
    (ObservedStore::new(Arc::<FaultStore<MemoryStore>>::clone(&faults), Health::default()), faults)
}

fn content() -> Payload {
    Bytes::from_static(b"content").into()
}

async fn upload(store: &ObservedStore) -> Result<(), ObjectStoreError> {
    let segment = SegmentId::from_parts(Timestamp::from_millis(0), SystemEntropy.next_u128());
    store.put_if_absent(&SegmentKey::appended(Incarnation(1), segment).to_string(), content()).await
}

/// `None` if the store is not suspect.
async fn check(store: &ObservedStore) -> Option<Result<(), String>> {
    timeout(2 * ANSWER_TIMEOUT, store.check_when_suspect(&SystemEntropy)).await.ok()
}

#[tokio::test(start_paused = true)]
async fn denied_uploads_are_an_outage_until_a_probe_is_stored_as_a_recent_orphan() {
    let (store, faults) = start().await;
    faults.deny(&[Verb::PutIfAbsent]);
    upload(&store).await.unwrap_err();
    store.head(INCARNATION).await.unwrap();
    store.get(INCARNATION, RANGE).await.unwrap();
    assert!(check(&store).await.unwrap().unwrap_err().contains("access denied"));

    sleep(HOUR).await;
    faults.deny(&[]);
    assert_eq!(check(&store).await, Some(Ok(())));
    let orphans = faults.list("1/segments/", "", 10).await.unwrap().objects;
    assert_eq!(orphans.len(), 1);
    let key: SegmentKey = orphans[0].key.parse().unwrap();
    assert!(key.segment.time().since(Timestamp::from_millis(0)) > HOUR, "the search has passed older ones");

    let calls = faults.calls_total();
    assert_eq!((check(&store).await, faults.calls_total()), (None, calls));
}

#[tokio::test(start_paused = true)]
async fn a_probe_is_an_intact_segment_without_records() {
    let (store, faults) = start().await;
    faults.deny(&[Verb::PutIfAbsent]);
    upload(&store).await.unwrap_err();
    faults.deny(&[]);
    assert_eq!(check(&store).await, Some(Ok(())));

    let probe = faults.list("1/segments/", "", 10).await.unwrap().objects.remove(0);
    let (object, _) = faults.get(&probe.key, GetRange::WholeUpTo(probe.size)).await.unwrap();
    assert_eq!(Footer::verify_object(&object).unwrap().slices().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_probe_that_succeeds_at_the_timeout_is_no_outage() {
    let (store, faults) = start().await;
    faults.deny(&[Verb::PutIfAbsent]);
    upload(&store).await.unwrap_err();

    faults.deny(&[]);
    faults.script(Verb::PutIfAbsent, [Fault::delay(ANSWER_TIMEOUT - PROBE_DELAY)]);
    assert_eq!(check(&store).await, Some(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_succeeds_between_two_checks_ends_the_outage() {
    let (store, faults) = start().await;
    faults.deny(&[Verb::PutIfAbsent]);
    upload(&store).await.unwrap_err();
    let reason = check(&store).await.unwrap().unwrap_err();

    faults.deny(&[]);
    upload(&store).await.unwrap();
    store
        .health
        .update(|status| status.store = Some(Problem::new(ErrorCode::ObjectStoreUnavailable, reason)));
    assert_eq!(check(&store).await, Some(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn denied_reads_are_an_outage_although_other_requests_are_answered() {
    let (store, faults) = start().await;
    faults.deny(&[Verb::Get]);
    store.get(INCARNATION, RANGE).await.unwrap_err();
    store.head(INCARNATION).await.unwrap();
    upload(&store).await.unwrap();
    assert!(check(&store).await.unwrap().unwrap_err().contains("access denied"));

    faults.deny(&[]);
    store.get("missing", RANGE).await.unwrap_err();
    assert_eq!(check(&store).await, Some(Ok(())), "only the probe reads an object");
    assert_eq!(check(&store).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_full_store_is_reported_but_causes_no_withdrawal() {
    let (store, faults) = start().await;
    faults.refuse(&[Verb::PutIfAbsent], FailureCause::Full);
    upload(&store).await.unwrap_err();
    let reason = check(&store).await.unwrap().unwrap_err();
    assert!(reason.starts_with("object store is full"), "{reason}");

    store.health.update(|status| {
        status.store = Some(Problem::new(ErrorCode::ObjectStoreUnavailable, reason));
        status.others_work = true;
    });
    assert_eq!(store.health.get(Status::withdrawn), None);
    store.get(INCARNATION, RANGE).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn expected_answers_raise_nothing() {
    let (store, faults) = start().await;
    for _ in 0..5 {
        store.get("missing", RANGE).await.unwrap_err();
        store.put_if_absent(INCARNATION, content()).await.unwrap_err();
        store.compare_and_swap(INCARNATION, None, Bytes::new()).await.unwrap_err();
        assert_eq!(check(&store).await, None);
    }

    // The answer for a missing object, without the permission to list.
    for _ in 0..5 {
        faults.deny(&[Verb::Get, Verb::Head]);
        store.get("missing", GetRange::WholeUpTo(1)).await.unwrap_err();
        store.head("missing").await.unwrap_err();
        faults.deny(&[]);
        assert_eq!(check(&store).await, Some(Ok(())));
    }
}

#[tokio::test(start_paused = true)]
async fn slow_uploads_are_an_outage_only_once_clients_stall_and_until_a_probe_is_fast() {
    let (store, faults) = start().await;
    faults.script(Verb::PutIfAbsent, [Fault::delay(Duration::from_secs(4)); 4]);
    upload(&store).await.unwrap();
    assert_eq!(check(&store).await, None);

    store.health.update(|status| status.requests_fail = true);
    upload(&store).await.unwrap();
    assert!(check(&store).await.unwrap().unwrap_err().contains("took 4000 ms"));

    // A withdrawn frontend has no requests that could fail.
    store.health.update(|status| status.requests_fail = false);
    assert!(check(&store).await.unwrap().is_err());
    assert_eq!(check(&store).await, Some(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn a_frontend_that_withdraws_from_a_slow_store_still_uses_it_until_it_fails() {
    let (store, faults) = start().await;
    faults.script(Verb::PutIfAbsent, [Fault::delay(Duration::from_secs(4)); 2]);
    store.health.update(|status| status.requests_fail = true);
    upload(&store).await.unwrap();

    store.health.update(|status| {
        status.store = Some(Problem::new(ErrorCode::ObjectStoreUnavailable, "slow"));
        status.others_work = true;
    });
    upload(&store).await.unwrap();

    faults.deny(&[Verb::PutIfAbsent]);
    upload(&store).await.unwrap_err();
    let calls = faults.calls_total();
    upload(&store).await.unwrap_err();
    assert_eq!(faults.calls_total(), calls);
}
