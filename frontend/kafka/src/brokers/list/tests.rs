use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

/// A frontend from `ADDRESS` or `ADDRESS/ZONE`.
fn frontend(text: &str) -> LiveFrontend {
    let (address, zone) = text.split_once('/').map_or((text, None), |(a, zone)| (a, Some(zone)));
    LiveFrontend { address: format!("{address}:9092"), zone: zone.map(str::to_owned) }
}

fn list(own: &str, others: &[&str]) -> BrokerList {
    BrokerList::new(&frontend(own), false, others.iter().map(|other| frontend(other)).collect(), None)
}

fn hosts(list: &BrokerList) -> Vec<String> {
    list.brokers().into_iter().map(|broker| broker.host).collect()
}

fn leaders(list: &BrokerList, zone: Option<&str>) -> Vec<String> {
    let host = |id| list.brokers().into_iter().find(|broker| broker.node_id == id).unwrap().host;
    let topic = TopicId::from_bytes([7; 16]);
    (0..300).map(|partition| host(list.leader(topic, partition, zone))).collect()
}

#[test]
fn all_frontends_name_the_same_leaders_and_few_partitions_move() {
    let three = leaders(&list("a", &["b", "c"]), None);
    assert_eq!(three, leaders(&list("c", &["a", "b", "c"]), None));
    let mut counts = BTreeMap::<&str, u32>::new();
    three.iter().for_each(|host| *counts.entry(host).or_default() += 1);
    assert!(counts.len() == 3 && counts.values().all(|count| (70..130).contains(count)), "{counts:?}");
    let two = leaders(&list("a", &["b"]), None);
    assert!(three.iter().zip(&two).all(|(before, after)| before == after || before == "c"));
    // Released versions have to agree on this.
    assert_eq!(three[..8].concat(), "bcaacccb");
}

#[test]
fn clients_stay_in_their_zone_if_it_has_frontends() {
    let brokers = list("a/1", &["b/1", "c/2", "d"]);
    assert!(leaders(&brokers, Some("1")).iter().all(|host| host == "a" || host == "b"));
    assert!(leaders(&brokers, Some("2")).iter().all(|host| host == "c"));
    assert_eq!(leaders(&brokers, Some("3")), leaders(&brokers, None));
    let own = brokers.brokers()[0].node_id;
    let nearest = |zone| brokers.nearest(own, "group", zone).host.clone();
    assert_eq!([nearest(None), nearest(Some("1")), nearest(Some("2"))], ["a", "a", "c"]);
}

#[test]
fn a_leaving_frontend_is_listed_only_if_it_is_the_last_one() {
    let leaving = |others: &[&str]| {
        let others = others.iter().map(|other| frontend(other)).collect();
        hosts(&BrokerList::new(&frontend("b"), true, others, None))
    };
    assert_eq!(leaving(&["a", "b"]), ["a"]);
    assert_eq!(leaving(&["b"]), ["b"]);
    assert_eq!(hosts(&list("b", &["a", ""])), ["a", "b"], "an address without a host");
}

#[test]
fn frontends_stay_listed_while_a_new_leader_learns_them() {
    let mut known = KnownFrontends::default();
    let mut update = |names: &[&str], complete| {
        let frontends = names.iter().map(|name| frontend(name)).collect();
        let ranks = Some(if complete { 2 } else { 1 });
        let (used, ranks) =
            known.update(RankedFrontends { live: LiveFrontends { frontends, complete }, ranks });
        assert_eq!(ranks, Some(2));
        used.into_iter().map(|frontend| frontend.address.replace(":9092", "")).collect::<Vec<_>>()
    };
    assert_eq!(update(&["a", "b"], true), ["a", "b"]);
    assert_eq!(update(&["c"], false), ["c", "a", "b"]);
    assert_eq!(update(&["b", "c"], false), ["b", "c", "a"]);
    assert_eq!(update(&["b", "c"], true), ["b", "c"]);
}

/// Frontends `ZONE-NUMBER` in zones of the given sizes.
fn in_zones(sizes: &[usize], ranks: u32) -> BrokerList {
    let zone = |(zone, size): (usize, &usize)| {
        (0..*size).map(move |number| frontend(&format!("{zone}-{number}/{zone}")))
    };
    let frontends: Vec<LiveFrontend> = sizes.iter().enumerate().flat_map(zone).collect();
    BrokerList::new(&frontends[0].clone(), false, frontends, Some(ranks))
}

#[test]
fn ranks_share_the_partitions_evenly() {
    let leaders = leaders(&in_zones(&[5], 3), None);
    let mut counts = BTreeMap::<&str, u32>::new();
    leaders.iter().for_each(|host| *counts.entry(host).or_default() += 1);
    assert!(counts.len() == 3 && counts.values().all(|count| (70..130).contains(count)), "{counts:?}");
    // Released versions have to agree on this.
    assert_eq!(leaders[..8].join(" "), "0-0 0-4 0-4 0-3 0-0 0-3 0-4 0-4");
}

proptest! {
    #[test]
    fn zones_with_enough_frontends_divide_the_partitions_alike(
        sizes in prop::collection::vec(1..6_usize, 1..4),
        ranks in 1..6_u32,
    ) {
        let (list, count) = (in_zones(&sizes, ranks), ranks as usize);
        for (zone, size) in sizes.iter().enumerate() {
            let zone = zone.to_string();
            let used = leaders(&list, Some(&zone));
            prop_assert!(used.iter().all(|host| host.starts_with(&zone)));
            prop_assert_eq!(used.iter().collect::<BTreeSet<_>>().len(), count.min(*size));
            if *size >= count {
                let pairs: BTreeSet<_> = used.into_iter().zip(leaders(&list, None)).collect();
                prop_assert_eq!(pairs.len(), count, "each frontend reads what one other frontend writes");
            }
        }
        prop_assert_eq!(list.active(None).len(), count.min(sizes.iter().sum()));
    }

    #[test]
    fn a_further_rank_takes_partitions_and_moves_no_others(size in 2..8_usize, ranks in 1..8_u32) {
        let [before, after] = [ranks, ranks + 1].map(|ranks| leaders(&in_zones(&[size], ranks), Some("0")));
        prop_assert!(before.iter().zip(&after).all(|(old, new)| old == new || !before.contains(new)));
    }

    #[test]
    fn a_frontend_without_a_rank_can_leave_without_moving_a_partition(size in 2..8_usize, ranks in 1..8_u32) {
        let [before, after] = [size, size - 1].map(|size| leaders(&in_zones(&[size], ranks), Some("0")));
        let left = format!("0-{}", size - 1);
        prop_assert!(before == after || before.contains(&left));
    }
}
