//! Transactions in the log and in snapshots.

use carnax_core::error_code::ErrorCode;
use carnax_metadata_state::{Command, Entry, FeatureLevel};
use carnax_rpc::{AbortTransaction, StageOffsets, TransactionNumber};

use super::{Fixture, GROUP, on, records};
use crate::support::{Cluster, code};
use crate::writer::alter_settings;

/// Each command of transactions, with all its fields.
pub(crate) fn golden_entry() -> Entry {
    let mut fixture = Fixture::new();
    let mut producer = fixture.start("sink/1");
    let batches = [producer.batch(records(on(0), 2, 5), true)];
    let member = Some(("m".parse().unwrap(), 3));
    let instance = Some("i".parse().unwrap());
    let commands = vec![
        Command::OpenTransactionalProducer(fixture.opening("sink/1", Some(producer.pair))),
        producer.add(&[on(0), on(2)], Some(GROUP)),
        Command::CommitExtendedSegments(fixture.commit_request(fixture.segment(&batches), &batches)),
        Command::StageOffsets(StageOffsets { member, instance, ..producer.offsets(&[(1, 7)]) }),
        Command::EndTransaction(producer.end_v1(true)),
        Command::EndTransaction(producer.end_v2(false)),
        Command::AbortTransaction(AbortTransaction {
            id: producer.id,
            transaction: Some(TransactionNumber(4)),
        }),
        Command::ExpireTransactions,
        alter_settings(&[("kafka.transaction.ids.max", Some("9"))]),
    ];
    Entry { level: FeatureLevel::V0_3, log_time: fixture.now(), commands }
}

/// Ids in each state, open ranges around a hole, and pending offsets of two transactions.
pub(crate) fn golden_cluster() -> Cluster {
    let mut fixture = Fixture::new();
    let [mut first, mut second, mut aborted, mut committed, _] =
        ["b", "a", "c", "d", "e"].map(|id| fixture.start(id));
    for producer in [&mut committed, &mut first, &mut aborted, &mut second] {
        fixture.produce(producer, 0, 2);
        let offset = fixture.bounds(0).1;
        fixture.stage(producer, &[(1, offset)]);
    }
    fixture.produce(&mut first, 0, 1);
    fixture.finish(&committed, true);
    fixture.end(aborted.end_v2(false)).unwrap();
    fixture.cluster
}

#[test]
fn transactions_need_feature_level_12() {
    let mut cluster = Cluster::of_level(FeatureLevel(11));
    for command in golden_entry().commands {
        assert_eq!(command.level(), FeatureLevel(12), "{command:?}");
        assert_eq!(code(cluster.apply(command)), ErrorCode::FeatureLevelTooLow);
    }
}
