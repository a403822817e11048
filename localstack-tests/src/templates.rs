//! Applies the Terraform templates of `infra/environments` to a LocalStack instance.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use carnax_acceptance::binaries;
use serde::Deserialize;
use serde_json::json;
use tempfile::TempDir;

use crate::python::run;

const TERRAFORM_MISSING: &str =
    "Terraform not found: install version 1.9 or newer (https://developer.hashicorp.com/terraform/install)";
/// Records from the queue `ordered` use the field `carrier` of the message body as their key.
const INGEST: &str = r#"{ordered={topic="ordered",key="json:/carrier"},standard={topic="standard"}}"#;
/// The queue of Carnax that the worker function works on.
pub const WORKER_QUEUE: &str = "counting";
/// The topic with the counts of the worker function.
pub const WORKER_OUTPUT: &str = "worker-counts";

/// A copy of the templates with its own Terraform state. [`destroy`](Self::destroy) removes the resources.
#[derive(Debug)]
pub struct Templates {
    folder: TempDir,
    variables: BTreeMap<&'static str, String>,
}

/// The resources that the templates created.
#[derive(Debug, Clone)]
pub struct Outputs {
    /// The name of the bucket.
    pub bucket: String,
    /// The object store URL for frontends and metadata nodes.
    pub object_store: String,
    /// The URL of the Lambda function that serves HTTP; none before it exists.
    pub function_url: Option<String>,
    /// The same with access tokens.
    pub public_url: Option<String>,
    /// The queues whose messages become records, by name.
    pub queues: BTreeMap<String, Queue>,
    /// The queues for wake-ups, by name.
    pub wakeup_queues: BTreeMap<String, Queue>,
    /// The queue that starts maintenance; none before it exists.
    pub maintenance_queue: Option<Queue>,
}

/// A queue with its dead-letter queue.
#[derive(Debug, Clone, Deserialize)]
pub struct Queue {
    /// The URL of the queue.
    pub url: String,
    /// The URL of the dead-letter queue.
    pub dead_letter_url: String,
}

#[derive(Deserialize)]
struct Value {
    value: serde_json::Value,
}

impl Templates {
    /// Copies the templates and packages the Lambda functions of this build.
    ///
    /// # Errors
    /// If Terraform is missing or a function cannot be built.
    pub fn new(endpoint: &str, name: &str) -> Result<Self> {
        let folder = copy_templates()?;
        let zip = folder.path().join("function.zip");
        package(&binaries::lambda()?, &zip)?;
        let worker_zip = folder.path().join("worker.zip");
        package(&binaries::woken_consumer()?, &worker_zip)?;
        let settings = json!({ "CARNAX_OUTPUT": WORKER_OUTPUT });
        let worker = json!({ "zip": worker_zip, "queue": WORKER_QUEUE, "settings": settings });
        let variables = BTreeMap::from([
            ("endpoint", endpoint.to_owned()),
            ("name", name.to_owned()),
            ("lambda_zip", zip.display().to_string()),
            ("architecture", if cfg!(target_arch = "aarch64") { "arm64" } else { "x86_64" }.to_owned()),
            ("ingest", INGEST.to_owned()),
            ("worker", worker.to_string()),
            // A frequent schedule would hide that the messages of the metadata nodes do not start maintenance.
            ("maintenance_schedule", "rate(1 day)".to_owned()),
        ]);
        let templates = Self { folder, variables };
        checked(templates.terraform(&["init", "-input=false"])?)?;
        Ok(templates)
    }

    /// Creates the bucket and the queues, which a cluster needs at its start.
    ///
    /// # Errors
    /// If Terraform fails.
    pub fn apply_storage_and_queues(&mut self) -> Result<Outputs> {
        checked(self.with_variables(
            "apply",
            &["-auto-approve", "-target=module.storage", "-target=module.queues"],
        )?)?;
        self.outputs()
    }

    /// Creates all resources. The Lambda functions get the addresses of the metadata nodes and the URLs of the frontends.
    ///
    /// # Errors
    /// If Terraform fails.
    pub fn apply(&mut self, metadata: &[String], frontends: &[String]) -> Result<Outputs> {
        self.variables.insert("metadata_addresses", serde_json::to_string(metadata)?);
        self.variables.insert("frontend_endpoints", serde_json::to_string(frontends)?);
        checked(self.with_variables("apply", &["-auto-approve"])?)?;
        self.outputs()
    }

