//! The calls of topics, queues and consumers. Later ones use the objects of earlier ones.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use bytes::Bytes;
use carnax::admin::PutQueue;
use carnax::append::AppendHead;
use carnax::group::GroupPartition;
use carnax::queue::{AlterQueue, MessageId, QueuePosition};
use carnax::raw::{Batches, FetchRequest, NewRecord, PartitionFrame};
use carnax::record::Compression;
use carnax::{
    Client, ConsumedRecord, GroupConsumer, Offset, OffsetReset, PartitionIndex, Queue, ReceivedMessage,
    Record, Start, Timestamp, WorkOptions,
};
use futures::{Stream, StreamExt, TryStreamExt};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::calls::{Call, Names, calls};

pub(crate) const FIRST: PartitionIndex = PartitionIndex(0);
const HOUR: Duration = Duration::from_secs(3_600);

pub(crate) fn of_topics<'a>(client: &'a Client, names: &'a Names) -> Vec<Call<'a>> {
    let Names { topic: name, jobs, odd, .. } = names;
    let (topic, key) =
        (move || client.topic(name.as_str()), move || client.topic(name.as_str()).key(odd.as_str()));
    calls! { compared:
        "Topic.declare" => topic().declare(1, &[]).await.and(client.topic(jobs).declare(1, &[]).await),
        "Topic.append" => topic().append([Record::new("1").with_key(odd.clone())]).await.map(drop),
        "Topic.append_once" => topic().append_once(odd, Record::new("2")).await.map(drop),
        "Key.append_if_unchanged" => key().append_if_unchanged([Record::new("3")], Some(Offset(0))).await,
        "Key.latest" => key().latest().await.map(|record| record.map(|record| record.offset)),
        "Key.records" => offsets(key().records(), 9).await,
        "Key.records_after" => offsets(key().records_after(Offset(0)), 9).await,
        "Key.follow" => offsets(key().follow(), 2).await,
        "Key.follow_after" => offsets(key().follow_after(Offset(0)), 1).await,
        "AtomicAppend.send" => client.append().to(name, Record::new("4")).send().await.map(drop),
        "AtomicAppend.send_with_ids" => client.append().to(name, Record::new("5")).send_with_ids().await.map(drop),
        "ProducerBuilder.build, Producer.send, Delivery.id, Producer.try_flush, Producer.try_close" => produce(client, name).await,
        "Raw.append" => client.raw().append(name, FIRST, batch()?).await.map(drop),
        "Raw.append_all" => client.raw().append_all(name, vec![PartitionFrame { partition: FIRST, batches: batch()? }]).await.map(drop),
        "Raw.append_atomically" => client.raw().append_atomically(head(name)?, &[batch()?]).await.map(drop),
        "Raw.fetch" => client.raw().fetch(name, &FetchRequest::new(FIRST, Offset(0))).await.map(|fetched| fetched.high_watermark),
    }
}

pub(crate) fn of_queues<'a>(client: &'a Client, queue: &'a Queue, names: &'a Names) -> Vec<Call<'a>> {
    let id = move || job(client, names);
    let definition =
        move || PutQueue::new([names.jobs.as_str()]).set("deliveries.max", "100").set("lease.ms", "2000");
    calls! { compared:
        "Queue.declare" => queue.declare(&definition()).await,
        "Queue.alter" => queue.alter(&AlterQueue::default().set("deliveries.max", "99")).await.map(|details| details.queue.config),
        "Queue.job" => queue.job(id().await?).await.map(|job| job.state),
        "Queue.reschedule" => queue.reschedule(id().await?, SystemTime::now() + HOUR).await,
        "Queue.run_now" => queue.run_now(id().await?).await,
        "Receive.send, Settle.send" => reject(queue).await,
        "Queue.redrive" => queue.redrive([id().await?]).await.map(drop),
        "Queue.discard" => queue.discard(id().await?).await,
        "Queue.cancel" => queue.cancel(id().await?).await,
        "Queue.cancel_many" => queue.cancel_many([id().await?]).await,
        "Queue.declare_with_topic" => client.queue(&names.jobs).declare_with_topic(&[]).await,
        "Queue.declare_with_partitions" => client.queue(&names.jobs).declare_with_partitions(1, &[]).await,
        "Enqueue.send" => queue.enqueue(&1).delay(HOUR).once("found").send().await.map(drop),
        "EnqueueMany.send" => queue.enqueue_many(["2", "3"].map(|value| Record::new(value).deliver_after(HOUR))).send().await.map(|jobs| jobs.len()),
        "Queue.find" => queue.find("found").await.map(|job| job.map(|job| job.state)),
        "Queue.purge" => queue.purge().await,
        "Queue.reset" => queue.reset(QueuePosition::Latest).await,
        "Queue.run, Queue.work" => work(client, names).await,
        "LambdaHandler.invoke" => invoke(client, names).await,
    }
}

