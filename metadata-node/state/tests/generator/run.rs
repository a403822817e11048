//! Draws the entries of a seed, applies them to a state and its twin, and checks both.

use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};
use std::time::Duration;

use carnax_core::id::{ClusterId, Incarnation, LogIndex};
use carnax_core::time::Timestamp;
use carnax_metadata_state::answer::Agenda;
use carnax_metadata_state::invariant::{self, Ledger};
use carnax_metadata_state::restore::{self, NewCluster};
use carnax_metadata_state::{Entry, FeatureLevel, Outcome, State, answer, snapshot};

use crate::agenda;
use crate::change::{Change, Checked, Violation, require};
use crate::clients::Clients;
use crate::commands::{self, Mix};
use crate::coverage::Coverage;
use crate::draw::Draw;
use crate::identity::IdentityModel;
use crate::jobs::{self, JobModel};
use crate::random::Random;
use crate::records::RecordModel;
use crate::scenario::{Feature, FrozenFault, Scenario};
use crate::tails::Feed;

const START: Timestamp = Timestamp::from_millis(1_700_000_000_000);

pub(crate) struct Run<'a> {
    scenario: &'a Scenario,
    mix: Mix,
    /// Never reloaded.
    state: State,
    /// Reloaded from a snapshot after each full check.
    twin: State,
    ledger: Ledger,
    clients: Clients,
    jobs: JobModel,
    identities: IdentityModel,
    records: RecordModel,
    feed: Feed,
    /// It is kept across restores.
    agenda: Agenda,
    /// The level of the last entry with commands. A few entries of the former level can follow an upgrade.
    stamped: FeatureLevel,
    /// A line for each step, if it is wanted.
    pub(crate) trace: Option<Vec<String>>,
}

impl<'a> Run<'a> {
    pub(crate) fn new(scenario: &'a Scenario) -> Self {
        scenario.lower_thresholds();
        Self {
            scenario,
            mix: Mix::new(scenario),
            state: State::default(),
            twin: State::default(),
            ledger: Ledger::default(),
            clients: Clients::default(),
            jobs: JobModel::default(),
            identities: IdentityModel::default(),
            records: RecordModel::default(),
            feed: Feed::new(scenario.seed),
            agenda: Agenda::default(),
            stamped: scenario.first_level,
            trace: None,
        }
    }

    /// Takes steps until one fails, and returns its position. A step is the number of a random stream, so it still makes a
    /// fitting entry when earlier steps are left out. The full check follows every `check_every`th step, and the last.
    pub(crate) fn take(
        &mut self,
        steps: &[u64],
        check_every: usize,
        coverage: &mut Coverage,
    ) -> Result<(), (usize, Violation)> {
        for (position, step) in steps.iter().enumerate() {
            let is_checked = (position + 1) % check_every == 0 || position + 1 == steps.len();
            let taken = panic::catch_unwind(AssertUnwindSafe(|| self.step(*step, is_checked, coverage)));
            let checked = taken.unwrap_or_else(|panic| {
                let text = panic.downcast_ref::<&str>().map(ToString::to_string);
                let detail = text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default();
                Err(Violation { rule: "a panic", detail })
            });
            checked.map_err(|violation| (position, violation))?;
        }
        Ok(())
    }

