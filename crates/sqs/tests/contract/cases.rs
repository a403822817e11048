//! The contract tests.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_platform::clock::Clock;
use carnax_sqs::{
    Attribute, AttributeValue, BATCH_BYTES_MAX, Call, Failure, MessageQueue, OutgoingMessage, QueueError,
    Receipt, Receive, Sent,
};

use crate::world::{DELIVERIES_MAX, World, bodies, in_group, plain, take};

const MINUTE: Duration = Duration::from_mins(1);
const SECOND: Duration = Duration::from_secs(1);

async fn send(queue: &dyn MessageQueue, messages: &[OutgoingMessage]) -> Vec<Sent> {
    let results = queue.send(messages).await.expect("a batch within the limits");
    results.into_iter().map(|result| result.expect("a good message")).collect()
}

async fn delete(queue: &dyn MessageQueue, receipt: &Receipt) -> Result<(), Failure> {
    let results = queue.delete(std::slice::from_ref(receipt)).await.expect("a batch within the limits");
    only(results)
}

async fn extend(queue: &dyn MessageQueue, receipt: &Receipt, by: Duration) -> Result<(), Failure> {
    only(queue.extend(&[(receipt.clone(), by)]).await.expect("a batch within the limits"))
}

fn only(results: Vec<Result<(), QueueError>>) -> Result<(), Failure> {
    let [result] = <[_; 1]>::try_from(results).expect("one result for one entry");
    result.map_err(|error| error.failure)
}

pub(crate) async fn messages_are_delivered_until_they_are_deleted(world: &World) {
    let queue = &*world.standard;
    let begin = world.clock.wall();
    let text = "tab\t, line\r\n, quote\", \u{e9}, \u{1f980} and \u{fffd}";
    let mut rich = plain("b_2-", text);
    let typed = |data_type: &str, value| Attribute { data_type: data_type.to_owned(), value };
    rich.attributes = BTreeMap::from([
        ("kind".to_owned(), Attribute::string("a \"kind\"")),
        ("x.y".to_owned(), typed("Number.float", AttributeValue::Text("1.5".to_owned()))),
        ("image".to_owned(), typed("Binary.gif", AttributeValue::Binary(vec![0, 255, 128]))),
    ]);
    rich.trace_header = Some("Root=1-5759e988-bd862e3fe1be46a994272793".to_owned());
    let sent = send(queue, &[plain("a", "one"), rich.clone(), plain("c", "three")]).await;
    assert!(sent.iter().all(|sent| sent.sequence.is_none()), "a standard queue has no order: {sent:?}");

    world.clock.advance(SECOND);
    let taken = take(queue, MINUTE).await;
    assert_eq!(bodies(&taken), ["one", text, "three"]);
    for (message, sent) in taken.iter().zip(&sent) {
        assert_eq!((&message.id, message.receive_count, message.sent), (&sent.message_id, 1, begin));
        assert_eq!((&message.group, message.sequence), (&None, None));
    }
    assert_eq!((&taken[1].attributes, &taken[1].trace_header), (&rich.attributes, &rich.trace_header));
    assert_eq!(taken[0].attributes, BTreeMap::new());
    assert_eq!(take(queue, MINUTE).await, [], "all messages are in flight");

    let mixed =
        queue.delete(&[taken[0].receipt.clone(), Receipt::new("unknown"), taken[2].receipt.clone()]).await;
    let mixed = mixed.expect("a batch within the limits");
    assert!(mixed[0].is_ok() && mixed[2].is_ok(), "an invalid receipt does not affect the others: {mixed:?}");
    let bad = mixed[1].as_ref().expect_err("not a receipt of this queue");
    assert!(matches!(bad.failure, Failure::Invalid { .. }) && !bad.is_retryable(), "{bad:?}");
    assert_eq!((bad.call, bad.queue.as_str()), (Call::Delete, queue.name()));
    assert_eq!(delete(queue, &taken[0].receipt).await, Ok(()), "deleting again succeeds");

    world.clock.advance(MINUTE);
    assert_eq!(bodies(&take(queue, MINUTE).await), [text], "only undeleted messages are delivered again");
}

