//! Goal: lasting trouble of clients is a concern within a minute and ends by itself, and short trouble is none.
//! Method: one report each second for five minutes, by a function of the time.

use super::*;

const HEALTHY: Outcomes = Outcomes {
    total: 100,
    failed: 0,
    slow: 0,
    stalled: 0,
    latency: Vec::new(),
    last_error: None,
    spell_seconds: None,
};

fn failure(error: &str) -> Outcomes {
    Outcomes { total: 1, failed: 1, last_error: Some(error.to_owned()), ..HEALTHY }
}

fn slow() -> Outcomes {
    Outcomes { slow: 1, ..HEALTHY }
}

fn report(frontend: &str, appends: Option<Outcomes>) -> FrontendOutcomes {
    let features = appends.map(|outcomes| ("append".to_owned(), outcomes)).into_iter().collect();
    FrontendOutcomes { frontend: frontend.to_owned(), features, store_outage: None }
}

/// The first and the last second of the concern, which must not be interrupted.
fn raised(appends: impl Fn(u64) -> Option<Outcomes>) -> Option<(u64, u64)> {
    let mut requests = RecentRequests::default();
    let mut seconds = Vec::new();
    for second in 0..300 {
        let now = Duration::from_secs(second);
        let is_named = requests.note(1, &report("a:1", appends(second)), now);
        assert_eq!(requests.concerns(1, now).len(), usize::from(is_named), "{second}");
        seconds.extend(is_named.then_some(second));
    }

    assert!(seconds.windows(2).all(|pair| pair[1] == pair[0] + 1), "{seconds:?}");
    seconds.first().copied().zip(seconds.last().copied())
}

#[test]
fn failures_are_a_concern_at_any_share_and_end_also_if_clients_stop() {
    let denied = || failure("denied");
    assert_eq!(raised(|second| (second <= 100).then(denied)), Some((20, 115)));
    assert_eq!(raised(|second| Some(if second <= 100 { denied() } else { HEALTHY })), Some((20, 115)));
    assert_eq!(raised(|second| Some(if second % 14 == 0 { denied() } else { HEALTHY })), Some((28, 299)));
}

#[test]
fn slow_and_hanging_requests_are_a_concern_unless_they_are_rare() {
    assert_eq!(raised(|_| Some(Outcomes { total: 0, stalled: 1, ..HEALTHY })), Some((20, 299)));
    assert_eq!(raised(|second| (second % 5 == 0).then(slow)), Some((20, 299)), "the only requests");
    assert_eq!(raised(|second| Some(if second % 5 == 0 { slow() } else { HEALTHY })), None);
}

#[test]
fn short_outages_raise_nothing() {
    assert_eq!(raised(|second| Some(if second % 30 < 12 { failure("no leader") } else { HEALTHY })), None);

    let mut requests = RecentRequests::default();
    for second in 0..60 {
        let term = 1 + second / 20;
        assert!(!requests.note(
            term,
            &report("a:1", Some(failure("no leader"))),
            Duration::from_secs(second)
        ));
    }
}

#[test]
fn each_new_leader_soon_raises_a_spell_that_lasts_but_none_that_its_election_has_ended() {
    let raised_at = |end: u64| {
        let mut requests = RecentRequests::default();
        let mut is_named = |second: &u64| {
            let failing = Outcomes { spell_seconds: Some(*second), ..failure("denied") };
            let outcomes = if *second < end { failing } else { HEALTHY };
            requests.note(1 + second / 8, &report("a:1", Some(outcomes)), Duration::from_secs(*second))
        };
        (0..40).filter(&mut is_named).collect::<Vec<_>>()
    };

    assert_eq!(raised_at(40), [21, 22, 23, 29, 30, 31, 37, 38, 39]);
    assert_eq!(raised_at(28), [21, 22, 23]);
}

#[test]
fn the_concern_names_the_feature_the_frontends_the_cause_and_a_command() {
    let cases = [
        ("object_store_unavailable: secret", "carnax doctor"),
        ("damaged_batch: secret", "carnax cluster verify"),
        ("too_many_requests: secret", "carnax cluster settings"),
    ];
    for (error, command) in cases {
        let mut requests = RecentRequests::default();
        // Each instance of a Lambda function fails only once.
        for second in 0..=20 {
            let now = Duration::from_secs(second);
            requests.note(1, &report(&format!("f{second:02}"), Some(failure(error))), now);
            assert!(!requests.note(1, &report("healthy", Some(HEALTHY)), now));
        }

        let now = Duration::from_secs(20);
        let [concern] = &requests.concerns(1, now)[..] else { panic!("{requests:?}") };
        assert_eq!(
            concern.problem,
            "appends fail or stall at frontends f05, f06, f07, f08, f09 and 11 more: in the last 20 s, 21 of 2121 failed \
             and 0 were slow"
        );
        assert_eq!((concern.kind.as_str(), concern.cause.as_deref()), ("requests", Some(error)));
        assert!(concern.remedy.contains(command), "{}", concern.remedy);
        assert!(!concern.sentence(false, false).contains("secret"));
        assert!(requests.concerns(2, now).is_empty(), "of an earlier leadership");
    }
}
