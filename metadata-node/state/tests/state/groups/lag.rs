//! Consumer lag in the list of groups and in the metrics.

use carnax_metadata_state::answer::PartitionLag;
use carnax_rpc::ListGroups;

use super::*;

#[test]
fn the_lag_of_a_group_counts_the_records_after_its_offsets() {
    let mut cluster = Cluster::new();
    let flights = cluster.create("flights", 1, 3);
    let orders = cluster.create("orders", 2, 1);
    for (topic, partition) in [(flights, 0), (flights, 1), (flights, 2), (orders, 0)] {
        cluster.append(topic, partition, 10);
    }
    // The member owns flights/2 without a committed offset. The other group has committed one offset of each topic.
    let mut commit = |group: &str, offsets| {
        let commit = commit_request(None, offsets);
        cluster.commit_offsets(CommitOffsets { group: group.parse().unwrap(), ..commit }).unwrap();
    };
    commit("exporter", vec![offset_commit(on(flights, 0), 4), offset_commit(on(orders, 0), 9)]);
    commit(GROUP, vec![offset_commit(on(flights, 0), 10), offset_commit(on(flights, 1), 7)]);
    cluster.join(join("a", &["flights"], &[])).unwrap();

    let list = |topic: Option<&str>| {
        let topic = topic.map(topic_ref);
        let request = ListGroups { prefix: String::new(), after: None, limit: 9, topic };
        let page = answer::list_groups(&cluster.state, &request)?;
        Ok::<_, Problem>(page.groups.into_iter().map(|group| (group.group.to_string(), group.lag)).collect())
    };
    let lags = |lags: &[(&str, u64)]| -> Result<Vec<(String, Option<u64>)>, Problem> {
        Ok(lags.iter().map(|(group, lag)| ((*group).to_owned(), Some(*lag))).collect())
    };
    assert_eq!(list(None), lags(&[("exporter", 7), (GROUP, 13)]));
    assert_eq!(list(Some("flights")), lags(&[("exporter", 6), (GROUP, 13)]));
    assert_eq!(list(Some("orders")), lags(&[("exporter", 1)]));
    assert_eq!(code(list(Some("missing"))), ErrorCode::TopicNotFound);

    let largest = |max| {
        let found = answer::largest_lags(&cluster.state, max);
        let line =
            |lag: PartitionLag| format!("{} {}/{} {}", lag.group, lag.topic, lag.partition, lag.records);
        (found.partitions.into_iter().map(line).collect::<Vec<_>>(), found.omitted)
    };
    let all = [
        "exporter flights/0 6",
        "exporter orders/0 1",
        "readers flights/0 0",
        "readers flights/1 3",
        "readers flights/2 10",
    ];
    assert_eq!(largest(5), (all.map(str::to_owned).to_vec(), 0));
    assert_eq!(largest(2), ([all[0], all[4]].map(str::to_owned).to_vec(), 3), "the largest are kept");
}