pub(crate) async fn a_message_is_delivered_again_after_its_visibility_timeout(world: &World) {
    let queue = &*world.standard;
    send(queue, &[plain("a", "one")]).await;
    let first = take(queue, Duration::from_millis(1_500)).await.remove(0);
    world.clock.advance(Duration::from_millis(1_999));
    assert_eq!(take(queue, MINUTE).await, [], "the timeout is rounded up to whole seconds");
    world.clock.advance(Duration::from_millis(1));
    let second = take(queue, MINUTE).await.remove(0);
    assert_eq!((&second.id, &second.body, second.receive_count), (&first.id, &first.body, 2));
    assert_ne!(second.receipt, first.receipt);
    assert_eq!(
        extend(queue, &first.receipt, MINUTE).await,
        Err(Failure::NotInFlight),
        "the receipt is outdated"
    );
    assert_eq!(delete(queue, &first.receipt).await, Ok(()), "a standard queue ignores outdated receipts");

    world.clock.advance(Duration::from_secs(59));
    assert_eq!(extend(queue, &second.receipt, MINUTE).await, Ok(()));
    world.clock.advance(Duration::from_secs(59));
    assert_eq!(take(queue, MINUTE).await, [], "the new timeout starts at the call");
    assert_eq!(extend(queue, &second.receipt, Duration::ZERO).await, Ok(()));
    assert_eq!(
        extend(queue, &second.receipt, MINUTE).await,
        Err(Failure::NotInFlight),
        "the message is visible again"
    );
    let third = take(queue, MINUTE).await.remove(0);
    assert_eq!(third.receive_count, 3);
    assert_eq!(delete(queue, &third.receipt).await, Ok(()));
    assert_eq!(
        extend(queue, &third.receipt, MINUTE).await,
        Err(Failure::NotInFlight),
        "the message was deleted"
    );
}

pub(crate) async fn a_group_is_delivered_in_order_to_one_receiver_at_a_time(world: &World) {
    let queue = &*world.fifo;
    let sent = send(queue, &[in_group("g", "g1"), in_group("g", "g2"), in_group("h", "h1")]).await;
    let sequences: Vec<u128> =
        sent.iter().map(|sent| sent.sequence.expect("a FIFO queue has an order")).collect();
    assert!(sequences.is_sorted_by(|a, b| a < b) && sequences[0] > u128::from(u64::MAX), "{sequences:?}");

    let one = Receive { messages_max: 1, wait: Duration::ZERO, visibility: MINUTE };
    let g1 = queue.receive(one).await.expect("a receive").remove(0);
    assert_eq!((g1.body.as_str(), g1.group.as_deref(), g1.sequence), ("g1", Some("g"), Some(sequences[0])));
    let h1 = take(queue, 2 * MINUTE).await;
    assert_eq!(bodies(&h1), ["h1"], "g is locked, h is not");

    assert_eq!(delete(queue, &g1.receipt).await, Ok(()));
    let g2 = take(queue, MINUTE).await;
    assert_eq!(bodies(&g2), ["g2"], "g is free again");
    send(queue, &[in_group("g", "g3")]).await;
    world.clock.advance(MINUTE);
    assert_eq!(delete(queue, &g2[0].receipt).await, Err(Failure::NotInFlight), "the receipt is outdated");
    let both = take(queue, MINUTE).await;
    assert_eq!(bodies(&both), ["g2", "g3"], "redelivered messages come first");
    assert_eq!(extend(queue, &both[0].receipt, Duration::ZERO).await, Ok(()));
    assert_eq!(take(queue, MINUTE).await, [], "g3 is still in flight");
    assert_eq!(extend(queue, &both[1].receipt, Duration::ZERO).await, Ok(()));
    let one = queue.receive(one).await.expect("a receive");
    assert_eq!(bodies(&one), ["g3"], "g2 has reached the maximum number of deliveries");
}

pub(crate) async fn a_duplicate_within_five_minutes_is_accepted_but_not_delivered(world: &World) {
    let queue = &*world.fifo;
    let first = send(queue, &[in_group("g", "a")]).await;
    let taken = take(queue, MINUTE).await;
    assert_eq!(delete(queue, &taken[0].receipt).await, Ok(()));

    world.clock.advance(5 * MINUTE - SECOND);
    let mut other_body = in_group("g", "a");
    other_body.body = "other".to_owned();
    assert_eq!(send(queue, &[other_body.clone()]).await.len(), 1, "the duplicate is accepted");
    assert_eq!(take(queue, MINUTE).await, [], "only the deduplication id matters, not the body");

    world.clock.advance(SECOND);
    let again = send(queue, &[other_body]).await;
    assert_ne!(again, first);
    assert!(again[0].sequence > first[0].sequence);
    assert_eq!(bodies(&take(queue, MINUTE).await), ["other"]);
}

pub(crate) async fn undeleted_messages_move_to_the_dead_letter_queue(world: &World) {
    let queue = &*world.fifo;
    let begin = world.clock.wall();
    let sent = send(queue, &[in_group("g", "bad"), in_group("g", "good")]).await;
    for delivery in 1..=DELIVERIES_MAX {
        let one = Receive { messages_max: 1, wait: Duration::ZERO, visibility: MINUTE };
        let taken = queue.receive(one).await.expect("a receive");
        assert_eq!((bodies(&taken), taken[0].receive_count), (vec!["bad"], delivery));
        world.clock.advance(MINUTE);
    }
    assert_eq!(take(&*world.dead_letters, MINUTE).await, []);
    let taken = take(queue, MINUTE).await;
    assert_eq!(bodies(&taken), ["good"], "the group is no longer blocked");
    let dead = take(&*world.dead_letters, MINUTE).await;
    assert_eq!(bodies(&dead), ["bad"]);
    assert_eq!(
        (&dead[0].id, dead[0].sent, dead[0].group.as_deref()),
        (&sent[0].message_id, begin, Some("g"))
    );
}

