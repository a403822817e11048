//! `carnax-localstack up`: runs a temporary deployment on LocalStack until the process is ended.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use carnax_localstack_tests::stack::Stack;

const MANIFEST: &str = r#"
ingest.ordered = { topic = "ordered", fifo = true }
ingest.standard = { topic = "standard" }
localstack.public_url = true
"#;

fn main() -> Result<()> {
    ensure!(std::env::args().skip(1).eq(["up"]), "usage: carnax-localstack up");
    let mut out = std::io::stdout();
    writeln!(out, "starting, which takes a few minutes; infra/carnax-deploy makes a deployment that stays")?;
    let stack = Stack::start(&[("carnax.toml", MANIFEST)])?;
    let queue = stack.outputs.queues.get("standard").context("the deployment has no queue `standard`")?;
    writeln!(
        out,
        "Send a message to SQS, and read its record through the Lambda function:

  curl -s {} -d Action=SendMessage -d MessageBody=hello
  curl -s '{}/v1/topics/standard/partitions/0/records?offset=0&wait_ms=20000'

Press Ctrl-C to remove everything.",
        queue.url, stack.endpoint
    )?;
    loop {
        std::thread::park();
    }
}
