//! The options of the function: the settings of the frontend with defaults for Lambda.

use std::time::Duration;

use carnax_frontend::ingest::IngestRules;
use carnax_frontend::{AccessRule, IamAdmins, Settings};
use carnax_glue::{Database, StoreUrl};
use carnax_platform::quantity;
use carnax_platform::telemetry::LogSettings;
use clap::{Args, Parser, ValueEnum};

/// The role of a function, which determines its events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Role {
    /// Serve the HTTP API.
    Http,
    /// Append messages of SQS queues to topics.
    SqsIngest,
    /// Run maintenance jobs, started by a queue or a schedule.
    Maintenance,
    /// Write the state of the cluster to the log, as metrics for CloudWatch.
    Monitor,
    /// Publish the tables in AWS Glue, started by a schedule.
    Glue,
}

/// How HTTP responses are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ResponseMode {
    /// As a whole. An event stream ends as soon as it has records.
    Buffered,
    /// While they are generated; requires a function URL with invoke mode `RESPONSE_STREAM`.
    Streamed,
}

/// Run the Carnax frontend as an AWS Lambda function
#[derive(Debug, Clone, Parser)]
#[command(name = "carnax-lambda", version)]
pub(crate) struct Options {
    /// Role of the function.
    #[arg(long, env = "CARNAX_LAMBDA_ROLE", value_enum, default_value = "http")]
    pub(crate) role: Role,
    /// How HTTP responses are sent.
    #[arg(long = "responses", env = "CARNAX_LAMBDA_RESPONSES", value_enum, default_value = "buffered")]
    pub(crate) response_mode: ResponseMode,
    /// Time between the end of long polls and the end of the invocation, in milliseconds. Responses must be complete
    /// when three quarters of this margin have passed.
    #[arg(long = "margin-ms", env = "CARNAX_LAMBDA_MARGIN_MS", value_name = "MS", default_value = "500", value_parser = quantity::millis)]
    pub(crate) margin: Duration,
    /// Maximum time between two events, in milliseconds; above it, the connections are replaced.
    #[arg(long = "stale-ms", env = "CARNAX_LAMBDA_STALE_MS", value_name = "MS", default_value = "30000", value_parser = quantity::millis)]
    pub(crate) idle_max: Duration,
    /// ARNs of the IAM roles and users that may do everything with --access iam, comma-separated; at most 100.
    #[arg(long, env = "CARNAX_IAM_ADMINS", value_name = "ARN,…")]
    pub(crate) iam_admins: Option<IamAdmins>,
    /// SQS queues and their topics: a JSON list of {"queue": ARN, "topic": name, "key": source, "dead_letters": URL}.
    #[arg(long, env = "CARNAX_INGEST", value_name = "JSON", required_if_eq("role", "sqs-ingest"))]
    pub(crate) ingest: Option<IngestRules>,
    /// Value of the dimension `Cluster` in the metrics of the roles `monitor` and `glue`.
    #[arg(long, env = "CARNAX_LAMBDA_CLUSTER_NAME", value_name = "NAME", default_value = "carnax")]
    pub(crate) cluster_name: String,
    /// The settings of the role `glue`.
    #[command(flatten)]
    pub(crate) glue: GlueOptions,
    /// The settings for logs.
    #[command(flatten)]
    pub(crate) log: LogSettings,
    /// The settings of the frontend.
    #[command(flatten)]
    pub(crate) frontend: Settings,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct GlueOptions {
    /// Existing database in AWS Glue for the entries of the role `glue`.
    #[arg(
        long = "glue-database",
        env = "CARNAX_GLUE_DATABASE",
        value_name = "NAME",
        required_if_eq("role", "glue")
    )]
    pub(crate) database: Option<Database>,
    /// Prefixes of the topics that get new entries in Glue, comma-separated; by default, all topics.
    #[arg(long, env = "CARNAX_GLUE_PREFIXES", value_name = "PREFIX,…", value_delimiter = ',')]
    glue_prefixes: Vec<String>,
    /// Also create entries for compacted and cdc tables, whose delete files some engines cannot read.
    #[arg(long, env = "CARNAX_GLUE_KEYED")]
    glue_keyed: bool,
    /// After a fail-over: the former object store, whose entries in Glue are changed too.
    #[arg(long, env = "CARNAX_GLUE_TAKE_OVER", value_name = "URL")]
    glue_take_over: Option<StoreUrl>,
}

