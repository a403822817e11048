//! A classic group with random clients that crash, restart, and repeat or delay their requests.
//!
//! - In a generation, a partition belongs to one member.
//! - An offset commit of an earlier generation never follows the read of the next owner.
//! - When clients stop failing, the rebalance completes, and all partitions are assigned.

use std::collections::BTreeMap;

use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_rpc::{CommitOffsets, OffsetCommit};
use proptest::prelude::*;

use super::*;

const CLIENTS: usize = 4;
const PARTITIONS: usize = 5;

#[derive(Debug, Clone)]
enum Step {
    /// A client sends its next request. The response may get lost.
    Work {
        client: usize,
        is_lost: bool,
    },
    /// A process ends without leaving the group, and starts again later.
    Crash {
        client: usize,
    },
    Leave {
        client: usize,
    },
    /// A session expires, even of a client that is only slow.
    Expire {
        client: usize,
    },
    /// The time of a phase is up.
    EndPhase,
    /// An earlier request to join arrives again.
    Replay {
        index: usize,
    },
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let client = || 0..CLIENTS;
    let step = prop_oneof![
        30 => (client(), prop::bool::weighted(0.2)).prop_map(|(client, is_lost)| Step::Work { client, is_lost }),
        1 => client().prop_map(|client| Step::Crash { client }),
        1 => client().prop_map(|client| Step::Leave { client }),
        2 => client().prop_map(|client| Step::Expire { client }),
        3 => Just(Step::EndPhase),
        1 => (0..40_usize).prop_map(|index| Step::Replay { index }),
        1 => Just(Step::Restart),
    ];
    prop::collection::vec(step, 1..200)
}

/// What a client does next.
#[derive(Debug, Clone, Default)]
enum Activity {
    /// Joins with a new member id.
    #[default]
    Start,
    Join(JoinClassicGroup),
    Sync(ClassicGeneration),
    /// Reads its partitions from these offsets.
    Read {
        generation: u32,
        positions: BTreeMap<usize, u64>,
    },
}

#[derive(Default)]
struct Simulation {
    cluster: Option<Cluster>,
    activities: [Activity; CLIENTS],
    /// The current member id of each client.
    ids: [String; CLIENTS],
    processes: u64,
    joins: Vec<JoinClassicGroup>,
    /// The member that owns a partition in a generation.
    owners: BTreeMap<(u32, usize), String>,
    /// The last generation in which the owner of a partition has read its offset.
    read_in: BTreeMap<usize, u32>,
}

fn on(partition: usize) -> TopicPartition {
    TopicPartition { topic: topic_id(1), partition: PartitionIndex(u32::try_from(partition).unwrap()) }
}

/// Assigns partition `n` to member `n` modulo their number.
fn assign(generation: &ClassicGeneration) -> Vec<(carnax_core::name::MemberId, Bytes)> {
    let count = generation.members.len();
    let of = |index: usize| (0..PARTITIONS).filter(move |partition| partition % count == index);
    let bytes = |index| of(index).map(|partition| u8::try_from(partition).unwrap()).collect::<Vec<u8>>();
    let members = generation.members.iter().enumerate();
    members.map(|(index, known)| (known.member.clone(), bytes(index).into())).collect()
}

