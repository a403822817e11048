//! A cluster whose steps are checked, and short forms of common commands.

use std::sync::Arc;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{
    ClusterId, CommitNumber, Incarnation, LogIndex, NodeId, PartitionIndex, SegmentId, SessionId, TopicId,
    TopicPartition,
};
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_metadata_state::{
    Command, Entry, FeatureLevel, Outcome, Reply, State, answer, invariant, restore, snapshot,
};
use carnax_rpc::{
    CommitSegments, CreateTopic, DeleteTopic, FetchFrom, FetchPlan, OpenSession, PlanFetch, PlannedSlice,
    PurgeTopic, ReadInlineSlices, SegmentCommit, SegmentsCommitted, SliceRef, TopicRef, TrimPartition,
    UndeleteTopic, UnitCommit, UnitOutcome, UnitSlice,
};

pub(crate) const INCARNATION: Incarnation = Incarnation(1);
pub(crate) const START: i64 = 1_700_000_000_000;

/// A state with its clock and log index. Each entry is checked against the invariants.
pub(crate) struct Cluster {
    pub(crate) state: State,
    pub(crate) index: u64,
    pub(crate) now: i64,
    pub(crate) level: FeatureLevel,
}

impl Cluster {
    /// A bootstrapped cluster that accepts appends.
    pub(crate) fn new() -> Self {
        Self::of_level(FeatureLevel::CURRENT)
    }

    /// A cluster with three voters that accepts inline segments.
    pub(crate) fn with_inline() -> Self {
        let mut cluster = Self::of_level(FeatureLevel(10));
        let mut voters = vec![NodeId(1)];
        for disk in [2, 3] {
            match cluster.apply(Command::RegisterNode { address: format!("node-{disk}:1"), disk }) {
                Ok(Reply::NodeRegistered { node, .. }) => voters.push(node),
                other => panic!("{other:?}"),
            }
        }
        cluster.apply(Command::SetVoters { voters }).unwrap();
        cluster.note_archived();
        cluster
    }

    /// Notes that the archive of the log contains all entries.
    pub(crate) fn note_archived(&mut self) {
        let inline = Some(answer::inline_mark(&self.state));
        self.apply(Command::NoteArchived { inline }).unwrap();
    }

    /// A bootstrapped cluster of a feature level.
    pub(crate) fn of_level(level: FeatureLevel) -> Self {
        let mut cluster = Self { state: State::default(), index: 0, now: START, level };
        cluster.apply(bootstrap(1)).unwrap();
        cluster
    }

    /// Applies commands as one entry and checks the invariants.
    pub(crate) fn apply_all(&mut self, commands: Vec<Command>) -> Vec<Outcome> {
        self.index += 1;
        let before = self.state.clone();
        let entry = Entry { level: self.level, log_time: Timestamp::from_millis(self.now), commands };
        let supported = self.level.max(FeatureLevel::CURRENT);
        let entry = Entry::decode_up_to(&entry.encode(), supported).unwrap();
        let outcomes = self.state.apply(LogIndex(self.index), &entry);
        assert_eq!(outcomes.len(), entry.commands.len());
        assert_eq!(invariant::check(&self.state), Vec::<String>::new(), "{entry:?}");
        assert_eq!(invariant::check_step(&before, &self.state), Vec::<String>::new(), "{entry:?}");
        outcomes
    }

    pub(crate) fn apply(&mut self, command: Command) -> Outcome {
        self.apply_all(vec![command]).remove(0)
    }

    /// For states that are too large to check after each entry.
    pub(crate) fn apply_unchecked(&mut self, command: Command) -> Outcome {
        self.index += 1;
        let entry =
            Entry { level: self.level, log_time: Timestamp::from_millis(self.now), commands: vec![command] };
        self.state.apply(LogIndex(self.index), &entry).remove(0)
    }

    /// The first step of each restore and promotion.
    pub(crate) fn raise_to_floor(&mut self) {
        restore::raise_to_floor(&mut self.state).unwrap();
        self.level = self.level.max(FeatureLevel::FLOOR);
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        answer::status(&self.state).incarnation.unwrap()
    }