impl GlueOptions {
    pub(crate) fn settings(&self) -> carnax_glue::Settings {
        // An empty prefix after a final comma would select all topics.
        let prefixes =
            self.glue_prefixes.iter().map(|prefix| prefix.trim()).filter(|prefix| !prefix.is_empty());
        carnax_glue::Settings {
            prefixes: prefixes.map(str::to_owned).collect(),
            keyed: self.glue_keyed,
            take_over: self.glue_take_over.clone(),
            dry_run: false,
        }
    }
}

impl Options {
    /// Replaces defaults that do not suit Lambda, unless the environment variable of the setting is set.
    pub(crate) fn with_lambda_defaults(mut self, variable: impl Fn(&str) -> Option<String>) -> Self {
        let is_unset = |name: &str| variable(name).is_none();
        self.frontend.watch_commits_on_demand = true;
        self.frontend.iam_admins = Some(self.iam_admins.clone().unwrap_or_default());
        if variable("AWS_LAMBDA_LOG_FORMAT").is_some_and(|format| format == "JSON") {
            self.log.json = true;
        }
        if is_unset("CARNAX_LINGER_MS") {
            // Usually, there are no concurrent appends that could share the segment.
            self.frontend.append.linger = Some(Duration::ZERO);
        }
        if is_unset("CARNAX_ACCESS") {
            // The listen address is not used, so it cannot show whether the function is reachable from the network.
            self.frontend.access = Some(AccessRule::Tokens);
        }
        if self.role != Role::Http {
            self.frontend.identity = None;
        }
        if matches!(self.role, Role::Monitor | Role::Glue) {
            // These roles receive no requests. They read the cluster through the HTTP API.
            self.frontend.serves_only_itself = true;
        }
        let mebibytes = variable("AWS_LAMBDA_FUNCTION_MEMORY_SIZE").and_then(|text| text.parse::<u64>().ok());
        self.frontend.fit_function(mebibytes.map(|mebibytes| mebibytes.saturating_mul(1 << 20)));
        self
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

    use super::*;

    const ARGUMENTS: [&str; 5] =
        ["carnax-lambda", "--metadata", "a:1,b:2", "--object-store", "s3://bucket/prefix"];

    #[test]
    fn defaults_suit_lambda_unless_the_variables_are_set() {
        let options = Options::try_parse_from(ARGUMENTS).unwrap();
        let memory = |name: &str| (name == "AWS_LAMBDA_FUNCTION_MEMORY_SIZE").then(|| "512".to_owned());
        let adjusted = options.with_lambda_defaults(memory).frontend;
        assert_eq!(adjusted.append.linger, Some(Duration::ZERO));
        assert_eq!(adjusted.append.append_memory_bytes, 128 << 20);
        assert_eq!(adjusted.fetch.cache_bytes, 64 << 20);
        assert!(adjusted.watch_commits_on_demand);
        assert_eq!(adjusted.access, Some(AccessRule::Tokens));

        let options = Options::try_parse_from([&ARGUMENTS[..], &["--cache-bytes", "3MiB"]].concat()).unwrap();
        let all_set = options.with_lambda_defaults(|_| Some("512".to_owned())).frontend;
        assert_eq!(all_set.append.linger, None);
        assert_eq!(all_set.fetch.cache_bytes, 3 << 20);
    }

    #[test]
    fn an_unknown_role_and_a_role_without_its_settings_are_rejected() {
        for role in ["cook", "sqs-ingest", "glue"] {
            assert!(Options::try_parse_from([&ARGUMENTS[..], &["--role", role]].concat()).is_err(), "{role}");
        }
    }
}