    /// Returns true if another `terraform apply` would change nothing.
    ///
    /// # Errors
    /// If Terraform fails.
    pub fn is_up_to_date(&self) -> Result<bool> {
        let output = self.with_variables("plan", &["-detailed-exitcode", "-lock=false"])?;
        // 0: no changes; 1: error; 2: changes.
        match output.status.code() {
            Some(2) => Ok(false),
            _ => checked(output).map(|_| true),
        }
    }

    /// Destroys all resources, including the records.
    ///
    /// # Errors
    /// If Terraform fails.
    pub fn destroy(&self) -> Result<()> {
        checked(self.with_variables("destroy", &["-auto-approve"])?).map(drop)
    }

    fn outputs(&self) -> Result<Outputs> {
        let output = checked(self.terraform(&["output", "-json"])?)?;
        let mut values: BTreeMap<String, Value> = serde_json::from_slice(&output.stdout)?;
        let mut text = |name: &str| {
            let value = values.remove(name).and_then(|value| value.value.as_str().map(str::to_owned));
            value.with_context(|| format!("missing Terraform output {name}"))
        };
        let bucket = text("bucket")?;
        let object_store = text("object_store")?;
        let function_url = text("function_url").ok();
        let public_url = text("public_url").ok();
        let mut queues = |name: &str| match values.remove(name) {
            Some(Value { value }) => {
                serde_json::from_value(value).with_context(|| format!("invalid Terraform output {name}"))
            }
            None => Ok(BTreeMap::new()),
        };
        let ingest_queues = queues("queues")?;
        let wakeup_queues = queues("wakeup_queues")?;
        let maintenance_queue =
            values.remove("maintenance_queue").map(|queue| serde_json::from_value(queue.value));
        Ok(Outputs {
            bucket,
            object_store,
            function_url,
            public_url,
            queues: ingest_queues,
            wakeup_queues,
            maintenance_queue: maintenance_queue.transpose()?,
        })
    }

    fn with_variables(&self, command: &str, arguments: &[&str]) -> Result<Output> {
        let variables: Vec<String> =
            self.variables.iter().map(|(name, value)| format!("-var={name}={value}")).collect();
        let mut all = vec![command, "-input=false"];
        all.extend(arguments);
        all.extend(variables.iter().map(String::as_str));
        self.terraform(&all)
    }

    fn terraform(&self, arguments: &[&str]) -> Result<Output> {
        terraform(self.folder.path(), "localstack").args(arguments).output().context(TERRAFORM_MISSING)
    }
}

/// A copy of the templates for AWS, `infra/environments/aws`, with its own Terraform state.
#[derive(Debug)]
pub struct AwsTemplates {
    folder: TempDir,
    endpoint: String,
    variables: Vec<String>,
}

impl AwsTemplates {
    /// The zones of the network, in the module `network`.
    const ZONES: &str = "available.names, 0, 3)";
    const OTHER_ZONES: &str = "available.names, 1, 4)";

    /// Copies the templates. The function package is empty, because LocalStack runs no machines for the functions to call.
    ///
    /// # Errors
    /// If Terraform is missing.
    pub fn new(endpoint: &str, name: &str) -> Result<Self> {
        let folder = copy_templates()?;
        let zip = folder.path().join("function.zip");
        fs::write(&zip, [b"PK\x05\x06".as_slice(), &[0; 18]].concat())?;
        let zip = zip.display();
        // LocalStack has no load balancers, auto scaling and Instance Connect endpoints.
        let variables = [
            "region=us-east-1".to_owned(),
            format!("name={name}"),
            format!("bucket={name}"),
            "carnax_version=1".to_owned(),
            format!("lambda_zip={zip}"),
            "operator_access=false".to_owned(),
            "public_url=true".to_owned(),
            "machine_logs=true".to_owned(),
            r#"queues={orders={fifo=true,topic="orders"}}"#.to_owned(),
            r#"wakeup_queues=["grown"]"#.to_owned(),
        ];
        let variables = variables.map(|variable| format!("-var={variable}")).into();
        let templates = Self { folder, endpoint: endpoint.to_owned(), variables };
        checked(templates.terraform(&["init", "-input=false"], false)?)?;
        Ok(templates)
    }

