//! The list of what mirrors do not copy.

use carnax_rpc::mirror::{MirrorOptions, Uncopied};

/// What a forced promotion loses besides records.
pub(super) const RECENT_CHANGES: &str = "the last changes of the source may be lost too: topics, partitions, configurations, \
    schemas, ACLs and part of a transaction. Groups repeat their last work, except those that were already active here";

/// What every source can have.
const OF_ALL: &str = "deletions of topics, groups and schemas; super users and ACLs of the cluster";
const OF_KAFKA: &str = "users and their passwords; delegation tokens; quotas; transactional ids; settings of brokers and \
    consumer groups; finished records and delivery counts of share groups";
/// What a Carnax source has without counting it.
const OF_CARNAX: &str = "delivery counts; dead.letter.topic; table rows of records that were not copied; declared and \
    confirmed migrations of tables; the history of tables";

pub(super) struct Item {
    pub(super) what: &'static str,
    /// What happens after a promotion, or what to do.
    pub(super) effect: &'static str,
    /// Whether a mirrored topic or queue behaves differently if this cluster has fewer.
    pub(super) fails_verify: bool,
}

pub(super) fn item(kind: Uncopied) -> Item {
    let (what, effect, fails_verify) = match kind {
        Uncopied::FinishedJobs => ("finished jobs after the first unfinished one", "they run again", true),
        Uncopied::DeadJobs => ("dead jobs", "they cannot be redriven here", true),
        Uncopied::DelayedJobs => ("delays of retries", "the jobs run at once", true),
        Uncopied::LeasedJobs => ("leases", "the jobs run again at once", false),
        Uncopied::CancelledJobs => ("cancellations of jobs", "the jobs run", true),
        Uncopied::RescheduledJobs => {
            ("new times of rescheduled jobs", "the jobs run at their first time", true)
        }
        Uncopied::Pauses => ("pauses of queues", "the queue runs", true),
        Uncopied::OnceKeys => ("once keys", "a repeated append is stored again", true),
        Uncopied::FencingTokens => ("fencing tokens", "set them again", true),
        Uncopied::Wakeups => ("wake-ups", "create them here", true),
        Uncopied::Erasures => ("erasures", "repeat those that began after the copy", false),
        Uncopied::IdempotencyKeys => ("idempotency keys", "a retry can be stored twice", false),
        Uncopied::HttpProducers => ("sequences and epochs of HTTP producers", "restart the producers", false),
        Uncopied::TransactionalIds => ("transactional ids", "restart their producers", false),
        Uncopied::AccessTokens => ("access tokens", "create new ones here", false),
        Uncopied::Users => ("users and their passwords", "create them here", false),
        Uncopied::DisabledPrincipals => ("disabled principals", "disable them here", false),
        Uncopied::Quotas => ("quotas of tokens and users", "set them here", false),
        Uncopied::Settings => ("cluster settings", "set them here", false),
        Uncopied::DeletedTopics => ("deleted topics", "they cannot be undeleted here", false),
        Uncopied::AuditRecords => ("audit records", "keep them at the source", false),
    };
    Item { what, effect, fails_verify }
}

/// Everything else that a mirror with these options leaves out, separated by semicolons.
pub(super) fn all(options: &MirrorOptions, may_be_carnax: bool, counted: &[Uncopied]) -> String {
    let others = Uncopied::ALL.iter().filter(|kind| !counted.contains(kind));
    let mut names = match may_be_carnax {
        true => Vec::from_iter(others.map(|kind| item(*kind).what).chain([OF_CARNAX, OF_ALL])),
        false => vec![OF_KAFKA, OF_ALL],
    };
    let optional = [
        (options.groups.is_empty(), "positions of groups and queues, without --groups"),
        (!options.schemas, "schemas, without schema.registry.url"),
        (!options.acls, "ACLs, without --acls"),
    ];
    names.extend(optional.into_iter().filter_map(|(is_left_out, name)| is_left_out.then_some(name)));
    names.join("; ")
}
