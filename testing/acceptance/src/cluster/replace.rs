//! Replacing single servers with other builds.

use anyhow::{Context, Result};
use carnax_core::http::ClusterStatus;

use super::{Plan, ProcessCluster};
use crate::binaries::Binaries;
use crate::process::Process;
use crate::wait;

/// A server of a cluster, by its index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Server {
    Node(usize),
    Frontend(usize),
}

/// Returns the highest feature level of a build. A node reports it before it belongs to a cluster.
///
/// # Errors
/// The node does not start.
pub async fn feature_level_max(binaries: &Binaries) -> Result<u32> {
    let mut cluster = ProcessCluster::new(&Plan::new(binaries)).await?;
    cluster.nodes[0].process.start()?;
    let level = wait::until("a node reports its feature level", async || {
        cluster.nodes[0].process.check()?;
        let Some((200, body)) = wait::get(&cluster.nodes[0].http, "/v1/cluster").await else {
            return Ok(None);
        };
        let status: ClusterStatus = serde_json::from_str(&body).context("invalid cluster status")?;
        Ok(status.feature_level_max)
    })
    .await?;
    cluster.end()?;
    Ok(level)
}

impl ProcessCluster {
    pub fn server(&mut self, server: Server) -> &mut Process {
        match server {
            Server::Node(index) => &mut self.nodes[index].process,
            Server::Frontend(index) => &mut self.frontends[index].process,
        }
    }

    /// Terminates a server if it is running, and starts the same server with other binaries and variables.
    ///
    /// # Errors
    /// The server does not terminate or cannot be started.
    pub async fn replace(
        &mut self,
        server: Server,
        binaries: &Binaries,
        variables: &[(&'static str, String)],
    ) -> Result<()> {
        self.plan.variables = variables.to_vec();
        let environment = self.environment();
        let program = match server {
            Server::Node(_) => &binaries.node,
            Server::Frontend(_) => &binaries.frontend,
        };
        let process = self.server(server);
        if process.should_run() {
            process.terminate().await?;
        }
        process.replace(program, environment);
        process.start()
    }
}
