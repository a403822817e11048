//! The processes of a cluster: three metadata nodes and several frontends.
//!
//! The object store is an S3 server in this process, which survives all kills, or runs elsewhere.

pub mod replace;
mod restore;
mod verify;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use carnax::Client;
use carnax_core::http::{ClusterStatus, NodeRole};
use carnax_object_store::{ObjectStoreUrl, S3Settings, S3Store};
use carnax_s3_test_server::{ACCESS_KEY, BUCKET, S3TestServer, SECRET_KEY};
use carnax_test_support::free_address;
use tempfile::TempDir;

use crate::api::Api;
use crate::binaries::Binaries;
use crate::certificates::{self, Certificates};
use crate::process::Process;
use crate::wait;

/// The number of metadata nodes.
pub const NODES: usize = 3;

const START_ATTEMPTS_MAX: usize = 3;

/// A bucket of an S3 server.
#[derive(Debug, Clone)]
pub struct S3Bucket {
    /// URL of the server, for path-style requests.
    pub endpoint: String,
    /// `s3://bucket/prefix`
    pub url: String,
    pub access_key: String,
    pub secret_key: String,
}

impl S3Bucket {
    fn of(store: &S3TestServer) -> Self {
        Self {
            endpoint: store.endpoint(),
            url: format!("s3://{BUCKET}/acceptance"),
            access_key: ACCESS_KEY.to_owned(),
            secret_key: SECRET_KEY.to_owned(),
        }
    }
}

/// The configuration of a cluster.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The object store; `None` starts an S3 server in this process.
    pub bucket: Option<S3Bucket>,
    pub binaries: Binaries,
    /// `--linger-ms` of the frontends; `None` keeps their default.
    pub linger: Option<Duration>,
    /// The number of frontends.
    pub frontends: usize,
    /// Whether the other frontends only serve requests.
    pub only_first_maintains: bool,
    /// URL of the SQS server for wake-ups, if it is not the server of the bucket.
    pub sqs_endpoint: Option<String>,
    /// URL of the queue for maintenance workers elsewhere. Without it, the frontends do the maintenance.
    pub maintenance_queue: Option<String>,
    /// `None` disables TLS.
    pub certificates: Option<Certificates>,
    /// Additional environment variables of every server.
    pub variables: Vec<(&'static str, String)>,
}

impl Plan {
    /// Two frontends with a short linger, and an object store in this process.
    pub fn new(binaries: &Binaries) -> Self {
        Self {
            bucket: None,
            binaries: binaries.clone(),
            linger: Some(Duration::from_millis(5)),
            frontends: 2,
            only_first_maintains: false,
            sqs_endpoint: None,
            maintenance_queue: None,
            certificates: None,
            variables: Vec::new(),
        }
    }
}

#[derive(Debug)]
pub struct MetadataNode {
    pub process: Process,
    /// Address for other nodes and frontends.
    pub address: String,
    /// Address of the HTTP endpoints for operators.
    pub http: String,
    /// The folder with the Raft log.
    pub disk: PathBuf,
}

#[derive(Debug)]
pub struct Frontend {
    pub process: Process,
    pub address: String,
}

/// A running cluster. All processes are killed on drop. Their logs are kept unless [`end`](Self::end) has succeeded.
#[derive(Debug)]
pub struct ProcessCluster {
    pub nodes: Vec<MetadataNode>,
    pub frontends: Vec<Frontend>,
    /// Client processes.
    pub others: Vec<Process>,
    /// The access token of [`client`](Self::client).
    pub token: Option<String>,
    store: Option<S3TestServer>,
    bucket: S3Bucket,
    plan: Plan,
    /// `None` after the folder was kept.
    folder: Option<TempDir>,
    discard_logs: bool,
}

impl ProcessCluster {
    /// Starts all processes and waits until they are ready and all nodes are voters.
    ///
    /// # Errors
    /// A process exits or is not ready in time.
    pub async fn start(plan: &Plan) -> Result<Self> {
        for _ in 1..START_ATTEMPTS_MAX {
            let mut cluster = Self::new(plan).await?;
            match cluster.start_all().await {
                // Another program has taken a port between its selection and its use.
                Err(_) if cluster.has_port_conflict() => cluster.discard_logs = true,
                Err(error) => return Err(error),
                Ok(()) => return Ok(cluster),
            }
        }
        let mut cluster = Self::new(plan).await?;
        cluster.start_all().await?;
        Ok(cluster)
    }

