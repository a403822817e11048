//! The writers and readers of both sites.

use std::sync::Arc;
use std::time::Duration;

use carnax::PartitionIndex;
use carnax::admin::{AlterSettingsRequest, ConfigValue};
use carnax_core::http::ClusterStatus;
use carnax_platform::rpc::{Channel, ChannelSettings};
use carnax_rpc::DescribeCluster;
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::history::{Acknowledged, QUORUM_TOPIC, Reading, TOPICS};
use super::site::{Site, Writes};
use super::{Operators, WAIT_MAX};
use crate::clients::{self, create_topic, retry};
use crate::hosts::HostResult;
use crate::http::Call;
use crate::world::{SimulatedNetwork, now};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const WRITE_PAUSE_MAX: Duration = Duration::from_millis(600);
/// Larger than two packets.
const PADDING_BYTES: usize = 3_000;
/// Short intervals, so that objects are merged and deleted while the standby copies them.
const CLUSTER_SETTINGS: [(&str, &str); 3] =
    [("backup.heartbeat.ms", "500"), ("merge.slices", "8"), ("delete.grace.ms", "4000")];

impl Operators {
    /// Starts the first cluster, and creates its topics.
    pub(super) async fn set_up(&self) -> HostResult {
        let site = self.primary();
        site.start_nodes();
        site.start_frontend();

        let client = clients::client_with_timeout(site.frontend, self.next_seed(), REQUEST_TIMEOUT)?;
        for topic in TOPICS {
            let durability = if topic == QUORUM_TOPIC { "quorum" } else { "bucket" };
            create_topic(&client, topic, 1, &[("append.durability", durability)]).await;
        }

        let settings =
            CLUSTER_SETTINGS.map(|(name, value)| (name.to_owned(), Some(ConfigValue(value.to_owned()))));
        let settings = AlterSettingsRequest { settings: settings.into() };
        retry(async || client.admin().alter_settings(&settings).await).await;
        site.cluster.set(status(site).await?.cluster);
        Ok(())
    }

    /// Appends single records while the frontend of a site runs. Returns only after an error.
    pub(super) async fn write(&self, site: &Site, topic: &'static str) -> HostResult {
        let client = clients::client_with_timeout(site.frontend, self.next_seed(), REQUEST_TIMEOUT)?;
        loop {
            sleep(self.between(Duration::ZERO, WRITE_PAUSE_MAX)).await;
            if !site.frontend_runs.get() || site.writes.get() == Writes::Paused {
                continue;
            }

            let value = self.next_seed();
            let padding = if site.writes.get() == Writes::Large { PADDING_BYTES } else { 0 };
            let batch = clients::encode_padded(&[value], padding)?;
            let started = now();
            match client.raw().append(topic, PartitionIndex(0), batch).await {
                Ok(response) => {
                    let offset = response.results.first().ok_or("an append has no result")?.base_offset.0;
                    let cluster =
                        site.cluster.get().ok_or("a site without a cluster has accepted an append")?;
                    let append = Acknowledged {
                        site: site.name,
                        cluster,
                        topic,
                        offset,
                        value,
                        started,
                        ended: now(),
                    };
                    self.recorder.lock().appends.push(append);
                    self.recorder.count("appends acknowledged");
                }
                Err(error) => tracing::debug!(site = site.name, topic, %error, now = ?now(), "append failed"),
            }
        }
    }

    /// Reads all records of the primary.
    pub(super) async fn read_all(&self) -> HostResult {
        let site = self.primary();
        let cluster = site.cluster.get().ok_or("the primary has no cluster")?;
        let client = clients::client_with_timeout(site.frontend, self.next_seed(), WAIT_MAX)?;

        for topic in TOPICS {
            let started = now();
            let fetches = timeout(WAIT_MAX, Box::pin(clients::read_to_end(&client, topic, 0, false))).await;
            let fetches = fetches.map_err(|_| format!("the records of {topic} cannot be read"))??;
            let records = fetches.into_iter().flat_map(|fetch| fetch.records).collect();
            self.recorder.lock().readings.push(Reading { cluster, topic, started, records });
        }
        Ok(())
    }
}

/// The response of each node to `/readyz`, which is empty if there is none.
pub(super) async fn readiness(site: &Site) -> Vec<String> {
    let call = Call::get("/readyz".to_owned());
    let responses = join_all(site.nodes.map(|node| call.send_to_node(node, REQUEST_TIMEOUT))).await;
    responses.into_iter().map(Option::unwrap_or_default).collect()
}

/// The index of the node that leads a site.
pub(super) async fn leader(site: &Site) -> Result<usize, Box<dyn std::error::Error>> {
    let status = status(site).await?;
    let leader = status.nodes.iter().find(|node| Some(node.node) == status.leader);
    let index =
        (0..site.nodes.len()).find(|index| leader.is_some_and(|it| it.address == site.address(*index)));
    Ok(index.ok_or("the leader is not a node of its site")?)
}

/// The status of a node that knows its leader.
async fn status(site: &Site) -> Result<ClusterStatus, Box<dyn std::error::Error>> {
    let deadline = now() + WAIT_MAX;
    for index in (0..site.nodes.len()).cycle().take_while(|_| now() < deadline) {
        let channel =
            Channel::new(Arc::new(SimulatedNetwork), &site.address(index), &ChannelSettings::default())?;
        match channel.call(DescribeCluster {}, REQUEST_TIMEOUT).await {
            Ok(status) if status.leader.is_some() => return Ok(status),
            Ok(_) | Err(_) => sleep(WRITE_PAUSE_MAX).await,
        }
    }
    Err(format!("{} has no leader", site.name).into())
}
