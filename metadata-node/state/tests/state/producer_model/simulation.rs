//! Runs random steps against the state and the model.

use carnax_core::id::SessionId;
use carnax_core::problem::Problem;
use carnax_metadata_state::{Command, Outcome, Reply, State, answer};
use carnax_rpc::{
    DescribeProducer, KeptReply, ProducerDescription, SegmentCommit, SegmentOutcome, TokenNow, UnitOutcome,
};
use proptest::prelude::*;

use super::*;
use crate::support::{Cluster, START, commit, create, delete, read_snapshot, snapshot_bytes};
use crate::writer::{alter_settings, offsets, raise_epoch, set_fencing_token};

/// A new session is opened before the previous one expires.
const SESSION_TIME: i64 = 50 * 60 * 1_000;

/// The expected outcome of a command.
#[derive(Debug)]
enum Expected {
    Accepted,
    Refused(UnitResult),
    Units(Vec<UnitResult>),
    EpochRaised(Result<Description, ErrorCode>),
}

struct ProducerSimulation {
    cluster: Cluster,
    model: Model,
    session: SessionId,
    /// The last commit number of the session, and its time.
    last_number: u64,
    last_commit: i64,
}

impl ProducerSimulation {
    fn new() -> Self {
        let mut cluster = Cluster::new();
        cluster.create("t", 1, 2);
        let session = cluster.open_session();
        let mut model = Model::new();
        model.now = START;
        Self { cluster, model, session, last_number: 0, last_commit: START }
    }

    /// Applies some steps as one entry.
    fn apply(&mut self, steps: &[Step], with_expiry: bool) {
        for step in steps {
            if let Step::Wait { millis } = step {
                self.cluster.now = (self.cluster.now + millis).max(self.model.now);
            }
        }
        self.model.now = self.cluster.now;
        if self.model.now - self.last_commit > SESSION_TIME {
            self.session = self.cluster.open_session();
            self.last_number = 0;
            self.last_commit = self.model.now;
        }
        self.model.remove_expired();
        let (commands, expected): (Vec<_>, Vec<_>) =
            steps.iter().filter_map(|step| self.command(step, with_expiry)).unzip();
        let outcomes = self.cluster.apply_all(commands);
        for (outcome, expected) in outcomes.iter().zip(&expected) {
            check_outcome(outcome, expected);
        }
        for name in PRODUCERS {
            let request = DescribeProducer { producer: name.parse().unwrap() };
            let described = answer::describe_producer(&self.cluster.state, &request);
            assert_eq!(described.ok().as_ref().map(description), self.model.describe(name));
        }
        let status = answer::status(&self.cluster.state);
        assert_eq!(status.producers, self.model.producers.len() as u64);
        assert_eq!(status.idempotency_keys, self.model.keys.len() as u64);
    }

    fn command(&mut self, step: &Step, with_expiry: bool) -> Option<(Command, Expected)> {
        let model = &mut self.model;
        Some(match step {
            Step::Wait { .. } => return None,
            Step::ExpireSessions if with_expiry => (Command::ExpireSessions, Expected::Accepted),
            Step::ExpireSessions => return None,
            Step::Append(appends) => self.append(appends),
            Step::RaiseEpoch { producer, from } => {
                let known = model.epoch(PRODUCERS[*producer]).unwrap_or(0);
                let from = from.map(|change| known.saturating_add_signed(change.try_into().unwrap()));
                let expected = Expected::EpochRaised(model.raise_epoch(*producer, from));
                (raise_epoch(PRODUCERS[*producer], from), expected)
            }
            Step::SetFencingToken { partition, token, current } => {
                let actual = model.tokens[*partition];
                let (from, required) = match current {
                    ExpectedToken::Any => (TokenNow::Any, actual),
                    ExpectedToken::Nothing => (TokenNow::Nothing, None),
                    ExpectedToken::Token(token) => {
                        (TokenNow::Token(TOKENS[*token].parse().unwrap()), Some(*token))
                    }
                };
                let text = |token: Option<usize>| token.map_or("none", |token| TOKENS[token]);
                let expected = if !model.topic_exists {
                    Expected::Refused(refused(ErrorCode::TopicNotFound))
                } else if actual == required {
                    model.tokens[*partition] = *token;
                    Expected::Accepted
                } else {
                    let code = ErrorCode::ConditionFailed;
                    Expected::Refused(refused_with(code, &text(required), &text(actual)))
                };
                let partition = u32::try_from(*partition).unwrap();
                (set_fencing_token("t", partition, token.map(|token| TOKENS[token]), from), expected)
            }
            Step::SetWindows { producers, keys } => {
                let defaults = Model::new();
                model.producer_window = producers.unwrap_or(defaults.producer_window);
                model.key_window = keys.unwrap_or(defaults.key_window);
                model.remove_expired();
                (
                    settings([("producer.window.ms", producers), ("idempotency.window.ms", keys)]),
                    Expected::Accepted,
                )
            }
            Step::SetLimits { producers, keys } => {
                let defaults = Model::new();
                model.producers_max = producers.unwrap_or(defaults.producers_max);
                model.keys_max = keys.unwrap_or(defaults.keys_max);
                (settings([("producer.max", producers), ("idempotency.max", keys)]), Expected::Accepted)
            }
            Step::DeleteTopic => {
                let expected = if model.topic_exists {
                    Expected::Accepted
                } else {
                    Expected::Refused(refused(ErrorCode::TopicNotFound))
                };
                model.topic_exists = false;
                (delete("t"), expected)
            }
            Step::CreateTopic => {
                let id = topic_id(model.topics.len() as u128 + 1);
                model.create_topic(id);
                (create("t", id, 2, &[]), Expected::Accepted)
            }
        })
    }