    async fn new(plan: &Plan) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("carnax-acceptance-").tempdir()?;
        let (store, bucket) = match &plan.bucket {
            Some(bucket) => (None, bucket.clone()),
            None => {
                let store = S3TestServer::start().await;
                let bucket = S3Bucket::of(&store);
                (Some(store), bucket)
            }
        };
        let mut cluster = Self {
            nodes: Vec::new(),
            frontends: Vec::new(),
            others: Vec::new(),
            token: None,
            store,
            bucket,
            plan: plan.clone(),
            folder: Some(folder),
            discard_logs: false,
        };
        let addresses: Vec<String> = (0..2 * NODES + plan.frontends).map(|_| free_address()).collect();
        let (rpc, other_addresses) = addresses.split_at(NODES);
        let (http, frontends) = other_addresses.split_at(NODES);
        for (number, (address, http)) in rpc.iter().zip(http).enumerate() {
            let node = cluster.create_node(number, address, http, rpc)?;
            cluster.nodes.push(node);
        }
        for address in frontends {
            cluster.add_frontend_at(address.clone(), rpc)?;
        }
        Ok(cluster)
    }

    fn has_port_conflict(&self) -> bool {
        let nodes = self.nodes.iter().map(|node| &node.process);
        let frontends = self.frontends.iter().map(|frontend| &frontend.process);
        nodes.chain(frontends).any(|process| process.log().contains("in use"))
    }

    fn create_node(
        &self,
        number: usize,
        address: &str,
        http: &str,
        bootstrap: &[String],
    ) -> Result<MetadataNode> {
        let name = format!("node-{number}");
        let disk = self.folder()?.join(format!("{name}-disk"));
        let mut flags = vec![
            ("--node-listen", address.to_owned()),
            ("--http-listen", http.to_owned()),
            ("--dir", disk.display().to_string()),
            ("--bootstrap", bootstrap.join(",")),
        ];
        flags.extend(self.plan.certificates.iter().flat_map(Certificates::node_flags));
        let process = self.create_server(&name, &self.plan.binaries.node, &flags)?;
        Ok(MetadataNode { process, address: address.to_owned(), http: http.to_owned(), disk })
    }

    /// Adds a frontend for these metadata nodes without starting it. Returns its index.
    ///
    /// # Errors
    /// No port is free.
    pub fn add_frontend(&mut self, metadata: &[String]) -> Result<usize> {
        self.add_frontend_at(free_address(), metadata)
    }

    fn add_frontend_at(&mut self, address: String, metadata: &[String]) -> Result<usize> {
        let number = self.frontends.len();
        let mut flags = vec![("--listen", address.clone()), ("--metadata", metadata.join(","))];
        if let Some(linger) = self.plan.linger {
            flags.push(("--linger-ms", linger.as_millis().to_string()));
        }
        if self.plan.only_first_maintains && number > 0 {
            flags.push(("--roles", "serve".to_owned()));
        }
        flags.extend(self.plan.certificates.iter().flat_map(Certificates::frontend_flags));
        let name = format!("frontend-{number}");
        let process = self.create_server(&name, &self.plan.binaries.frontend, &flags)?;
        self.frontends.push(Frontend { process, address });
        Ok(number)
    }

    fn create_server(&self, name: &str, program: &Path, flags: &[(&str, String)]) -> Result<Process> {
        let mut arguments = flatten(flags);
        let object_store = self.object_store().to_owned();
        arguments.extend(["--object-store".to_owned(), object_store, "--s3-path-style".to_owned()]);
        Ok(Process::new(name, program, arguments, self.environment(), self.folder()?))
    }

    /// Starts a client process.
    ///
    /// # Errors
    /// The process cannot be started.
    pub fn start_other(&mut self, name: &str, program: &Path, flags: &[(&str, String)]) -> Result<()> {
        let mut process = Process::new(name, program, flatten(flags), Vec::new(), self.folder()?);
        process.start()?;
        self.others.push(process);
        Ok(())
    }

    /// The object store in this process.
    ///
    /// # Errors
    /// The object store runs elsewhere.
    pub fn store(&self) -> Result<&S3TestServer> {
        self.store.as_ref().context("the object store does not run in this process")
    }

    /// The URL of the object store.
    pub fn object_store(&self) -> &str {
        &self.bucket.url
    }

    /// Opens the object store with the settings of the servers.
    ///
    /// # Errors
    /// Its URL is not a bucket.
    pub async fn open_object_store(&self) -> Result<S3Store> {
        let S3Bucket { endpoint, url, access_key, secret_key } = &self.bucket;
        let ObjectStoreUrl::S3 { bucket, prefix } = url.parse()? else { bail!("not a bucket: {url}") };
        Ok(S3Store::open(&bucket, &prefix, S3Settings::fixed(endpoint, access_key, secret_key)).await)
    }

    /// The environment variables of every server.
    pub fn environment(&self) -> Vec<(String, String)> {
        let mut environment = vec![
            // SQS uses this endpoint too, unless it has its own.
            ("AWS_ENDPOINT_URL", self.bucket.endpoint.as_str()),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ACCESS_KEY_ID", &self.bucket.access_key),
            ("AWS_SECRET_ACCESS_KEY", &self.bucket.secret_key),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("RUST_BACKTRACE", "1"),
            ("CARNAX_LOG", "info"),
            // A short interval limits the records that a restore loses, and the time until a cluster is idle.
            ("CARNAX_BACKUP_INTERVAL_MS", "500"),
            ("NO_COLOR", "1"),
            // The values of the deployment templates (`docs/reference/limits.md`).
            ("MALLOC_MMAP_THRESHOLD_", "1048576"),
            ("MALLOC_TRIM_THRESHOLD_", "4194304"),
        ];
        if let Some(endpoint) = &self.plan.sqs_endpoint {
            environment.push(("AWS_ENDPOINT_URL_SQS", endpoint));
        }
        if let Some(queue) = &self.plan.maintenance_queue {
            environment.push(("CARNAX_MAINTENANCE_QUEUE", queue));
            environment.push(("CARNAX_ROLES", "serve"));
        }
        environment.extend(self.plan.variables.iter().map(|(name, value)| (*name, value.as_str())));
        environment.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// The path for the log of a process that is started by the caller.
    ///
    /// # Errors
    /// Never while the cluster exists.
    pub fn log_of(&self, name: &str) -> Result<PathBuf> {
        Ok(self.folder()?.join(format!("{name}.log")))
    }

    fn folder(&self) -> Result<&Path> {
        Ok(self.folder.as_ref().context("the folder of the cluster was released")?.path())
    }

    /// Starts every stopped process and waits until all are ready.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_all(&mut self) -> Result<()> {
        for process in self.processes().filter(|process| !process.should_run()) {
            process.start()?;
        }
        self.wait_for_voters().await?;
        self.wait_ready().await
    }

    /// All nodes, frontends and client processes.
    pub fn processes(&mut self) -> impl Iterator<Item = &mut Process> {
        let nodes = self.nodes.iter_mut().map(|node| &mut node.process);
        nodes.chain(self.frontends.iter_mut().map(|frontend| &mut frontend.process)).chain(&mut self.others)
    }

    /// Waits until every started server is ready.
    ///
    /// # Errors
    /// A process exits or is not ready in time.
    pub async fn wait_ready(&mut self) -> Result<()> {
        let mut servers = Vec::new();
        for node in self.nodes.iter().filter(|node| node.process.should_run()) {
            servers.push((node.process.name().to_owned(), node.http.clone(), None));
        }
        for frontend in self.frontends.iter().filter(|frontend| frontend.process.should_run()) {
            let certificates = self.plan.certificates.clone();
            servers.push((frontend.process.name().to_owned(), frontend.address.clone(), certificates));
        }
        for (name, address, certificates) in servers {
            wait::until(&format!("{name} is ready"), async || {
                self.processes().try_for_each(Process::check)?;
                Ok(is_ready(&address, certificates.as_ref()).await?.then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until the leader reports all nodes as voters and no other members.
    ///
    /// # Errors
    /// As [`wait_ready`](Self::wait_ready).
    pub async fn wait_for_voters(&mut self) -> Result<ClusterStatus> {
        self.wait_for_status("all nodes are voters", |status| {
            let voters = status.nodes.iter().filter(|node| node.role == NodeRole::Voter).count();
            is_from_leader(status) && voters == NODES && status.nodes.len() == NODES
        })
        .await
    }

    /// Waits until a node reports that it is the leader, and returns its index.
    ///
    /// # Errors
    /// As [`wait_ready`](Self::wait_ready).
    pub async fn leader(&mut self) -> Result<usize> {
        let status = self.wait_for_status("a node is the leader", is_from_leader).await?;
        let leader = status.nodes.iter().find(|node| Some(node.node) == status.leader);
        let address = &leader.context("the leader is not a member")?.address;
        let index = self.nodes.iter().position(|node| node.address == *address);
        index.with_context(|| format!("unknown leader {address}"))
    }

    async fn wait_for_status(
        &mut self,
        condition: &str,
        holds: impl Fn(&ClusterStatus) -> bool,
    ) -> Result<ClusterStatus> {
        wait::until(condition, async || {
            self.processes().try_for_each(Process::check)?;
            for node in self.nodes.iter().filter(|node| node.process.should_run()) {
                let Some((200, body)) = wait::get(&node.http, "/v1/cluster").await else { continue };
                let status: ClusterStatus = serde_json::from_str(&body).context("invalid cluster status")?;
                if holds(&status) {
                    return Ok(Some(status));
                }
            }
            Ok(None)
        })
        .await
    }

    /// Deletes the disk of a stopped node.
    ///
    /// # Errors
    /// The node is running, or the folder cannot be deleted.
    pub fn wipe_disk(&mut self, node: usize) -> Result<()> {
        let node = &self.nodes[node];
        ensure!(!node.process.should_run(), "{} is running", node.process.name());
        std::fs::remove_dir_all(&node.disk).context("failed to wipe a disk")?;
        tracing::info!(process = node.process.name(), "disk wiped");
        Ok(())
    }

    /// A client of the frontends with these indices, in order of preference.
    ///
    /// # Errors
    /// The configuration of the client is invalid.
    pub fn client(&self, frontends: &[usize]) -> Result<Client> {
        let addresses: Vec<String> =
            frontends.iter().map(|index| self.frontends[*index].address.clone()).collect();
        let mut builder = match &self.plan.certificates {
            Some(certificates) => Certificates::client(&addresses, certificates.authorities()?),
            None => Client::builder().endpoints(addresses.iter().map(|address| format!("http://{address}"))),
        };
        if let Some(token) = &self.token {
            builder = builder.token(token);
        }
        Ok(builder.endpoint_rest(Duration::from_secs(2)).build()?)
    }

    /// A plain HTTP client of all frontends.
    pub fn api(&self) -> Api {
        Api::new(self.frontends.iter().map(|frontend| frontend.address.clone()))
    }

    /// Checks that every started process is running and none has panicked. Then stops them and deletes the logs.
    ///
    /// # Errors
    /// A process has exited or panicked.
    pub fn end(mut self) -> Result<()> {
        for process in self.processes() {
            process.check()?;
            if let Some((_, panic)) = process.log().split_once("panicked at") {
                let lines: Vec<&str> = panic.lines().take(5).collect();
                bail!("{} panicked at {}", process.name(), lines.join("\n"));
            }
        }
        self.discard_logs = true;
        Ok(())
    }
}

impl Drop for ProcessCluster {
    fn drop(&mut self) {
        if let Some(folder) = self.folder.take().filter(|_| !self.discard_logs) {
            let path = folder.keep();
            // A closed stderr is no reason to panic in a destructor.
            let _ = writeln!(std::io::stderr(), "logs and disks are kept in {}", path.display());
        }
    }
}

fn flatten(flags: &[(&str, String)]) -> Vec<String> {
    flags.iter().flat_map(|(flag, value)| [(*flag).to_owned(), value.clone()]).collect()
}

fn is_from_leader(status: &ClusterStatus) -> bool {
    status.leader.is_some() && status.leader == status.answered_by
}

async fn is_ready(address: &str, certificates: Option<&Certificates>) -> Result<bool> {
    match certificates {
        Some(files) => Ok(certificates::get(address, "/readyz", &files.authorities()?).await.is_ok()),
        None => Ok(wait::get(address, "/readyz").await.is_some_and(|(status, _)| status == 200)),
    }
}