    pub(crate) fn open_session(&mut self) -> SessionId {
        match self.apply(open_session()) {
            Ok(Reply::SessionOpened(opened)) => opened.session,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn create(&mut self, name: &str, id: u128, partitions: u32) -> TopicId {
        match self.apply(create(name, topic_id(id), partitions, &[])) {
            Ok(Reply::TopicCreated(created)) => created.topic_id,
            other => panic!("{other:?}"),
        }
    }

    /// Deletes a topic, and returns its id.
    pub(crate) fn delete(&mut self, name: &str) -> Result<TopicId, Problem> {
        match self.apply(delete(name))? {
            Reply::TopicDeleted(deleted) => Ok(deleted.topic_id),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn delete_and_purge(&mut self, name: &str) {
        let id = self.delete(name).unwrap();
        if self.level >= FeatureLevel::V0_4 {
            self.apply(purge(name, id)).unwrap();
        }
    }

    /// Restarts from a snapshot while a topic is deleted, and undeletes it. Models must notice no difference.
    pub(crate) fn restart_without(&mut self, name: &str) {
        let deleted = (self.level >= FeatureLevel::V0_4).then(|| self.delete(name).unwrap());
        let bytes = snapshot_bytes(&self.state);
        self.state = read_snapshot(&bytes).unwrap();
        assert!(snapshot_bytes(&self.state) == bytes);
        if let Some(id) = deleted {
            self.apply(undelete(name, id, name)).unwrap();
        }
    }

    pub(crate) fn segment(&self, random: u128) -> SegmentId {
        SegmentId::from_parts(Timestamp::from_millis(self.now), random)
    }

    pub(crate) fn commit(
        &mut self,
        session: SessionId,
        number: u64,
        segments: Vec<SegmentCommit>,
    ) -> Result<Arc<SegmentsCommitted>, Problem> {
        let (incarnation, number) = (self.incarnation(), CommitNumber(number));
        match self.apply(Command::CommitSegments(CommitSegments {
            incarnation,
            session,
            number,
            segments,
        }))? {
            Reply::SegmentsCommitted(reply) => Ok(reply),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn plan(&self, name: &str, partition: u32, from: FetchFrom) -> Result<FetchPlan, Problem> {
        answer::plan_fetch(&self.state, &plan(name, partition, from, u64::MAX, 1_000))
    }

    /// The bytes of a planned slice, from its plan or by a further query; none if it is not inline.
    pub(crate) fn inline_bytes(
        &self,
        plan: &FetchPlan,
        partition: u32,
        slice: &PlannedSlice,
    ) -> Option<Bytes> {
        plan.inline_slice(slice)?.bytes.clone().or_else(|| {
            let on = TopicPartition { topic: plan.topic_id, partition: PartitionIndex(partition) };
            let request = ReadInlineSlices { slices: vec![SliceRef::new(on, slice)] };
            answer::read_inline_slices(&self.state, &request).unwrap().slices.remove(0)
        })
    }
}

pub(crate) fn snapshot_bytes(state: &State) -> Vec<u8> {
    let mut bytes = Vec::new();
    snapshot::write(state, &mut bytes).unwrap();
    bytes
}

pub(crate) fn read_snapshot(bytes: &[u8]) -> Result<State, snapshot::ReadError> {
    snapshot::read(&mut &bytes[..], snapshot::Limits { bytes_max: 1 << 30 })
}

pub(crate) fn bootstrap(voters_wanted: u32) -> Command {
    Command::Bootstrap {
        cluster: ClusterId::from_parts(Timestamp::from_millis(START), 1),
        incarnation: INCARNATION,
        voters_wanted,
        address: "127.0.0.1:7001".to_owned(),
        disk: u128::MAX - 6,
    }
}

pub(crate) fn open_session() -> Command {
    Command::OpenSession(OpenSession { frontend: "frontend-a".to_owned() })
}

pub(crate) fn topic_id(id: u128) -> TopicId {
    TopicId::from_parts(Timestamp::from_millis(START), id)
}

pub(crate) fn topic_ref(name: &str) -> TopicRef {
    TopicRef { name: name.parse().unwrap(), id: None }
}

pub(crate) fn create(name: &str, id: TopicId, partitions: u32, config: &[(&str, &str)]) -> Command {
    let config = config.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    Command::CreateTopic {
        id,
        request: CreateTopic { name: name.parse().unwrap(), partitions, config, token: None },
    }
}

pub(crate) fn delete(name: &str) -> Command {
    Command::DeleteTopic(DeleteTopic { topic: topic_ref(name) })
}

pub(crate) fn undelete(name: &str, id: TopicId, new_name: &str) -> Command {
    Command::UndeleteTopic(UndeleteTopic {
        id,
        name: name.parse().unwrap(),
        new_name: new_name.parse().unwrap(),
    })
}

pub(crate) fn purge(name: &str, id: TopicId) -> Command {
    Command::PurgeTopic(PurgeTopic { id, name: name.parse().unwrap() })
}

pub(crate) fn trim(name: &str, partition: u32, before: u64) -> Command {
    let partition = PartitionIndex(partition);
    Command::TrimPartition(TrimPartition { topic: topic_ref(name), partition, before: Offset(before) })
}

pub(crate) fn commit(session: SessionId, number: u64, segments: Vec<SegmentCommit>) -> Command {
    let number = CommitNumber(number);
    Command::CommitSegments(CommitSegments { incarnation: INCARNATION, session, number, segments })
}

pub(crate) fn slice(
    topic: TopicId,
    partition: u32,
    start: u64,
    length: u64,
    records: u32,
    time: i64,
) -> UnitSlice {
    UnitSlice {
        topic,
        partition: PartitionIndex(partition),
        bytes: ByteRange { start, length },
        records,
        max_timestamp: Timestamp::from_millis(time),
    }
}

pub(crate) fn unit(slices: Vec<UnitSlice>) -> UnitCommit {
    UnitCommit { slices, ..UnitCommit::default() }
}

/// A segment with one unit per slice.
pub(crate) fn segment(segment: SegmentId, slices: Vec<UnitSlice>) -> SegmentCommit {
    let units = slices.into_iter().map(|slice| unit(vec![slice])).collect();
    SegmentCommit { segment, size: 1_000_000, units, content: None }
}

pub(crate) fn plan(
    name: &str,
    partition: u32,
    from: FetchFrom,
    max_bytes: u64,
    max_slices: u32,
) -> PlanFetch {
    PlanFetch {
        topic: topic_ref(name),
        partition: PartitionIndex(partition),
        from,
        max_bytes,
        max_slices,
        takes_inline: true,
    }
}

/// The reason why a unit was refused.
pub(crate) fn refusal(outcome: &UnitOutcome) -> ErrorCode {
    match outcome {
        UnitOutcome::Refused(problem) => problem.code,
        other => panic!("not refused: {other:?}"),
    }
}

#[track_caller]
#[expect(clippy::needless_pass_by_value, reason = "passed to `map_err`")]
pub(crate) fn reason(problem: Problem) -> Reason {
    problem.reason().expect("the refusal has a reason")
}

pub(crate) fn code<T: std::fmt::Debug>(result: Result<T, Problem>) -> ErrorCode {
    result.unwrap_err().code
}
