//! Topic names and configurations in JSON.

use carnax_core::topic::{ConfigEntries, TopicName};
use carnax_rpc::{KafkaValue, TopicConfig};

pub(crate) fn fuzz(data: &[u8]) {
    if let Ok(name) = serde_json::from_slice::<TopicName>(data) {
        assert!((1..=249).contains(&name.as_str().len()));
    }
    if let Ok(entries) = serde_json::from_slice::<ConfigEntries>(data) {
        check(&entries);
    }
    // Valid names are unlikely in random inputs, so each is also tried with the whole input as its value.
    if let Ok(value) = str::from_utf8(data) {
        for name in TopicConfig::names() {
            check(&[(name.to_owned(), value.to_owned())].into());
            if let Some(parsed) = KafkaValue::parse(name, value) {
                assert_eq!(KafkaValue::parse(name, &parsed.stored).as_ref(), Some(&parsed));
                assert!(TopicConfig::from_entries(&[(name.to_owned(), parsed.nearest)].into()).is_ok());
            }
        }
    }
}

fn check(entries: &ConfigEntries) {
    if let Ok(config) = TopicConfig::from_entries(entries) {
        assert!(entries.keys().all(|name| TopicConfig::level_of(name).is_some()));
        assert_eq!(
            TopicConfig::from_entries(&config.to_entries()),
            Ok(config),
            "an encoded configuration can be decoded"
        );
    }
}