impl Simulation {
    fn cluster(&mut self) -> &mut Cluster {
        self.cluster.as_mut().unwrap()
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Work { client, is_lost } => {
                let before = self.activities[client].clone();
                self.work(client);
                if is_lost && matches!(before, Activity::Join(_) | Activity::Sync(_)) {
                    self.activities[client] = before;
                }
            }
            Step::Crash { client } => self.activities[client] = Activity::Start,
            Step::Leave { client } => {
                if !self.ids[client].is_empty() {
                    let id = self.ids[client].clone();
                    self.cluster().leave_classic(&id);
                }
                self.activities[client] = Activity::Start;
            }
            Step::Expire { client } => self.expire(client),
            Step::EndPhase => drop(self.cluster().end_phase()),
            Step::Replay { index } => {
                if let Some(request) = self.joins.get(index).cloned() {
                    let _ = self.cluster().apply(Command::JoinClassicGroup(request));
                }
            }
            Step::Restart => {
                let state = &mut self.cluster().state;
                *state = read_snapshot(&snapshot_bytes(state)).unwrap();
            }
        }
    }

    fn expire(&mut self, client: usize) {
        if let Ok(member) = self.ids[client].parse() {
            let members = vec![(GROUP.parse().unwrap(), member, 0)];
            self.cluster().apply(Command::ExpireMembers { members }).unwrap();
        }
    }

    /// Sends the next request of a client and handles the response.
    fn work(&mut self, client: usize) {
        let id = self.ids[client].clone();
        self.activities[client] = match self.activities[client].clone() {
            Activity::Start => {
                self.processes += 1;
                let number = self.processes;
                let id = format!("client-{client}-{number}");
                let mut request = join(&id, number);
                // Half of the clients are static members.
                if client.is_multiple_of(2) {
                    request = of_instance(&format!("instance-{client}"), request);
                }
                self.ids[client] = id;
                self.joins.push(request.clone());
                Activity::Join(request)
            }
            Activity::Join(request) => match self.cluster().join_classic(&request) {
                Ok(None) => Activity::Join(request),
                Ok(Some(generation)) => Activity::Sync(generation),
                Err(_) => Activity::Start,
            },
            Activity::Sync(generation) => self.sync(client, generation),
            Activity::Read { generation, positions } => {
                match self.cluster().heartbeat_classic(&id, generation) {
                    Ok(()) => self.read(client, generation, positions),
                    Err(ErrorCode::Rebalancing) => {
                        // As Kafka's consumers, it commits its offsets before it joins again.
                        self.commit(client, generation, &positions);
                        self.rejoin(client)
                    }
                    Err(_) => {
                        self.commit(client, generation, &positions);
                        Activity::Start
                    }
                }
            }
        };
    }

    fn rejoin(&mut self, client: usize) -> Activity {
        self.processes += 1;
        let known = self.joins.iter().rfind(|join| join.member.as_str() == self.ids[client]).unwrap();
        let request = JoinClassicGroup { is_new: false, attempt: self.processes, ..known.clone() };
        self.joins.push(request.clone());
        Activity::Join(request)
    }

    fn sync(&mut self, client: usize, generation: ClassicGeneration) -> Activity {
        let id = self.ids[client].clone();
        let assignments = if generation.skip_assignment { Vec::new() } else { assign(&generation) };
        let request = SyncClassicGroup { assignments, ..sync(&id, &generation) };
        match self.cluster().sync_classic(&request) {
            Ok(None) => Activity::Sync(generation),
            Ok(Some(partitions)) => {
                let partitions: Vec<usize> = partitions.bytes().map(usize::from).collect();
                let number = generation.generation;
                let page = FetchOffsets {
                    group: GROUP.parse().unwrap(),
                    topics: Vec::new(),
                    after: None,
                    limit: 99,
                    require_stable: false,
                };
                let page = answer::fetch_offsets(&self.cluster().state, &page).unwrap();
                let mut positions = BTreeMap::new();
                for partition in partitions {
                    let owner = self.owners.entry((number, partition)).or_insert_with(|| id.clone());
                    // A static member that restarts takes over the partitions of its former process.
                    let is_same = id.split('-').nth(1) == owner.split('-').nth(1) && client.is_multiple_of(2);
                    assert!(*owner == id || is_same, "partition {partition} has two owners: {owner}, {id}");
                    self.read_in.insert(partition, number);
                    let row = page.offsets.iter().find(|row| row.on == on(partition));
                    positions.insert(partition, row.and_then(|row| row.offset).map_or(0, |offset| offset.0));
                }
                Activity::Read { generation: number, positions }
            }
            Err(problem) if problem.code == ErrorCode::Rebalancing => self.rejoin(client),
            Err(_) => Activity::Start,
        }
    }

    fn read(&mut self, client: usize, generation: u32, mut positions: BTreeMap<usize, u64>) -> Activity {
        positions.values_mut().for_each(|position| *position += 1);
        self.commit(client, generation, &positions);
        Activity::Read { generation, positions }
    }

    fn commit(&mut self, client: usize, generation: u32, positions: &BTreeMap<usize, u64>) {
        if positions.is_empty() {
            return;
        }
        let id = self.ids[client].clone();
        let offset = |(partition, position): (&usize, &u64)| OffsetCommit {
            on: on(*partition),
            offset: Some(Offset(*position)),
            from: CommittedNow::Any,
            metadata: String::new(),
        };
        let offsets = positions.iter().map(offset).collect();
        let request = CommitOffsets { offsets, ..commit(Some((&id, generation)), 0) };
        if self.cluster().apply(Command::CommitOffsets(request)).is_ok() {
            for partition in positions.keys() {
                let read_in = self.read_in[partition];
                assert!(read_in <= generation, "generation {generation} commits after {read_in} has read");
            }
        }
    }

    /// Lets all clients work without failures. Former member ids expire, also those that a client gives up only now.
    fn settle(&mut self) {
        let live = |simulation: &Self| simulation.ids.clone();
        for _ in 0..12 {
            for client in 0..CLIENTS {
                self.work(client);
            }
            let known = live(self);
            let sessions: Vec<_> = answer::sessions(&self.cluster().state).collect();
            let gone = sessions.into_iter().filter(|session| !known.contains(&session.member.to_string()));
            let members: Vec<_> = gone.map(|gone| (gone.group, gone.member, gone.epoch)).collect();
            if !members.is_empty() {
                self.cluster().apply(Command::ExpireMembers { members }).unwrap();
            }
            // Only the first members of an empty group wait for the end of the phase.
            let delay = answer::group_phases(&self.cluster().state).next().map(|due| due.timeout);
            if delay == Some(limits::CLASSIC_INITIAL_DELAY) {
                self.cluster().end_phase();
            }
        }
        let description = self.cluster().describe_classic();
        assert_eq!(description.phase, GroupPhase::Stable, "{:?} {description:?}", self.activities);
        let mut partitions = Vec::new();
        for activity in &self.activities {
            let Activity::Read { positions, .. } = activity else { panic!("not reading: {activity:?}") };
            partitions.extend(positions.keys().copied());
        }
        partitions.sort_unstable();
        assert_eq!(partitions, (0..PARTITIONS).collect::<Vec<_>>(), "{description:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn every_rebalance_completes_and_each_partition_has_one_owner(steps in steps()) {
        let mut cluster = Cluster::new();
        cluster.create("flights", 1, u32::try_from(PARTITIONS).unwrap());
        let mut simulation = Simulation { cluster: Some(cluster), ..Simulation::default() };
        for step in &steps {
            simulation.step(step);
        }
        simulation.settle();
    }
}
