//! Goal: a request counts as failed, slow or stalled only if the cluster is the cause.
//! Method: requests that sleep on a paused clock.

use tokio::time::{sleep, timeout};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

async fn answer(requests: &Requests, timing: Timing, work: impl Future<Output = ()>) {
    let request = requests.begin(Feature::Append, timing);
    request.scope(work).await;
    request.answered();
}

fn appends(requests: &Requests) -> Outcomes {
    requests.take().remove("append").unwrap_or_default()
}

/// Total, failed, slow and stalled.
fn counts(outcomes: &Outcomes) -> [u64; 4] {
    [outcomes.total, outcomes.failed, outcomes.slow, outcomes.stalled]
}

#[tokio::test(start_paused = true)]
async fn a_request_fails_once_with_its_first_fault_and_a_mistake_is_none() {
    let requests = Requests::default();
    answer(&requests, Timing::Timed, async { note_problem(&Problem::of(ErrorCode::TopicNotFound)) }).await;
    assert!(!requests.have_trouble());

    let fail_twice = async {
        note_problem(&Problem::new(ErrorCode::ObjectStoreUnavailable, "denied"));
        note_problem(&Problem::new(ErrorCode::Internal, "later"));
    };
    answer(&requests, Timing::Timed, fail_twice).await;
    answer(&requests, Timing::Timed, sleep(4 * SECOND)).await;
    assert!(requests.have_trouble());

    let outcomes = appends(&requests);
    assert_eq!(counts(&outcomes), [3, 1, 1, 0]);
    assert_eq!(outcomes.last_error.as_deref(), Some("object_store_unavailable: denied"));
    assert!(requests.take().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_report_has_the_length_of_its_spell() {
    let requests = Requests::default();
    for (pause, expected) in [(0, 0), (1, 1), (15, 16), (16, 0), (2, 2)] {
        sleep(pause * SECOND).await;
        answer(&requests, Timing::Timed, async { note_problem(&Problem::of(ErrorCode::Internal)) }).await;
        assert_eq!(appends(&requests).spell_seconds, Some(expected));

        answer(&requests, Timing::Timed, async {}).await;
        assert_eq!(appends(&requests).spell_seconds, None);
    }
}

#[tokio::test(start_paused = true)]
async fn intended_waits_are_neither_slow_nor_latency() {
    let requests = Requests::default();
    requests.expect_append_delay(SECOND);
    let long_poll = async {
        for _ in 0..100 {
            sleep(SECOND / 10).await;
            let _waiting = intended_wait();
            sleep(10 * SECOND).await;
        }
    };
    answer(&requests, Timing::Timed, long_poll).await;
    answer(&requests, Timing::Untimed, sleep(60 * SECOND)).await;
    let outcomes = appends(&requests);
    assert_eq!((counts(&outcomes), outcomes.latency_ms(100)), ([2, 0, 0, 0], Some(100)));

    answer(&requests, Timing::Timed, sleep(4 * SECOND)).await;
    assert_eq!(counts(&appends(&requests)), [1, 0, 0, 0], "the settings explain a second");
}

#[tokio::test(start_paused = true)]
async fn a_request_that_hangs_is_in_each_report_and_names_a_slow_store() {
    let requests = Requests::default();
    let _hanging = requests.begin(Feature::Append, Timing::Timed);
    sleep(SLOW).await;
    assert!(requests.take().is_empty());

    requests.note_store_delay(Verb::PutIfAbsent);
    for _ in 0..2 {
        sleep(SECOND).await;
        let outcomes = appends(&requests);
        assert_eq!(counts(&outcomes), [0, 0, 0, 1]);
        assert!(outcomes.last_error.unwrap().contains("the object store is slow"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_gives_up_counts_unless_it_is_impatient_or_in_a_long_poll() {
    let requests = Requests::default();
    let long_poll = async {
        let _waiting = intended_wait();
        std::future::pending::<()>().await;
    };
    timeout(10 * SECOND, answer(&requests, Timing::Timed, long_poll)).await.unwrap_err();
    timeout(SECOND / 2, answer(&requests, Timing::Timed, std::future::pending())).await.unwrap_err();
    assert_eq!(counts(&appends(&requests)), [2, 0, 0, 0]);

    timeout(SECOND, answer(&requests, Timing::Timed, std::future::pending())).await.unwrap_err();
    let outcomes = appends(&requests);
    assert_eq!(counts(&outcomes), [1, 0, 1, 0]);
    assert_eq!(outcomes.last_error.as_deref(), Some("the client gave up after 1000 ms"));
}