pub(crate) fn of_consumers<'a>(client: &'a Client, names: &'a Names) -> Vec<Call<'a>> {
    calls! { compared:
        "ConsumerBuilder.build, Consumer.seek, Consumer.poll" => consume(client, &names.topic).await,
        "GroupBuilder.build, GroupConsumer.poll, GroupConsumer.commit, GroupConsumer.commit_offsets, GroupConsumer.committed, \
         GroupConsumer.offsets_for_times, GroupConsumer.seek, GroupConsumer.close" => commit(client, names).await,
        "GroupConsumer.process" => process(client, names).await,
    }
}

async fn offsets<E>(
    records: impl Stream<Item = Result<ConsumedRecord, E>>,
    count: usize,
) -> Result<Vec<Offset>, E> {
    records.take(count).map_ok(|record| record.offset).try_collect().await
}

async fn produce(client: &Client, topic: &str) -> Result<()> {
    let producer = client.producer(topic).build().await?;
    producer.send(Record::new("6")).await?.id().await?;
    producer.send(Record::new("7")).await?;
    producer.try_flush().await?;
    producer.send(Record::new("8")).await?;
    Ok(producer.try_close().await?)
}

fn batch() -> Result<Bytes> {
    let mut batches = Batches::new(1_000, 1_000, Compression::None);
    let timestamp = Timestamp::EPOCH.saturating_add(SystemTime::UNIX_EPOCH.elapsed()?);
    batches.push(&NewRecord { timestamp, key: None, value: Some(b"raw"), headers: &[] })?;
    Ok(batches.finish())
}

fn head(topic: &str) -> Result<AppendHead> {
    Ok(serde_json::from_value(json!({ "parts": [{ "topic": topic, "partition": 0, "bytes": 0 }] }))?)
}

/// The same job each time.
async fn job(client: &Client, names: &Names) -> Result<MessageId> {
    let appended =
        client.topic(&names.jobs).append_once(&names.odd, Record::new("later").deliver_after(HOUR)).await?;
    appended.ids.first().copied().context("no id")
}

async fn reject(queue: &Queue) -> Result<()> {
    // After a lost response, the job returns when its lease ends.
    loop {
        if let Some(message) = queue.receive().wait(Duration::from_secs(3)).send().await?.messages.pop() {
            return Ok(queue.settle().reject(message.receipt).send().await.map(drop)?);
        }
    }
}

async fn work(client: &Client, names: &Names) -> Result<()> {
    client.topic(&names.jobs).append([Record::new("work")]).await?;
    let stop = CancellationToken::new();
    let options = WorkOptions::default().until(stop.clone().cancelled_owned());
    let handler = move |_| {
        stop.cancel();
        async { anyhow::Ok(()) }
    };
    Ok(client.queue(&names.odd).run(handler, options).await?)
}

async fn invoke(client: &Client, names: &Names) -> Result<()> {
    client.topic(&names.jobs).append([Record::new("invoke")]).await?;
    let is_handled = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_handled);
    let handle = move |message: ReceivedMessage| {
        flag.fetch_or(message.value.is_some_and(|value| value == "invoke"), Ordering::Relaxed);
        async { anyhow::Ok(()) }
    };
    let handler = client.queue(&names.odd).handler(handle, WorkOptions::default());
    while !is_handled.load(Ordering::Relaxed) {
        handler.invoke(json!({}), SystemTime::now() + HOUR).await?;
    }
    Ok(())
}

async fn consume(client: &Client, topic: &str) -> Result<Option<Offset>> {
    let mut consumer = client.consumer(topic).build().await?;
    consumer.seek(FIRST, Start::Last(2)).await?;
    Ok(consumer.poll(1, HOUR).await?.pop().map(|record| record.offset))
}

async fn member(client: &Client, names: &Names) -> Result<GroupConsumer> {
    let builder = client.group(format!("{} group", names.odd)).topics([&names.topic]);
    Ok(builder.offset_reset(OffsetReset::Earliest).build().await?)
}

async fn commit(client: &Client, names: &Names) -> Result<Vec<(Offset, String)>> {
    let (mut member, partition) = (member(client, names).await?, GroupPartition::new(&names.topic, FIRST)?);
    member.poll(1, HOUR).await?;
    member.commit().await?;
    member.offsets_for_times([(partition.clone(), Timestamp::EPOCH)]).await?;
    member.seek(&partition, Start::Latest).await?;
    member.commit_offsets([(partition.clone(), Offset(2), "ü".to_owned())]).await?;
    let committed = member.committed(&[partition]).await?;
    member.close().await?;
    Ok(committed.into_values().collect())
}

/// Copies the third record to the end of its topic.
async fn process(client: &Client, names: &Names) -> Result<()> {
    let (mut member, stop) = (member(client, names).await?, CancellationToken::new());
    let copy = async |records: Vec<ConsumedRecord>| {
        let is_third = records.iter().any(|record| record.offset == Offset(2));
        if !is_third {
            stop.cancel();
        }
        Ok::<_, Infallible>(is_third.then(|| (names.topic.clone(), Record::new("copy"))))
    };
    member.process(1, stop.cancelled(), copy).await?;
    Ok(member.close().await?)
}
