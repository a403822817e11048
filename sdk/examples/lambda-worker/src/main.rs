//! A Lambda function that works on a queue.

use carnax::{Client, ReceivedMessage, Record, WorkOptions};
use lambda_runtime::{Error, LambdaEvent, service_fn};

async fn work(client: Client, job: ReceivedMessage) -> Result<(), Error> {
    let result = Record::new(job.value.unwrap_or_default());
    client.append().to("results", result).ack([job.receipt]).send().await?; // One commit, so exactly once.
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    tracing_subscriber::fmt().json().init();
    let client = Client::from_env()?;
    let queue = client.queue(std::env::var("CARNAX_QUEUE")?);
    let handler = &queue.handler(move |job| work(client.clone(), job), WorkOptions::default().concurrency(8));
    lambda_runtime::run(service_fn(|event: LambdaEvent<_>| async move {
        handler.invoke(event.payload, event.context.deadline()).await.map_err(Error::from)
    }))
    .await
}
