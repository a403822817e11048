//! The resources that a record is about. A change can affect more than the one in its field `resource`.

use carnax_core::access::Grant;
use carnax_rpc::QueueConfig;
use carnax_rpc::acl::{self, Acl, ResourceType, USER_PREFIX};
use serde::Deserialize;
use serde_json::Value;

/// Whether a record is about a resource, or with a final `*`, about any with this prefix.
pub(super) fn is_about(record: &Value, wanted: &str) -> bool {
    let (own, values) = (record["resource"].as_str().unwrap_or_default(), &record["values"]);
    let is_topic = |name: &Value| name.as_str().is_some_and(|name| matches(wanted, &format!("topic/{name}")));
    let list = |name: &str| values[name].as_array().into_iter().flatten();
    matches(wanted, own)
        || match record["action"].as_str().unwrap_or_default() {
            // Any resource may be in the part that was cut off.
            "acl.change" if values["truncated"].is_string() => true,
            "acl.change" => {
                let mut acls = list("add").chain(list("remove")).filter_map(|acl| Acl::deserialize(acl).ok());
                acls.any(|acl| is_principal(wanted, &acl.principal) || applies_to(&acl, wanted))
            }
            "token.create" | "token.alter" => {
                let grants = list("grants").filter_map(|grant| Grant::deserialize(grant).ok());
                grants.flat_map(|grant| acl::rows_of_grant(&grant, "")).any(|acl| applies_to(&acl, wanted))
            }
            // Kafka's request can change several users.
            "user.alter" => {
                values.as_object().into_iter().flatten().any(|(user, _)| is_principal(wanted, user))
            }
            "principal.disable" | "principal.enable" => {
                own.strip_prefix("principal/").is_some_and(|principal| is_principal(wanted, principal))
            }
            "queue.put" | "queue.alter" | "queue.declare" => {
                list("topics").chain([&values["config"][QueueConfig::DEAD_LETTER_TOPIC]]).any(is_topic)
            }
            "topic.undelete" => is_topic(&values["name"]),
            _ => false,
        }
}

/// A final `*` in `wanted` matches any suffix.
pub(super) fn matches(wanted: &str, actual: &str) -> bool {
    wanted.strip_suffix('*').map_or(actual == wanted, |prefix| actual.starts_with(prefix))
}

fn is_principal(wanted: &str, principal: &str) -> bool {
    let is_named = |name| ["user", "token"].iter().any(|kind| matches(wanted, &format!("{kind}/{name}")));
    matches(wanted, &format!("principal/{principal}"))
        || principal.strip_prefix(USER_PREFIX).is_some_and(is_named)
}

fn applies_to(acl: &Acl, wanted: &str) -> bool {
    let kind = match acl.resource_type {
        ResourceType::Topic => "topic",
        ResourceType::Group => "group",
        ResourceType::TransactionalId => "transaction",
        _ => return false,
    };
    let start = format!("{kind}/{}", acl.prefix().unwrap_or(&acl.name));
    matches(wanted, &start) || (acl.prefix().is_some() && wanted.starts_with(&start))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_change_is_found_by_each_resource_that_it_affects() {
        let acl = |pattern: &str, name: &str| {
            json!({"remove": [{"principal": "User:ann", "resource_type": "topic", "pattern": pattern, "name": name,
                "operation": "read", "permission": "deny"}]})
        };
        let grants = json!({"grants": ["read:topic/pay*".parse::<Grant>().unwrap()]});
        let queue = json!({"topics": ["jobs"], "config": {"dead.letter.topic": "dead"}});
        let cases = [
            (
                "acl.change",
                "cluster",
                acl("literal", "pay"),
                "topic/pay topic/p* user/ann cluster",
                "topic/pays group/pay",
            ),
            (
                "acl.change",
                "cluster",
                acl("prefixed", "pay"),
                "topic/pays topic/pays* topic/*",
                "topic/pa user/bob",
            ),
            ("acl.change", "cluster", acl("literal", "*"), "topic/a principal/User:ann", "group/a"),
            ("token.create", "token/a", grants, "topic/pays token/a", "topic/a"),
            ("user.alter", "cluster", json!({"User:ann": "set password"}), "user/ann", "user/bob"),
            ("principal.disable", "principal/User:ann", Value::Null, "user/ann token/ann", "user/bob"),
            ("queue.put", "group/q", queue.clone(), "topic/jobs topic/dead group/q", "topic/q"),
            ("queue.declare", "group/q", queue, "topic/jobs topic/dead group/q", "topic/q"),
            ("topic.undelete", "topic/a", json!({"name": "b"}), "topic/a topic/b", "topic/c"),
        ];
        for (action, resource, values, found, missed) in cases {
            let record = json!({"action": action, "resource": resource, "values": values});
            assert!(found.split(' ').all(|wanted| is_about(&record, wanted)), "{record}");
            assert!(!missed.split(' ').any(|wanted| is_about(&record, wanted)), "{record}");
        }
    }
}