pub(crate) async fn a_waiting_receive_gets_new_messages(world: &World) {
    let queue = &*world.standard;
    let request = Receive { messages_max: 10, wait: Duration::from_secs(20), visibility: MINUTE };
    let message = [plain("a", "one")];
    // The receive call starts first.
    let (received, _) = tokio::join!(biased; queue.receive(request), send(queue, &message));
    assert_eq!(bodies(&received.expect("a receive")), ["one"]);
}

pub(crate) async fn requests_beyond_a_limit_are_rejected_with_the_reason(world: &World) {
    let eleven: Vec<_> = (0..11).map(|index| plain(&format!("m{index}"), "x")).collect();
    let half = "x".repeat(BATCH_BYTES_MAX / 2);
    let mut over = plain("b", &half);
    over.attributes.insert("n".to_owned(), Attribute::string("v"));
    let mut named_as_aws = plain("a", "x");
    named_as_aws.attributes.insert("AWS.trace".to_owned(), Attribute::string("v"));
    let with_binary = |data_type: &str, bytes: &[u8]| {
        let attribute =
            Attribute { data_type: data_type.to_owned(), value: AttributeValue::Binary(bytes.to_vec()) };
        OutgoingMessage { attributes: [("n".to_owned(), attribute)].into(), ..plain("a", "x") }
    };
    let ungrouped = OutgoingMessage { deduplication: Some("d".to_owned()), ..plain("a", "x") };
    let undeduplicated = OutgoingMessage { group: Some("g".to_owned()), ..plain("a", "x") };
    let standard = &*world.standard;
    let fifo = &*world.fifo;
    let cases: [(&dyn MessageQueue, &[OutgoingMessage], &str); 13] = [
        (standard, &[with_binary("Number", b"1")], "invalid type"),
        (standard, &[with_binary("Binary", b"")], "empty attribute"),
        (standard, &[], "batch entries"),
        (standard, &eleven, "batch entries"),
        (standard, &[plain("a", &half), over], "1048584 bytes"),
        (standard, &[plain("a", "x"), plain("a", "y")], "duplicate message id"),
        (standard, &[plain("a b", "x")], "invalid message id"),
        (standard, &[plain("a", "")], "empty body"),
        (standard, &[plain("a", "ok\u{0}")], "at byte 2"),
        (standard, &[named_as_aws], "invalid attribute name"),
        (standard, std::slice::from_ref(&ungrouped), "only allowed for FIFO queues"),
        (fifo, std::slice::from_ref(&ungrouped), "missing group"),
        (fifo, &[undeduplicated], "missing deduplication id"),
    ];
    for (queue, messages, words) in cases {
        let error = queue.send(messages).await.expect_err(words);
        assert_invalid(&error, queue, Call::Send, words);
    }
    let receive = Receive { messages_max: 1, wait: Duration::ZERO, visibility: MINUTE };
    for (bad, words) in [
        (Receive { messages_max: 0, ..receive }, "number of messages"),
        (Receive { messages_max: 11, ..receive }, "number of messages"),
        (Receive { wait: Duration::from_millis(20_001), ..receive }, "limit 20s"),
        (Receive { visibility: Duration::from_secs(43_201), ..receive }, "visibility timeout too long"),
    ] {
        assert_invalid(&standard.receive(bad).await.expect_err(words), standard, Call::Receive, words);
    }
    let receipt = Receipt::new("r");
    let twice = standard.delete(&[receipt.clone(), receipt.clone()]).await.expect_err("twice");
    assert_invalid(&twice, standard, Call::Delete, "duplicate receipt");
    let long = standard.extend(&[(receipt, Duration::from_secs(43_201))]).await.expect_err("too long");
    assert_invalid(&long, standard, Call::Extend, "visibility timeout too long");
    assert_eq!(take(standard, MINUTE).await, [], "no message of a rejected batch was sent");
    let exact = [plain("a", &half), plain("b", &half)];
    assert_eq!(send(standard, &exact).await.len(), 2, "the limit itself is allowed");
}

fn assert_invalid(error: &QueueError, queue: &dyn MessageQueue, call: Call, words: &str) {
    assert!(matches!(error.failure, Failure::Invalid { .. }), "{error:?}");
    assert!(!error.is_retryable() && !error.may_have_been_executed());
    assert_eq!((error.queue.as_str(), error.call), (queue.name(), call));
    assert!(error.to_string().contains(words), "expected {words:?} in: {error}");
}
