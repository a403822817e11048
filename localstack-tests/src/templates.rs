//! Applies the Terraform templates for AWS to a LocalStack instance.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

const TERRAFORM_MISSING: &str =
    "Terraform not found: install version 1.9 or newer (https://developer.hashicorp.com/terraform/install)";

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
        let mut command = terraform(self.folder.path());
        command
            .args(arguments)
            .args(if with_variables { self.variables.as_slice() } else { &[] })
            .env("AWS_ENDPOINT_URL", &self.endpoint)
            // The client of S3 Control puts the account before the host. With a proxy, that name need not resolve.
            .env("HTTP_PROXY", &self.endpoint)
            .env("NO_PROXY", "localstack.cloud")
            .env("AWS_ACCESS_KEY_ID", "test")
            .env("AWS_SECRET_ACCESS_KEY", "test")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env_remove("AWS_PROFILE")
            .env_remove("AWS_SESSION_TOKEN");
        command.output().context(TERRAFORM_MISSING)
    }
}

pub(crate) fn infra_folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join("infra")
}

/// Copies the templates to a temporary folder.
fn copy_templates() -> Result<TempDir> {
    ensure!(Command::new("terraform").arg("version").output().is_ok(), TERRAFORM_MISSING);
    let infra = infra_folder();
    let folder = tempfile::Builder::new().prefix("carnax-templates-").tempdir()?;
    for part in ["modules", "environments"] {
        run(Command::new("cp").arg("-R").arg(infra.join(part)).arg(folder.path()))?;
    }
    Ok(folder)
}

/// A Terraform command for a copy of the templates.
fn terraform(folder: &Path) -> Command {
    let root = folder.join("environments").join("aws");
    let mut command = Command::new("terraform");
    command
        .arg(format!("-chdir={}", root.display()))
        .env("TF_CLI_ARGS", "-no-color")
        .env("CHECKPOINT_DISABLE", "1");
    command
}

fn checked(output: Output) -> Result<Output> {
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "terraform failed with {}: {stderr}", output.status);
    Ok(output)
}

/// Runs a program to its end, and returns its output.
pub(crate) fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("failed to run {command:?}"))?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(output.status.success(), "{command:?} failed with {}: {stdout}{stderr}", output.status);
    Ok(stdout.into_owned())
}