    fn append(&mut self, appends: &[Append]) -> (Command, Expected) {
        let mut units = Vec::new();
        let mut expected = Vec::new();
        for (index, append) in (0_u64..).zip(appends) {
            let mut unit = self.model.unit(append);
            unit.slices.iter_mut().for_each(|slice| slice.bytes.start += index * 1_000);
            expected.push(self.model.append(&unit));
            units.push(unit);
        }
        self.last_number += 1;
        self.last_commit = self.model.now;
        self.model.commits += 1;
        let segment = self.cluster.segment(self.model.commits.into());
        let segments = vec![SegmentCommit { segment, size: 1_000_000, units, content: None }];
        (commit(self.session, self.last_number, segments), Expected::Units(expected))
    }
}

/// Alters two settings; `None` restores the default.
fn settings<T: ToString>(entries: [(&str, &Option<T>); 2]) -> Command {
    let [first, second] = entries.map(|(name, value)| (name, value.as_ref().map(T::to_string)));
    alter_settings(&[(first.0, first.1.as_deref()), (second.0, second.1.as_deref())])
}

fn check_outcome(outcome: &Outcome, expected: &Expected) {
    match (outcome, expected) {
        (Ok(_), Expected::Accepted) => {}
        (Err(problem), Expected::Refused(expected)) => assert_eq!(refusal(problem), *expected),
        (Err(problem), Expected::EpochRaised(Err(code))) => assert_eq!(problem.code, *code),
        (Ok(Reply::ProducerEpochRaised(raised)), Expected::EpochRaised(Ok(expected))) => {
            assert_eq!(description(raised), *expected);
        }
        (Ok(Reply::SegmentsCommitted(reply)), Expected::Units(expected)) => {
            let SegmentOutcome::Decided(units) = &reply.outcomes[0] else { panic!("{reply:?}") };
            let actual: Vec<_> = units.iter().map(unit_result).collect();
            assert_eq!(actual, *expected);
        }
        other => panic!("{other:?}"),
    }
}

fn unit_result(outcome: &UnitOutcome) -> UnitResult {
    match outcome {
        UnitOutcome::Accepted { slices, .. } => UnitResult::Accepted(offsets(slices)),
        UnitOutcome::Duplicate { slices, append_time } => {
            UnitResult::Duplicate(offsets(slices), append_time.millis())
        }
        UnitOutcome::Refused(problem) => refusal(problem),
    }
}

fn refusal(problem: &Problem) -> UnitResult {
    UnitResult::Refused(problem.code, problem.facts.expected.clone(), problem.facts.actual.clone())
}

fn description(producer: &ProducerDescription) -> Description {
    let reply = |reply: &KeptReply| (reply.sequence, offsets(&reply.slices), reply.append_time.millis());
    let fenced = producer.before.as_ref().map(|fenced| FencedEpoch {
        epoch: fenced.epoch,
        last_sequence: fenced.last_sequence,
        replies: fenced.replies.iter().map(reply).collect(),
    });
    Description {
        epoch: producer.epoch,
        last_sequence: producer.last_sequence,
        fenced,
        last_seen: producer.last_seen.millis(),
    }
}

