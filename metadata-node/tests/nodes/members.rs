//! What nodes tell others about the membership and about themselves.

use std::time::Duration;

use carnax_rpc::{RemoveNode, ReportFrontend, TransferLeadership};
use carnax_test_support::simulate;
use tokio::time::Instant;

use crate::cluster::TestCluster;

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