    fn step(&mut self, step: u64, is_checked: bool, coverage: &mut Coverage) -> Checked {
        let random = Random::new(self.scenario.seed, step);
        let level = self.state.feature_level().unwrap_or(self.scenario.first_level);
        if random.within(1..=150) == 1
            && self.scenario.has(Feature::Nodes)
            && self.state.feature_level().is_some()
        {
            let is_planned = self.state.fence().is_closed || level >= FeatureLevel::V0_5 && random.chance(30);
            self.note(|| format!("{step}: restore, planned: {is_planned}"));
            self.restore(is_planned)?;
            self.feed = Feed::new(self.scenario.seed);
            self.conserve(level, None)?;
        } else {
            let entry = self.entry(&random, level);
            self.note(|| format!("{step}: {entry:?}"));
            let outcomes = self.apply(&entry, is_checked)?;
            self.note(|| {
                format!(
                    "    {:?}",
                    Vec::from_iter(
                        outcomes
                            .iter()
                            .map(|outcome| outcome.as_ref().map(drop).map_err(|problem| problem.code))
                    )
                )
            });
            coverage.add(&self.state, &entry, &outcomes);
            self.conserve(level, Some((&entry, &outcomes[..])))?;
            for (command, outcome) in entry.commands.iter().zip(&outcomes) {
                self.clients.learn(&self.state, command, outcome);
            }
        }
        if random.chance(60) {
            self.feed.check(&random, &self.state, &self.ledger)?;
        }
        if random.chance(40) {
            // To an agenda, the twin looks like an installed snapshot.
            let state = if random.chance(5) { &self.twin } else { &self.state };
            agenda::check(&mut self.agenda, &random, state)?;
        }
        if is_checked { self.check_fully() } else { Ok(()) }
    }