fn appends() -> impl Strategy<Value = Vec<Append>> {
    let mode = prop_oneof![3 => Just(SequenceMode::Contiguous), 1 => Just(SequenceMode::Increasing)];
    let epoch = prop_oneof![8 => Just(0_i64), 1 => Just(-1), 1 => Just(1), 1 => Just(3)];
    let sequence = prop_oneof![8 => Just(0_i128), 3 => -12..0_i128, 1 => 1..4_i128];
    let deduplication = prop_oneof![
        1 => Just(Deduplication::None),
        9 => (0..PRODUCERS.len(), epoch, sequence, mode)
            .prop_map(|(producer, epoch, sequence, mode)| {
                Deduplication::Producer { producer, epoch, sequence, mode }
            }),
        3 => (0..3_usize, 0..2_usize).prop_map(|(key, principal)| Deduplication::Key { key, principal }),
        1 => Just(Deduplication::ProducerAndKey),
    ];
    let partitions = prop_oneof![15 => 1..4_usize, 1 => Just(0_usize)];
    let offset_error = proptest::option::weighted(0.2, prop_oneof![3 => Just(0_i64), 1 => -2..3_i64]);
    let token = proptest::option::weighted(0.2, 0..TOKENS.len());
    let body = prop_oneof![9 => Just(0_u8), 1 => Just(1)];
    let uses_former_topic = prop::bool::weighted(0.05);
    let append = (deduplication, partitions, uses_former_topic, offset_error, token, body);
    let append =
        append.prop_map(|(deduplication, partitions, uses_former_topic, offset_error, token, body)| Append {
            deduplication,
            partitions,
            uses_former_topic,
            offset_error,
            token,
            body,
        });
    proptest::collection::vec(append, 0..8)
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let current = prop_oneof![
        Just(ExpectedToken::Any),
        Just(ExpectedToken::Nothing),
        (0..TOKENS.len()).prop_map(ExpectedToken::Token),
    ];
    let token = proptest::option::of(0..TOKENS.len());
    let window = || proptest::option::of(prop_oneof![Just(1_000_i64), Just(10_000), Just(3_600_000)]);
    let limit = || proptest::option::weighted(0.3, 0..4_usize);
    let from = proptest::option::weighted(0.7, prop_oneof![4 => Just(0_i64), 2 => Just(-1), 1 => Just(2)]);
    let step = prop_oneof![
        20 => appends().prop_map(Step::Append),
        4 => (0..PRODUCERS.len(), from).prop_map(|(producer, from)| Step::RaiseEpoch { producer, from }),
        2 => (0..PARTITIONS, token, current)
            .prop_map(|(partition, token, current)| Step::SetFencingToken { partition, token, current }),
        1 => (window(), window()).prop_map(|(producers, keys)| Step::SetWindows { producers, keys }),
        1 => (limit(), limit()).prop_map(|(producers, keys)| Step::SetLimits { producers, keys }),
        1 => Just(Step::DeleteTopic),
        2 => Just(Step::CreateTopic),
        1 => Just(Step::ExpireSessions),
        5 => (-500..2_000_i64).prop_map(|millis| Step::Wait { millis }),
        1 => (0..200_000_000_i64).prop_map(|millis| Step::Wait { millis }),
    ];
    proptest::collection::vec(step, 1..80)
}

/// Runs the steps, up to three per entry. The state is restored from a snapshot after entry `restart`.
fn run(steps: &[Step], restart: Option<usize>, with_expiry: bool) -> State {
    let mut simulation = ProducerSimulation::new();
    for (number, entry_steps) in steps.chunks(3).enumerate() {
        simulation.apply(entry_steps, with_expiry);
        if restart == Some(number) {
            simulation.cluster.state = read_snapshot(&snapshot_bytes(&simulation.cluster.state)).unwrap();
        }
    }
    simulation.cluster.state
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn results_of_units_match_a_naive_model(steps in steps(), restart in 0..30_usize) {
        let bytes = snapshot_bytes(&run(&steps, None, true));
        prop_assert!(snapshot_bytes(&run(&steps, None, true)) == bytes, "the result is not deterministic");
        let restored = snapshot_bytes(&run(&steps, Some(restart), true));
        prop_assert!(restored == bytes, "a restored state behaves differently");
        prop_assert!(snapshot_bytes(&read_snapshot(&bytes).unwrap()) == bytes);
        run(&steps, None, false);
    }
}
