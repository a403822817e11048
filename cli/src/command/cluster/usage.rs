//! `carnax cluster usage`: monthly usage and cost.

use carnax::Admin;
use carnax::admin::{
    SmallAppends, TokenUsageResponse, TopicSmallAppends, TopicUsageResponse, UsageMonth, UsageResponse,
};
use clap::Args;
use serde::Serialize;

use crate::output::{Output, table};
use crate::words::{bytes, counted};

#[derive(Debug, Args)]
#[command(after_help = "Example: carnax cluster usage --last-month --output json")]
pub(crate) struct Usage {
    /// Show the previous month
    #[arg(long)]
    last_month: bool,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    usage: UsageResponse,
    small_appends: SmallAppends,
}

impl Usage {
    pub(crate) async fn run(self, admin: &Admin, out: &mut Output) -> anyhow::Result<()> {
        let month = if self.last_month { UsageMonth::Last } else { UsageMonth::This };
        let usage = admin.usage(month).await?;
        let small_appends = admin.small_appends(month).await?;
        Ok(out.document(&Report { usage, small_appends }, description)?)
    }
}

fn description(Report { usage, small_appends }: &Report) -> String {
    let requests = &usage.object_store_requests;
    let cost = &usage.cost;
    let traffic = &usage.traffic;
    let mut text = format!(
        "month     {}\n\
         requests  {} PUT, {} GET, {} HEAD, {} LIST, {} DELETE: ${:.4}\n\
         storage   {} and {} to be deleted: ${:.4} per month\n\
         in        {}, {}\n\
         out       {}, {}\n",
        usage.month,
        requests.put,
        requests.get,
        requests.head,
        requests.list,
        requests.delete,
        cost.requests_dollars,
        bytes(usage.stored_bytes),
        bytes(usage.dead_bytes),
        cost.storage_dollars_per_month,
        counted(traffic.records_in, "record"),
        bytes(traffic.bytes_in),
        counted(traffic.records_out, "record"),
        bytes(traffic.bytes_out),
    );
    let small_appends = Some(small_appends).filter(|small| small.total.bytes > 0);
    if let Some(SmallAppends { total, .. }) = small_appends {
        text.push_str(&format!(
            "quorum    {} of small appends between zones: ${:.4}; batches of 1 MiB would save ${:.4}\n",
            bytes(total.bytes),
            total.dollars,
            total.saving_dollars,
        ));
    }

    if !usage.topics.is_empty() {
        let heading =
            ["topic", "records in", "in", "records out", "out", "stored", "requests ~", "dollars ~"];
        text.push('\n');
        text.push_str(&table(&heading, usage.topics.iter().map(topic_row)));
    }
    if let Some(small) = small_appends.filter(|small| !small.topics.is_empty()) {
        let heading = ["topic", "small appends", "further dollars ~", "saving with large batches ~"];
        text.push('\n');
        text.push_str(&table(&heading, small.topics.iter().map(small_appends_row)));
    }
    if !usage.tokens.is_empty() {
        let heading = ["token", "records in", "in", "records out", "out", "requests ~", "dollars ~"];
        text.push('\n');
        text.push_str(&table(&heading, usage.tokens.iter().map(token_row)));
    }
    text
}

fn topic_row(usage: &TopicUsageResponse) -> Vec<String> {
    vec![
        usage.topic.to_string(),
        usage.traffic.records_in.to_string(),
        bytes(usage.traffic.bytes_in),
        usage.traffic.records_out.to_string(),
        bytes(usage.traffic.bytes_out),
        bytes(usage.stored_bytes),
        usage.object_store_requests.total().to_string(),
        format!("{:.4}", usage.cost.requests_dollars + usage.cost.storage_dollars_per_month),
    ]
}

fn small_appends_row(TopicSmallAppends { topic, cost, .. }: &TopicSmallAppends) -> Vec<String> {
    vec![
        topic.to_string(),
        bytes(cost.bytes),
        format!("{:.4}", cost.dollars),
        format!("{:.4}", cost.saving_dollars),
    ]
}

fn token_row(usage: &TokenUsageResponse) -> Vec<String> {
    vec![
        usage.token.to_string(),
        usage.traffic.records_in.to_string(),
        bytes(usage.traffic.bytes_in),
        usage.traffic.records_out.to_string(),
        bytes(usage.traffic.bytes_out),
        usage.object_store_requests.total().to_string(),
        format!("{:.4}", usage.requests_dollars),
    ]
}
