//! Transfers money between two accounts. Each transfer appends one record per account atomically, and only if the
//! balance of the first account has not changed.
//!
//! ```text
//! cargo run -p carnax --example atomic_append -- 0 1 250 [http://127.0.0.1:8080]
//! ```
//!
//! Each account is a partition of the topic `accounts`, and its balance is the sum of its records. Concurrent transfers
//! are safe: only account 0 can have a negative balance, and the sum of all balances is always zero.

use std::time::Duration;

use anyhow::{Context, bail};
use carnax::consumer::Start;
use carnax::error::ErrorCode;
use carnax::record::{Offset, PartitionIndex};
use carnax::{Client, Record};

const TOPIC: &str = "accounts";
const ACCOUNTS: u32 = 8;
/// The source of all money. Only its balance can be negative.
const BANK: PartitionIndex = PartitionIndex(0);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let mut number = || -> anyhow::Result<u32> {
        Ok(arguments.next().context("usage: atomic_append FROM TO AMOUNT [ENDPOINT]")?.parse()?)
    };
    let from = PartitionIndex(number()?);
    let to = PartitionIndex(number()?);
    let amount = i64::from(number()?);
    let endpoint = arguments.next().unwrap_or_else(|| "http://127.0.0.1:8080".to_owned());
    let client = Client::builder().endpoints([endpoint]).build()?;
    client.admin().create_topic(TOPIC, ACCOUNTS, &[]).await?;

    loop {
        let Balance { amount: available, next_offset } = balance(&client, from).await?;
        if from != BANK && available < amount {
            bail!("balance of account {from} too low: {available}");
        }
        let result = client
            .append()
            .to_partition(TOPIC, from, Record::new((-amount).to_string()))
            .to_partition(TOPIC, to, Record::new(amount.to_string()))
            // Fails if another transfer has changed the balance.
            .expect_next_offset(TOPIC, from, next_offset)
            .send()
            .await;
        match result {
            Ok(_) => break,
            Err(error) if error.is(ErrorCode::ConditionFailed) => {
                eprintln!("account {from} has changed, retrying");
            }
            Err(error) => return Err(error.into()),
        }
    }
    for account in [from, to] {
        eprintln!("balance of account {account}: {}", balance(&client, account).await?.amount);
    }
    Ok(())
}

struct Balance {
    amount: i64,
    next_offset: Offset,
}

/// Adds up all records of an account.
async fn balance(client: &Client, account: PartitionIndex) -> anyhow::Result<Balance> {
    let end = client.admin().offset(TOPIC, account, Start::Latest).await?.offset;
    let mut consumer = client.consumer(TOPIC).partitions([account]).start(Start::Earliest).build().await?;
    let mut amount = 0;
    let mut next = Offset(0);
    while next < end {
        for record in consumer.poll(1_000, Duration::from_secs(5)).await? {
            if record.offset < end {
                amount += std::str::from_utf8(&record.value.unwrap_or_default())?.parse::<i64>()?;
            }
            next = Offset(record.offset.0 + 1);
        }
    }
    Ok(Balance { amount, next_offset: end })
}
