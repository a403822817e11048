//! Configuration that refuses records of the source, although the source has it too: a topic keeps the records that it
//! accepted before its configuration changed.

use carnax_core::limits;
use carnax_core::problem::Reason;
use carnax_core::topic::ConfigEntries;

pub(super) const MESSAGE_BYTES_MAX: &str = "max.message.bytes";
const CLEANUP_POLICY: &str = "cleanup.policy";

/// The entries with which the destination accepts what it has refused for the reason `refusal`. Empty if there are none,
/// or if the source does not have the same restriction: then it is intended.
pub(super) fn lifted(refusal: Reason, source: &ConfigEntries, destination: &ConfigEntries) -> ConfigEntries {
    let restrictions = [
        (Reason::KeyRequired, CLEANUP_POLICY, "delete".to_owned()),
        (Reason::BatchTooLarge, MESSAGE_BYTES_MAX, limits::BATCH_BYTES_MAX.to_string()),
        (Reason::TimestampTooNew, "message.timestamp.after.max.ms", i64::MAX.to_string()),
        (Reason::TimestampTooOld, "message.timestamp.before.max.ms", i64::MAX.to_string()),
    ];
    let mut entries = ConfigEntries::new();
    for (reason, name, value) in restrictions {
        let Some(current) = destination.get(name) else { continue };
        if refusal != reason || source.get(name) != Some(current) || *current == value {
            continue;
        }
        // The new policy must not start to delete records.
        if name == CLEANUP_POLICY && !current.contains("delete") {
            entries
                .extend(["retention.ms", "retention.bytes"].map(|name| (name.to_owned(), "-1".to_owned())));
        }
        entries.insert(name.to_owned(), value);
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_restriction_that_refused_and_that_the_source_shares_is_lifted() {
        let config = |entries: &[(&str, &str)]| -> ConfigEntries {
            entries.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let no_key = Reason::KeyRequired;
        let compact = config(&[(CLEANUP_POLICY, "compact"), (MESSAGE_BYTES_MAX, "1024")]);
        let both = config(&[(CLEANUP_POLICY, "compact,delete")]);
        let delete = config(&[(CLEANUP_POLICY, "delete")]);
        let keep_all =
            config(&[(CLEANUP_POLICY, "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")]);
        assert_eq!(lifted(no_key, &compact, &compact), keep_all);
        assert_eq!(lifted(no_key, &both, &both), delete);
        assert!(lifted(no_key, &delete, &compact).is_empty());
        assert!(lifted(no_key, &delete, &delete).is_empty());
        assert!(lifted(Reason::TopicReadOnly, &compact, &compact).is_empty());
    }
}
