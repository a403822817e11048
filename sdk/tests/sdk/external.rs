//! Wide consumers, declarations, lost leases, stored reasons and ACLs on a real server.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use anyhow::anyhow;
use bytes::Bytes;
use carnax::admin::acl::{Acl, Operation, Principal, Resource};
use carnax::admin::{AlterTopic, MessageState, NewToken, PutQueue};
use carnax::error::ErrorCode;
use carnax::queue::{AlterQueue, QueueSettings, ReceivedMessage, Reject, WorkOptions};
use carnax::topic::TopicSettings;
use carnax::{Client, Offset, PartitionIndex, Record};
use carnax_core::record::Compression;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::dev::{Dev, forward};
use crate::server::{Received, Server, client, in_time};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the program carnax"]
async fn a_consumer_of_many_partitions_needs_few_connections_and_misses_nothing() {
    const PARTITIONS: u32 = 1_500;
    let dev = Dev::start();
    in_time(dev.client().topic("wide").declare(PARTITIONS, &[])).await.unwrap();
    let mut consumer = in_time(dev.client().consumer("wide").build()).await.unwrap();

    let producer = dev.client().producer("wide").compression(Compression::None).build().await.unwrap();
    for (offset, step) in [(0, 1), (1, 499), (2, 499)] {
        let mut expected = BTreeSet::new();
        for partition in (0..PARTITIONS).step_by(step).map(PartitionIndex) {
            drop(producer.send(Record::new("value").to_partition(partition)).await.unwrap());
            expected.insert((partition, Offset(offset)));
        }
        while !expected.is_empty() {
            let record = in_time(consumer.next()).await.unwrap().unwrap();
            assert!(expected.remove(&(record.partition, record.offset)), "unexpected: {record:?}");
        }
        let connections = metric(&dev, "carnax_frontend_connections ").await;
        assert!(connections <= 700, "{connections} connections");
    }

    let large = Record::new(vec![0; 500_000]).to_partition(PartitionIndex(PARTITIONS - 1));
    let before = metric(&dev, "carnax_frontend_fetched_bytes_total ").await;
    drop(producer.send(large).await.unwrap());
    in_time(consumer.next()).await.unwrap().unwrap();
    let counted = metric(&dev, "carnax_frontend_fetched_bytes_total ").await - before;
    assert_eq!(counted / 500_000, 1, "the record counts once");

    in_time(dev.client().admin().delete_topic("wide")).await.unwrap();
    for _ in 0..PARTITIONS {
        in_time(consumer.next()).await.unwrap().unwrap_err();
    }
}