    /// Creates all resources.
    ///
    /// # Errors
    /// If Terraform fails.
    pub fn apply(&self) -> Result<()> {
        checked(self.terraform(&["apply", "-input=false", "-auto-approve"], true)?).map(drop)
    }

    /// Returns the resources that `terraform apply` would delete or replace if AWS listed other zones.
    ///
    /// # Errors
    /// If Terraform fails.
    pub fn deleted_with_other_zones(&self) -> Result<Vec<String>> {
        let module = self.folder.path().join("modules").join("network").join("main.tf");
        let text = fs::read_to_string(&module)?;
        ensure!(text.contains(Self::ZONES), "{} does not select the first three zones", module.display());
        fs::write(&module, text.replace(Self::ZONES, Self::OTHER_ZONES))?;
        checked(self.terraform(&["plan", "-input=false", "-out=plan"], true)?)?;
        let shown = checked(self.terraform(&["show", "-json", "plan"], false)?)?;
        let plan: serde_json::Value = serde_json::from_slice(&shown.stdout)?;
        let changes = plan["resource_changes"].as_array().context("the plan has no resources")?;
        let is_deleted = |change: &&serde_json::Value| {
            change["change"]["actions"].as_array().is_some_and(|actions| actions.contains(&"delete".into()))
        };
        let deleted = changes.iter().filter(is_deleted);
        Ok(deleted.map(|change| change["address"].to_string()).collect())
    }

    /// Destroys all resources.
    ///
    /// # Errors
    /// If Terraform fails.
    pub fn destroy(&self) -> Result<()> {
        checked(self.terraform(&["destroy", "-input=false", "-auto-approve"], true)?).map(drop)
    }

    fn terraform(&self, arguments: &[&str], with_variables: bool) -> Result<Output> {
        let mut command = terraform(self.folder.path(), "aws");
        command
            .args(arguments)
            .args(if with_variables { self.variables.as_slice() } else { &[] })
            .env("AWS_ENDPOINT_URL", &self.endpoint)
            .env("AWS_ACCESS_KEY_ID", "test")
            .env("AWS_SECRET_ACCESS_KEY", "test")
            .env_remove("AWS_PROFILE")
            .env_remove("AWS_SESSION_TOKEN");
        command.output().context(TERRAFORM_MISSING)
    }
}

fn infra_folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join("infra")
}

/// Copies the templates to a temporary folder, with a configuration that uses the local mirror of the provider, if any.
fn copy_templates() -> Result<TempDir> {
    ensure!(Command::new("terraform").arg("version").output().is_ok(), TERRAFORM_MISSING);
    let infra = infra_folder();
    let folder = tempfile::Builder::new().prefix("carnax-templates-").tempdir()?;
    for part in ["modules", "environments"] {
        run(Command::new("cp").arg("-R").arg(infra.join(part)).arg(folder.path()))?;
    }
    let mirror = Command::new(infra.join("scripts").join("provider-mirror.sh")).output()?;
    let mirror = String::from_utf8(mirror.stdout)?;
    let configuration = match mirror.trim() {
        "" => String::new(),
        mirror => {
            format!("provider_installation {{\n filesystem_mirror {{\n path = \"{mirror}\"\n }}\n}}\n")
        }
    };
    fs::write(folder.path().join("terraform.rc"), configuration)?;
    Ok(folder)
}

/// A Terraform command for an environment in a copy of the templates.
fn terraform(folder: &Path, environment: &str) -> Command {
    let root = folder.join("environments").join(environment);
    let mut command = Command::new("terraform");
    command
        .arg(format!("-chdir={}", root.display()))
        .env("TF_CLI_CONFIG_FILE", folder.join("terraform.rc"))
        .env("TF_CLI_ARGS", "-no-color")
        .env("CHECKPOINT_DISABLE", "1");
    command
}

fn checked(output: Output) -> Result<Output> {
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "terraform failed with {}: {stderr}", output.status);
    Ok(output)
}

/// Packages a program as a Lambda function.
fn package(program: &Path, zip: &Path) -> Result<()> {
    let mut command = Command::new(infra_folder().join("package").join("lambda.sh"));
    run(command.arg(zip).env("PROGRAM", program))
}