    fn note(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(line());
        }
    }

    fn entry(&mut self, random: &Random, level: FeatureLevel) -> Entry {
        let is_new = self.state.feature_level().is_none();
        let has_work = invariant::work_of_entries(&self.state).iter().any(|(_, is_left)| *is_left);
        if random.chance(if has_work { 35 } else { 2 }) && !is_new {
            let may_be_lower = !self.scenario.tolerates(FrozenFault::CheckpointOfLowerLevel, level);
            let level = if random.chance(70) && may_be_lower { FeatureLevel(1) } else { level };
            return Entry { level, log_time: Timestamp::MIN, commands: Vec::new() };
        }
        if random.chance(60) {
            self.stamped = level;
        }
        let log_time = self.time(random, is_new);
        let draw = Draw {
            random,
            scenario: self.scenario,
            state: &self.state,
            ledger: &self.ledger,
            clients: &self.clients,
            now: log_time.max(self.state.log_time()),
            level: self.stamped,
            uploaded: RefCell::default(),
        };
        let count = match random.within(1..=100) {
            1..=2 => 0,
            3..=80 => 1,
            _ => random.within(2..=4),
        };
        let commands = if is_new {
            commands::first(&draw)
        } else {
            (0..count).map(|_| self.mix.command(&draw)).collect()
        };
        let uploaded = draw.uploaded.into_inner();
        self.clients.pages.extend(uploaded);
        Entry { level: self.stamped, log_time, commands }
    }

    /// The clock of the leader. That of a new cluster may not be known yet, and that of a new leader may be behind.
    fn time(&self, random: &Random, is_new: bool) -> Timestamp {
        if is_new {
            return if random.chance(10) { Timestamp::EPOCH } else { START };
        }
        let last = self.state.log_time().max(START);
        let millis = match random.within(1..=200) {
            1..=4 => return last.saturating_sub(Duration::from_secs(5)),
            5..=120 => 0..=50,
            121..=178 => 200..=3_000,
            179..=193 => 5_000..=40_000,
            194..=198 => 60_000..=900_000,
            199 => 3_600_000..=7_200_000,
            _ => 3_600_000..=random.one_of(&[7_200_000, 200_000_000, 3_000_000_000]),
        };
        last.saturating_add(Duration::from_millis(random.within(millis)))
    }

    fn apply(&mut self, entry: &Entry, is_checked: bool) -> Result<Vec<Outcome>, Violation> {
        let index = LogIndex(self.state.applied().0 + 1);
        let before = is_checked.then(|| self.state.clone());
        let fenced = self.state.fence().is_closed.then(|| self.state.clone());
        let outcomes = self.state.apply(index, entry);
        if let Some(mut idle) = fenced.filter(|before| before.fence() == self.state.fence()) {
            idle.apply(index, &Entry { commands: Vec::new(), ..*entry });
            let [expected, found] = [&idle, &self.state].map(|state| format!("{:?}", Ledger::of(state)));
            require(expected == found, "a fenced cluster has changed", || {
                format!("{expected}, and {found}")
            })?;
        }
        let decoded = is_checked.then(|| Entry::decode(&entry.encode()).unwrap());
        let of_twin = self.twin.apply(index, decoded.as_ref().unwrap_or(entry));
        require(outcomes == of_twin, "the twin decides differently", || {
            format!("{outcomes:?}, and {of_twin:?}")
        })?;
        let broken = before.map(|before| invariant::check_step(&before, &self.state)).unwrap_or_default();
        require(broken.is_empty(), "an invariant of steps is broken", || broken.join(", "))?;
        Ok(outcomes)
    }

    fn restore(&mut self, is_planned: bool) -> Checked {
        let former = answer::status(&self.state);
        let incarnation = Incarnation(former.incarnation.unwrap().0 + 1);
        let cluster = ClusterId::from_parts(START, incarnation.0.into());
        let cluster = if is_planned { restore::successor(former.cluster.unwrap(), cluster) } else { cluster };
        let begin = if is_planned { restore::take_over } else { restore::begin };
        let new =
            NewCluster { cluster, incarnation, voters_wanted: 1, address: "node-1:1".to_owned(), disk: 1 };
        let nodes = [&mut self.state, &mut self.twin].map(|state| {
            restore::raise_to_floor(state)?;
            begin(state, &new)
        });
        require(nodes[0].is_ok() && nodes[0] == nodes[1], "a restore failed", || format!("{nodes:?}"))?;
        if is_planned {
            restore::change_site(&mut self.state);
            restore::change_site(&mut self.twin);
        }
        let dropped = restore::repair::repair(&mut self.twin);
        require(dropped.as_ref().is_ok_and(Vec::is_empty), "a restore drops sound rows", || {
            format!("{dropped:?}")
        })
    }

    fn conserve(&mut self, level: FeatureLevel, applied: Option<(&Entry, &[Outcome])>) -> Checked {
        let after = Ledger::of(&self.state);
        let decided = applied.iter().flat_map(|(entry, outcomes)| entry.commands.iter().zip(*outcomes));
        let change = Change {
            scenario: self.scenario,
            level,
            drops_dead: level <= FeatureLevel::V0_4
                && applied.is_some_and(|(entry, _)| entry.level == FeatureLevel::V0_3),
            accepted: decided
                .filter_map(|(command, outcome)| Some((command, outcome.as_ref().ok()?)))
                .collect(),
            before: &self.ledger,
            after: &after,
            state: &self.state,
        };
        self.records.check(&change)?;
        self.jobs.check(&change)?;
        self.identities.check(&change)?;
        self.ledger = after;
        Ok(())
    }

    fn check_fully(&mut self) -> Checked {
        let broken = invariant::check(&self.state);
        require(broken.is_empty(), "an invariant is broken", || broken.join(", "))?;
        jobs::check_descriptions(&self.state, &self.ledger)?;
        let (bytes, of_twin) = (snapshot_bytes(&self.state), snapshot_bytes(&self.twin));
        require(bytes == of_twin, "the twin has another snapshot", || difference(&bytes, &of_twin))?;
        let read = snapshot::read(&mut &bytes[..], snapshot::Limits { bytes_max: 1 << 30 });
        self.twin =
            read.map_err(|error| Violation { rule: "a snapshot is unreadable", detail: error.to_string() })?;
        Ok(())
    }
}

fn snapshot_bytes(state: &State) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(8_192);
    snapshot::write(state, &mut bytes).unwrap();
    bytes
}

/// The start of the first frames that differ, whose checksums come first.
fn difference(first: &[u8], second: &[u8]) -> String {
    let same = first.iter().zip(second).take_while(|(a, b)| a == b).count();
    let rest = |bytes: &[u8]| bytes[same..bytes.len().min(same + 200)].escape_ascii().to_string();
    format!("from byte {same}: {}, and {}", rest(first), rest(second))
}
