//! What nodes tell others about the membership and about themselves.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_rpc::{DescribeCluster, RemoveNode, ReportFrontend, TransferLeadership, node_name};
use carnax_test_support::simulate;
use tokio::time::Instant;

use crate::cluster::{TIMEOUT, TestCluster};

#[test]
fn frontends_get_the_members_and_have_time_to_report_before_a_new_leader_removes_one() {
    simulate(async {
        let cluster = TestCluster::start(3).await;
        let members = async || {
            let report = ReportFrontend { process: 0, health: None, broker: None, outcomes: None };
            cluster.call(report).await.unwrap().members
        };
        assert_eq!(members().await.len(), 3);

        let former = cluster.leader().await;
        let node = cluster.wait_for_voters(3).await.leader.unwrap();
        let before_transfer = Instant::now();
        cluster.call(TransferLeadership { to: None }).await.unwrap();
        cluster.call(RemoveNode { node }).await.unwrap();
        assert!(before_transfer.elapsed() >= Duration::from_secs(2));

        let members = members().await;
        assert!(members.len() == 2 && !members.contains(&cluster.nodes[former].address), "{members:?}");
    });
}

#[test]
fn a_node_relays_a_call_for_the_leader_but_never_answers_it() {
    simulate(async {
        let mut cluster = TestCluster::start(3).await;
        let status = cluster.wait_for_voters(3).await;
        let leader = cluster.leader().await;
        let relay = cluster.channel((leader + 1) % 3).relaying_to(&cluster.nodes[leader].address);
        let relay = relay.addressed_to(&node_name(status.cluster.unwrap(), status.leader.unwrap()));
        assert_eq!(relay.call(DescribeCluster {}, TIMEOUT).await.unwrap().answered_by, status.leader);

        cluster.kill_node(leader);
        cluster.wait("another leader", |new| new.leader.is_some() && new.leader != status.leader).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(
            relay.call(DescribeCluster {}, TIMEOUT).await.unwrap_err().code(),
            ErrorCode::NodeNotFound
        );
    });
}