async fn metric(dev: &Dev, prefix: &str) -> u32 {
    let request = http::Request::get("/metrics").body(Bytes::new()).unwrap();
    let response = dev.client().raw().send(request).await.unwrap();
    let parts: Vec<Bytes> = response.into_body().try_collect().await.unwrap();

    let text = String::from_utf8(parts.concat()).unwrap();
    text.lines().find_map(|line| line.strip_prefix(prefix)).unwrap().parse().unwrap()
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn declarations_add_what_is_missing_and_change_nothing_else() {
    let dev = Dev::start();
    let (client, admin) = (dev.client(), dev.client().admin());
    for (name, partitions) in [("a", 2), ("a", 5), ("b", 1), ("c", 1)] {
        in_time(client.topic(name).declare(partitions, &[])).await.unwrap();
    }
    assert_eq!(admin.topic_details("a").await.unwrap().partitions, 2);
    assert!(client.topic("d").declare(1, &[("no.such", "1")]).await.unwrap_err().is(ErrorCode::InvalidValue));

    let queue = client.queue("q");
    in_time(queue.declare(&PutQueue::new(["a"]).set("deliveries.max", "3"))).await.unwrap();
    let mut config = admin.queue_details("q").await.unwrap().queue.config;
    for topics in [["b", "b"], ["a", "c"]] {
        in_time(queue.declare(&PutQueue::new(topics).set("deliveries.max", "9"))).await.unwrap();
    }
    let declared = admin.queue_details("q").await.unwrap().queue;
    assert!(declared.topics.iter().map(|topic| topic.as_str()).eq(["a", "b", "c"]));
    assert_eq!(declared.config, config);
    assert_eq!(config.remove("deliveries.max").unwrap(), "3");
    assert!(queue.declare(&PutQueue::new(["missing"])).await.unwrap_err().is(ErrorCode::TopicNotFound));

    // A server that lacks a route gets no other request in its place.
    let url = dev.url.clone();
    let proxy = Server::start(move |mut request: Received| {
        request.path = request.path.replace("/declare", "/unknown");
        forward(url.clone(), request)
    })
    .await;
    let queue = crate::server::client(&proxy).queue("new");
    let error = in_time(queue.declare(&PutQueue::new(["a"]))).await.unwrap_err();
    assert!(error.to_string().contains("the server may be older than this client"), "{error}");
    let methods: Vec<_> = proxy.received().into_iter().map(|request| request.method).collect();
    assert_eq!(methods, ["GET", "POST"]);
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn typed_settings_reach_the_cluster() {
    let dev = Dev::start();
    let client = dev.client();
    let admin = client.admin();

    let of_topic = TopicSettings::default().retention(Duration::from_micros(1)).retention_bytes(9);
    client.topic("dead").declare(1, &of_topic.entries()).await.unwrap();
    let config = admin.topic_details("dead").await.unwrap().config;
    assert_eq!([&config["retention.ms"], &config["retention.bytes"]], ["1", "9"]);

    let changed = TopicSettings::default()
        .keep_forever()
        .compact()
        .deletion_protection(true)
        .key_placement_enforced(true);
    let config = admin.alter_topic("dead", &AlterTopic::default().settings(&changed)).await.unwrap().config;
    let values = ["retention.ms", "cleanup.policy", "deletion.protection"].map(|name| &config[name]);
    assert_eq!(values, ["-1", "compact", "true"]);
    assert_eq!(config["key.placement.enforced"], "true");

    let seconds = Duration::from_secs;
    let of_queue = QueueSettings::default()
        .lease(seconds(7))
        .deliveries_max(8)
        .backoff(seconds(1), seconds(2))
        .dead_letter_topic("dead")
        .order_by_key();
    client.topic("jobs").declare(1, &[]).await.unwrap();
    let config = admin.put_queue("jobs", &PutQueue::new(["jobs"]).settings(&of_queue)).await.unwrap().config;
    let names = ["lease.ms", "deliveries.max", "backoff.ms", "backoff.max.ms", "dead.letter.topic", "order"];
    assert_eq!(names.map(|name| &config[name]), ["7000", "8", "1000", "2000", "dead", "key"]);

    let queue = client.queue("jobs");
    let limits = QueueSettings::default()
        .rate_max(20)
        .rate_period(seconds(60))
        .rate_burst(3)
        .concurrency_max(4)
        .partition_rate_max(5)
        .partition_concurrency_max(2);
    let config = queue.alter(&AlterQueue::default().settings(&limits)).await.unwrap().queue.config;
    let of_queue = ["rate.max", "rate.period.ms", "rate.burst", "concurrency.max", "lease.ms"];
    assert_eq!(of_queue.map(|name| &config[name]), ["20", "60000", "3", "4", "7000"]);
    assert_eq!([&config["partition.rate.max"], &config["partition.concurrency.max"]], ["5", "2"]);

    queue.enqueue("later").deliver_after(seconds(3_600)).send().await.unwrap();
    queue.enqueue("later").deliver_at_time(SystemTime::now() + seconds(3_600)).send().await.unwrap();
    assert_eq!(admin.queue_details("jobs").await.unwrap().scheduled, 2);
}

async fn queue_with(client: &Client, jobs: &[&str]) {
    for topic in ["jobs", "results"] {
        client.topic(topic).declare(1, &[]).await.unwrap();
    }
    client.admin().put_queue("q", &PutQueue::new(["jobs"]).set("deliveries.max", "1")).await.unwrap();
    client.topic("jobs").append(jobs.iter().map(|job| Record::json(job).unwrap())).await.unwrap();
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn a_handler_is_cancelled_if_its_lease_is_lost_but_not_after_its_own_settlement() {
    let dev = Dev::start();
    in_time(queue_with(&dev.client(), &["append", "settle", "lose"])).await;
    let url = dev.url.clone();
    let proxy = Server::start(move |request| forward(url.clone(), request)).await;
    let (sender, mut started) = mpsc::channel(3);
    let (other, finish) = (dev.client(), CancellationToken::new());
    let handler = {
        let finish = finish.clone();
        move |message: ReceivedMessage| {
            let (other, sender, finish) = (other.clone(), sender.clone(), finish.clone());
            async move {
                let (job, ended) = (message.json::<String>()?, CancellationToken::new());
                let _guard = ended.clone().drop_guard();
                let settle = other.queue("q").settle().ack(&message.receipt);
                let append = other.append().to("results", Record::new("done")).ack([&message.receipt]);
                match job.as_str() {
                    "append" => drop(tokio::spawn(append.send()).await??),
                    "settle" => drop(settle.send().await?),
                    _ => {}
                }
                sender.send((job, message.receipt, ended)).await?;
                finish.cancelled().await;
                anyhow::Ok(())
            }
        }
    };
    let options = WorkOptions::default().concurrency(3).lease(Duration::from_secs(9));
    let (queue, options) = (client(&proxy).queue("q"), options.until(finish.clone().cancelled_owned()));
    let worker = tokio::spawn(async move { queue.work(handler, options).await });
    let mut handlers = Vec::new();
    for _ in 0..3 {
        handlers.push(in_time(started.recv()).await.unwrap());
    }

    // Another process ends the lease. The next renewal is then refused for all three messages.
    let (_, receipt, ended) = handlers.iter().find(|(job, ..)| job == "lose").unwrap();
    let request = Received {
        method: http::Method::POST,
        path: "/v1/queues/q/settle".to_owned(),
        query: String::new(),
        headers: [(http::header::CONTENT_TYPE, "application/json".parse().unwrap())].into_iter().collect(),
        body: serde_json::json!({ "reject": [receipt] }).to_string().into(),
    };
    in_time(forward(dev.url.clone(), request)).await;
    in_time(ended.cancelled()).await;
    let requests = proxy.received_count();
    assert!(handlers.iter().all(|(job, _, ended)| ended.is_cancelled() == (job == "lose")));
    finish.cancel();
    in_time(worker).await.unwrap().unwrap();
    let later = proxy.received().split_off(requests);
    assert!(
        later.iter().all(|request| !String::from_utf8_lossy(&request.body).contains(receipt)),
        "{later:?}"
    );
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn stored_reasons_have_their_causes() {
    let dev = Dev::start();
    let client = dev.client();
    in_time(queue_with(&client, &["fail", "reject"])).await;
    let stop = CancellationToken::new();
    let options = WorkOptions::default().until(stop.clone().cancelled_owned());
    let handler = move |message: ReceivedMessage| {
        let error = anyhow!("gateway is down").context("x".repeat(2_000));
        std::future::ready(Err::<(), _>(if message.json::<&str>().unwrap() == "fail" {
            error
        } else {
            stop.cancel();
            Reject::new("no charge").with_cause(error).into()
        }))
    };
    in_time(client.queue("q").work(handler, options)).await.unwrap();
    let dead = client.admin().list_messages("q", MessageState::Dead, None).await.unwrap().messages;
    let mut errors: Vec<_> =
        dead.into_iter().map(|message| message.error.unwrap().replace('x', "")).collect();
    errors.sort();
    assert_eq!(errors, [": gateway is down", "no charge: : gateway is down"]);
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn the_server_accepts_typed_acls_and_returns_them_unchanged() {
    use Operation::{
        Admin, All, Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe,
        DescribeConfigs, DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
    };

    let dev = Dev::start();
    let created =
        dev.client().admin().create_token(&NewToken::new(["admin".parse().unwrap()])).await.unwrap();
    let admin = Client::builder().endpoints([&dev.url]).token(created.token).build().unwrap().admin();
    let (ada, staff) = (Principal::User("ada"), Principal::Group("k8s"));
    let mut parts = vec![
        (ada, Read, Resource::Topic("orders")),
        (staff, Admin, Resource::Cluster),
        (Principal::Everyone, Describe, Resource::Group("billing")),
        (ada, TwoPhaseCommit, Resource::TransactionalId("shop")),
    ];
    let others = [All, Write, Create, Delete, Alter, ClusterAction, DescribeConfigs, AlterConfigs];
    let others = others.into_iter().chain([IdempotentWrite, CreateTokens, DescribeTokens]);
    parts.extend(others.map(|operation| (staff, operation, Resource::Cluster)));
    let deny = Acl::denying(ada, Read, Resource::Topic("ord")).prefixed();
    let mut acls: Vec<_> = parts.iter().map(|&(who, what, on)| Acl::allowing(who, what, on)).collect();
    acls.push(deny.clone());
    in_time(admin.add_acls(&acls)).await.unwrap();

    let stored = admin.acls(None).await.unwrap();
    assert_eq!(stored.len(), acls.len());
    for acl in stored.iter().filter(|acl| **acl != deny) {
        assert!(!acl.is_deny() && !acl.is_prefixed());
        assert!(parts.contains(&(
            acl.principal().unwrap(),
            acl.operation().unwrap(),
            acl.resource().unwrap()
        )));
    }
    let asked = [Resource::Topic("orders"), Resource::Topic("other")].map(|on| admin.explain(ada, Read, on));
    let explained = in_time(try_join_all(asked)).await.unwrap();
    assert!(deny.is_deny() && deny.is_prefixed());
    assert_eq!((&explained[0].acl, &explained[1].acl), (&Some(deny), &None));
}

#[tokio::test]
#[ignore = "needs the program carnax"]
async fn a_job_goes_to_a_topic_that_its_queue_reads() {
    const NAME: &str = "two töpics %";
    let dev = Dev::start();
    let (client, admin) = (dev.client(), dev.client().admin());
    let first = admin.create_topic("first", 1, &[]).await.unwrap().topic_id;
    let second = admin.create_topic("a-second", 1, &[]).await.unwrap().topic_id;
    let define =
        async |topics: &[&str]| admin.put_queue(NAME, &PutQueue::new(topics.to_vec())).await.unwrap();
    let enqueue =
        async |client: &Client| client.queue(NAME).enqueue(&1).send().await.map(|job| job.id.on.topic);

    define(&["first"]).await;
    assert_eq!(enqueue(&client).await.unwrap(), first);
    define(&["first", "a-second"]).await;
    assert_eq!(enqueue(&dev.client()).await.unwrap(), first);
    define(&["a-second"]).await;
    assert_eq!(enqueue(&client).await.unwrap(), second);
    assert!(
        client.queue(NAME).enqueue(&1).topic("first").send().await.unwrap_err().is(ErrorCode::TopicNotFound)
    );
    admin.delete_queue(NAME).await.unwrap();
    assert!(enqueue(&client).await.unwrap_err().is(ErrorCode::QueueNotFound));
}
