//! Members of a classic group, and frontends of Kafka clients, with timers and a failed leader.

use std::time::Duration;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::name::MemberId;
use carnax_core::problem::Problem;
use carnax_rpc::{
    BrokerState, ClassicGeneration, ClassicProtocol, DescribeGroup, HeartbeatClassicGroup, JoinClassicGroup,
    OpenKafkaProducer, ReportFrontend, SyncClassicGroup, WatchBrokers,
};
use carnax_test_support::{finish, simulate};
use futures::StreamExt;
use futures::future::join_all;

use crate::cluster::{TIMEOUT, TestCluster};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// A client that repeats each call until it has a result.
struct Client<'a> {
    cluster: &'a TestCluster,
    request: JoinClassicGroup,
}

impl<'a> Client<'a> {
    fn new(cluster: &'a TestCluster, member: &str) -> Self {
        let request = JoinClassicGroup {
            group: "g".parse().unwrap(),
            member: member.parse().unwrap(),
            is_new: true,
            instance: None,
            attempt: 1,
            client: "test".to_owned(),
            host: "127.0.0.1".to_owned(),
            session_timeout_millis: 4_000,
            rebalance_timeout_millis: 30_000,
            protocol_type: "consumer".to_owned(),
            protocols: vec![ClassicProtocol { name: "range".to_owned(), metadata: Bytes::new() }],
            token: None,
        };
        Self { cluster, request }
    }

    async fn join(&self) -> Result<ClassicGeneration, Problem> {
        loop {
            if let Some(joined) = self.cluster.call(self.request.clone()).await?.joined {
                return Ok(joined);
            }
        }
    }

    /// Joins until the assignment is known. Returns the generation with the number of its members.
    async fn join_and_sync(&mut self) -> (u32, String) {
        loop {
            self.request.attempt += 1;
            let joined = self.join().await.unwrap();
            self.request.is_new = false;
            let count = Bytes::from(joined.members.len().to_string());
            let assign = |member: MemberId| (member, count.clone());
            let request = SyncClassicGroup {
                group: "g".parse().unwrap(),
                member: self.request.member.clone(),
                instance: None,
                generation: joined.generation,
                assignments: joined.members.iter().map(|known| assign(known.member.clone())).collect(),
            };
            loop {
                match self.cluster.call(request.clone()).await {
                    Ok(sync) => {
                        if let Some(assigned) = sync.assigned {
                            let count = String::from_utf8(assigned.assignment.to_vec()).unwrap();
                            return (joined.generation, count);
                        }
                    }
                    Err(problem) if problem.code == ErrorCode::Rebalancing => break,
                    Err(problem) => panic!("{problem}"),
                }
            }
        }
    }

    /// Joins again until the group has this number of members; returns the generation.
    async fn settle(&mut self, members: usize) -> u32 {
        loop {
            let (generation, count) = self.join_and_sync().await;
            if count == members.to_string() {
                return generation;
            }
            while self.heartbeat(generation).await.is_ok() {
                tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            }
        }
    }

    async fn heartbeat(&self, generation: u32) -> Result<(), ErrorCode> {
        let (group, member) = (self.request.group.clone(), self.request.member.clone());
        let heartbeat = HeartbeatClassicGroup { group, member, instance: None, generation };
        self.cluster.call(heartbeat).await.map(drop).map_err(|problem| problem.code)
    }
}

#[test]
fn a_rebalance_completes_although_the_leader_fails_and_a_member_is_silent() {
    simulate(async {
        let mut cluster = TestCluster::start(3).await;
        let leader = cluster.leader().await;
        // The leader fails while it holds the first call.
        let request = Client::new(&cluster, "a").request;
        let _ = cluster.channel(leader).call(request, HEARTBEAT_INTERVAL).await;
        cluster.kill_node(leader);
        let mut clients = ["a", "b", "silent"].map(|member| Client::new(&cluster, member));
        let joined = join_all(clients.iter_mut().map(|client| client.settle(3))).await;
        assert!(joined.iter().all(|generation| *generation == joined[0]), "{joined:?}");

        // The group notices that one member is silent, and the others share its partitions.
        let [a, b, _] = &mut clients;
        let generation = joined[0];
        while a.heartbeat(generation).await.is_ok() && b.heartbeat(generation).await.is_ok() {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        }
        let joined = join_all([a, b].map(|client| client.settle(2))).await;
        assert!(joined[0] == joined[1] && joined[0] > generation, "{joined:?}");
        let described = cluster.call(DescribeGroup { group: "g".parse().unwrap() }).await.unwrap();
        assert_eq!(described.classic.unwrap().members.len(), 2);
    });
}

#[test]
fn frontends_of_kafka_clients_know_each_other_and_get_producer_ids() {
    simulate(async {
        let cluster = TestCluster::start(1).await;
        let announce = |process, address: &str| {
            let broker = BrokerState {
                address: address.to_owned(),
                zone: None,
                leaving: false,
                load: Some(0),
                ranks: None,
            };
            ReportFrontend { process, health: None, broker: Some(broker), outcomes: None }
        };
        cluster.call(announce(1, "a:9092")).await.unwrap();
        let live = cluster.call(announce(2, "b:9092")).await.unwrap().brokers.unwrap().live;
        let addresses: Vec<&str> = live.frontends.iter().map(|frontend| frontend.address.as_str()).collect();
        assert_eq!(addresses, ["a:9092", "b:9092"]);
        let first = cluster.call(OpenKafkaProducer {}).await.unwrap().producer;
        let second = cluster.call(OpenKafkaProducer {}).await.unwrap().producer;
        assert!(second > first);
    });
}

#[test]
fn a_frontend_whose_connection_ends_is_removed_and_reported_to_the_others() {
    simulate(async {
        let cluster = TestCluster::start(1).await;
        let announce = async |process, address: &str| {
            let broker = BrokerState {
                address: address.to_owned(),
                zone: None,
                leaving: false,
                load: Some(0),
                ranks: None,
            };
            let report = ReportFrontend { process, health: None, broker: Some(broker), outcomes: None };
            let reported = cluster.call(report).await;
            reported.unwrap().brokers.unwrap().live.frontends.len()
        };
        announce(1, "a:9092").await;
        announce(2, "b:9092").await;
        let watch =
            async |process| cluster.channel(0).stream(WatchBrokers { process }, TIMEOUT).await.unwrap();
        let (mut surviving, killed) = (watch(1).await, watch(2).await);
        drop(killed);

        // Only an announcement would make the silent one expire.
        finish("the next notice", surviving.next()).await.unwrap().unwrap();
        assert_eq!(announce(1, "a:9092").await, 1);
    });
}
