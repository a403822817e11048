//! The table of all routes. The router, the audit log and the list of operations in the OpenAPI description follow from it.
//!
//! A row has the method, the path, the permission and the handler. If the permission depends on the body or the query, it is
//! [`Permission::Checked`], and the handler checks it. These attributes follow, in this order:
//!
//! | attribute | meaning | default |
//! |---|---|---|
//! | `audit` | what the [audit log](row::Audit) records, and whether the change is a removal | required, except for `get` |
//! | `dry_run` | `true` for a route that destroys data, whose handler has a [plan](crate::plan) | none |
//! | `role` | the role that serves the route, or `None` for every frontend | `serve` |

mod feature;
mod guard;
mod permission;
mod row;

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::response::{IntoResponse, Response};
use carnax_core::http::content_type;
use carnax_frontend_services::Services;
use carnax_rpc::acl::Operation::{
    Admin, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use http::header::CONTENT_TYPE;
use utoipa::OpenApi;

use self::permission::Permission::{
    Checked, Cluster, Group, Public, ReadUrl, SomeTopic, Subject, Topic, Transaction,
};
use self::row::Audit::{Action, InHandler, NoChange, Removal};
use self::row::{Row, audit, described_table, handler, table};
use crate::api::ApiState;
use crate::handlers::{
    acls, append, atomic, cluster, console, fencing, fetch, fetch_partitions, groups, mirrors, operations,
    producers, queues, registry, tables, tokens, topic_records, topics, transactions, usage, wakeups,
};
use crate::openapi;

pub use self::permission::Permission;
pub use self::row::Route;

// Each of these handlers has a `#[utoipa::path]` with its parameters and responses.
described_table! { DESCRIBED, DescribedHandlers:
    get "/v1/topics" Checked => topics::list;
    put "/v1/topics/{topic}" Topic(Create) => topics::create,
        audit: Action("topic.create", &["partitions", "config"]);
    get "/v1/topics/{topic}" Topic(Describe) => topics::describe;
    patch "/v1/topics/{topic}" Checked => topics::alter,
        audit: Action("topic.alter", &["partitions", "config"]), dry_run: true;
    delete "/v1/topics/{topic}" Topic(Delete) => topics::delete,
        audit: Removal("topic.delete", &[]), dry_run: true;
    get "/v1/deleted-topics" Checked => topics::deleted::list;
    post "/v1/deleted-topics/{topic}/{id}/undelete" Topic(Delete) => topics::deleted::undelete,
        audit: Action("topic.undelete", &["name"]);
    delete "/v1/deleted-topics/{topic}/{id}" Topic(Delete) => topics::deleted::purge,
        audit: Removal("topic.purge", &[]), dry_run: true;
    post "/v1/topics/{topic}/records" Topic(Write) => append::to_topic, audit: NoChange;
    get "/v1/topics/{topic}/records" ReadUrl => topic_records::follow_topic;
    get "/v1/topics/{topic}/key" ReadUrl => topic_records::fetch_key;
    post "/v1/topics/{topic}/partitions/{partition}/records" Topic(Write) => append::to_partition,
        audit: NoChange;
    get "/v1/topics/{topic}/partitions/{partition}/records" Topic(Read) => fetch::records;
    delete "/v1/topics/{topic}/partitions/{partition}/records" Topic(Delete) => topics::trim,
        audit: Removal("topic.trim", &["before"]), dry_run: true;
    post "/v1/topics/{topic}/erasures" Topic(Delete) => topics::erasures::start,
        audit: Removal("topic.erase", &["dry_run"]);
    get "/v1/topics/{topic}/erasures" Topic(Describe) => topics::erasures::list;
    get "/v1/topics/{topic}/erasures/{erasure}" Topic(Describe) => topics::erasures::describe;
    post "/v1/append" Checked => atomic::append, audit: NoChange;
    post "/v1/fetch" Checked => fetch_partitions::fetch, audit: NoChange;
    get "/v1/topics/{topic}/wakeups" Topic(DescribeConfigs) => wakeups::list;
    put "/v1/topics/{topic}/wakeups/{wakeup}" Topic(AlterConfigs) => wakeups::put,
        audit: Action("wakeup.put", &["queue", "for_queue", "window_ms"]);
    delete "/v1/topics/{topic}/wakeups/{wakeup}" Topic(AlterConfigs) => wakeups::delete,
        audit: Action("wakeup.delete", &[]);
    put "/v1/topics/{topic}/partitions/{partition}/fencing-token" Topic(Write) => fencing::set,
        audit: NoChange;
    get "/v1/topics/{topic}/partitions/{partition}/fencing-token" Topic(Describe) => fencing::describe;
    get "/v1/topics/{topic}/partitions/{partition}/offsets" Topic(Describe) => fetch::offsets;
    get "/v1/topics/{topic}/offsets" Topic(Describe) => fetch::topic_offsets;

    get "/v1/producers/{producer}" SomeTopic(Write) => producers::describe;
    post "/v1/producers/{producer}/epoch" SomeTopic(Write) => producers::raise_epoch, audit: NoChange;

    get "/v1/groups" Checked => groups::list;
    get "/v1/groups/{group}" Group(Describe) => groups::describe;
    delete "/v1/groups/{group}" Group(Delete) => groups::delete,
        audit: Removal("group.delete", &[]), dry_run: true;
    post "/v1/groups/{group}/members" Group(Read) => groups::join, audit: NoChange;
    delete "/v1/groups/{group}/members/{member}" Group(Read) => groups::leave, audit: NoChange;
    post "/v1/groups/{group}/members/{member}/heartbeat" Group(Read) => groups::heartbeat, audit: NoChange;
    get "/v1/groups/{group}/offsets" Group(Describe) => groups::offsets::fetch;
    post "/v1/groups/{group}/offsets" Group(Read) => groups::offsets::commit, audit: NoChange;
    post "/v1/groups/{group}/offsets/reset" Group(Read) => groups::reset::reset,
        audit: Action("group.reset", &["to", "topics", "partitions", "dry_run"]);

    get "/v1/transactions" Checked => transactions::list;
    get "/v1/transactions/{transaction}" Transaction(Describe) => transactions::describe;
    post "/v1/transactions/{transaction}/abort" Transaction(Write) => transactions::abort,
        audit: Action("transaction.abort", &["number"]), dry_run: true;

    get "/v1/queues" Checked => queues::list;
    put "/v1/queues/{queue}" Group(AlterConfigs) => queues::put,
        audit: Action("queue.put", &["topics", "start", "config", "discard_dead"]);
    patch "/v1/queues/{queue}" Group(AlterConfigs) => queues::settings::alter,
        audit: Action("queue.alter", &["config", "discard_dead"]);
    get "/v1/queues/{queue}" Group(Describe) => queues::describe;
    delete "/v1/queues/{queue}" Group(Delete) => queues::delete,
        audit: Removal("queue.delete", &[]), dry_run: true;
    post "/v1/queues/{queue}/receive" Group(Read) => queues::receive::receive, audit: NoChange;
    post "/v1/queues/{queue}/settle" Group(Read) => queues::settle::settle, audit: NoChange;
    post "/v1/queues/{queue}/pause" Group(AlterConfigs) => queues::pause,
        audit: Action("queue.pause", &[]);
    post "/v1/queues/{queue}/resume" Group(AlterConfigs) => queues::resume,
        audit: Action("queue.resume", &[]);
    get "/v1/queues/{queue}/messages" Group(Describe) => queues::messages::list;
    get "/v1/queues/{queue}/messages/{id}" Group(Describe) => queues::messages::get;
    post "/v1/queues/{queue}/cancel" Group(Read) => queues::single::cancel,
        audit: Removal("queue.cancel", &["ids"]);
    post "/v1/queues/{queue}/reschedule" Group(Read) => queues::single::reschedule,
        audit: Action("queue.reschedule", &["ids", "deliver_at"]);
    post "/v1/queues/{queue}/discard" Group(Read) => queues::single::discard,
        audit: Removal("queue.discard", &["ids"]);
    post "/v1/queues/{queue}/declare" Checked => queues::declare,
        audit: Action("queue.declare", &["topics", "start", "config"]);
    post "/v1/queues/{queue}/purge" Group(Delete) => queues::purge,
        audit: Removal("queue.purge", &["dry_run"]), dry_run: true;
    post "/v1/queues/{queue}/reset" Group(Delete) => queues::reset,
        audit: Removal("queue.reset", &["to"]), dry_run: true;
    post "/v1/queues/{queue}/redrive" Group(Read) => queues::redrive::redrive,
        audit: Action("queue.redrive", &["all", "messages", "ids"]);

    get "/v1/tables" Checked => tables::list;
    get "/v1/tables/{topic}" Topic(Describe) => tables::describe;
    get "/v1/tables/{topic}/rows" Topic(Read) => tables::rows::preview;
    get "/v1/tables/{topic}/version" Topic(Read) => tables::versions::describe;
    get "/v1/table-versions" Checked => tables::versions::list;
    delete "/v1/tables/{topic}" Topic(Delete) => tables::drop,
        audit: Removal("table.drop", &[]), dry_run: true;
    post "/v1/tables/{topic}/rebuild" Topic(Delete) => tables::rebuild,
        audit: Removal("table.rebuild", &[]), dry_run: true;
    get "/v1/tables/{topic}/rebuild" Topic(Describe) => tables::preview_rebuild;
    post "/v1/tables/{topic}/repair" Topic(Delete) => tables::repair::repair,
        audit: Removal("table.repair", &["step", "allow_empty", "max_removed"]), dry_run: true;
    post "/v1/tables/{topic}/rewrite" Topic(Alter) => tables::rewrite::start,
        audit: Action("table.rewrite", &[]);
    get "/v1/tables/{topic}/rewrite" Topic(Describe) => tables::rewrite::describe;
    post "/v1/tables/{topic}/skip-damaged" Topic(Delete) => tables::skip_damaged,
        audit: Action("table.skip", &[]), dry_run: true;

    get "/v1/mirrors" Cluster(Describe) => mirrors::list;
    put "/v1/mirrors/{mirror}" Cluster(Admin) => mirrors::put,
        audit: Action("mirror.put", &["topics", "exclude", "groups", "forward", "acls"]);
    get "/v1/mirrors/{mirror}" Cluster(Describe) => mirrors::describe;
    delete "/v1/mirrors/{mirror}" Cluster(Admin) => mirrors::delete,
        audit: Removal("mirror.delete", &[]), dry_run: true;
    post "/v1/mirrors/{mirror}/pause" Cluster(Admin) => mirrors::pause,
        audit: Action("mirror.pause", &[]);
    post "/v1/mirrors/{mirror}/resume" Cluster(Admin) => mirrors::resume,
        audit: Action("mirror.resume", &["skip_deleted"]);
    post "/v1/mirrors/{mirror}/promote" Cluster(Admin) => mirrors::promote,
        audit: Action("mirror.promote", &["topics", "force", "writers_stopped", "dry_run"]);
    post "/v1/mirrors/{mirror}/take" Cluster(Admin) => mirrors::groups::take,
        audit: Action("mirror.take", &["group", "force"]);
    post "/v1/mirrors/{mirror}/return" Cluster(Admin) => mirrors::groups::give_back,
        audit: Action("mirror.return", &["group", "force"]);
    post "/v1/mirrors/{mirror}/check" Cluster(Admin) => mirrors::inspect::check, audit: NoChange;
    post "/v1/mirrors/{mirror}/verify" Cluster(Admin) => mirrors::inspect::verify, audit: NoChange;
    post "/v1/mirrors/{mirror}/verify/records" Cluster(Admin) => mirrors::inspect::records, audit: NoChange;

    get "/v1/cluster" Cluster(Describe) => cluster::describe;
    get "/v1/cluster/name" Checked => cluster::name::describe;
    get "/v1/cluster/activity" Cluster(Describe) => cluster::activity::describe;
    get "/v1/cluster/settings" Cluster(DescribeConfigs) => cluster::settings;
    patch "/v1/cluster/settings" Cluster(AlterConfigs) => cluster::alter_settings,
        audit: Action("settings.alter", &["settings"]), dry_run: true;
    get "/v1/cluster/frontends" Cluster(Describe) => cluster::frontends;
    get "/v1/cluster/maintenance" Cluster(Describe) => cluster::maintenance;
    get "/v1/usage" Cluster(Describe) => usage::describe;
    get "/v1/usage/small-appends" Cluster(Describe) => usage::small_appends::describe;
    post "/v1/cluster/nodes" Cluster(Admin) => cluster::add_node,
        audit: Action("node.add", &["address", "promote"]);
    delete "/v1/cluster/nodes/{node}" Cluster(Admin) => cluster::remove_node,
        audit: Action("node.remove", &[]);
    post "/v1/cluster/leader" Cluster(Admin) => cluster::transfer_leadership,
        audit: Action("leader.transfer", &["to"]);
    post "/v1/cluster/upgrade" Cluster(Admin) => cluster::upgrade,
        audit: Action("cluster.upgrade", &["to", "dry_run"]);

    get "/v1/login" Public => tokens::login::begin;
    post "/v1/login" Public => tokens::login::complete, audit: NoChange;
    post "/v1/login/explain" Cluster(Admin) => tokens::explain::explain, audit: NoChange;
    get "/v1/whoami" Checked => tokens::login::whoami;
    get "/v1/tokens" Cluster(Admin) => tokens::list;
    post "/v1/tokens" Cluster(Admin) => tokens::create, audit: InHandler;
    patch "/v1/tokens/{token}" Cluster(Admin) => tokens::alter,
        audit: Action("token.alter", &["description", "grants", "expires_in_ms", "quotas"]);
    delete "/v1/tokens/{token}" Cluster(Admin) => tokens::revoke,
        audit: Action("token.revoke", &[]);
    get "/v1/acls" Cluster(Admin) => acls::list;
    post "/v1/acls" Cluster(Admin) => acls::change,
        audit: Action("acl.change", &["add", "remove"]);
    get "/v1/acls/explain" Cluster(Admin) => acls::explain;
    get "/v1/users" Cluster(Admin) => tokens::users::list;
    patch "/v1/users/{user}" Cluster(Admin) => tokens::users::alter,
        audit: Action("user.alter", &["quotas"]);
    delete "/v1/users/{user}" Cluster(Admin) => tokens::users::delete,
        audit: Action("user.delete", &[]);
    get "/v1/disabled-principals" Cluster(Admin) => tokens::disabled::list;
    put "/v1/disabled-principals/{principal}" Cluster(Admin) => tokens::disabled::disable,
        audit: Action("principal.disable", &["reason"]);
    delete "/v1/disabled-principals/{principal}" Cluster(Admin) => tokens::disabled::enable,
        audit: Action("principal.enable", &[]);

    get "/healthz" Public => operations::health, role: None;
    get "/readyz" Public => operations::readiness, role: None;
    get "/metrics" Cluster(Describe) => operations::metrics, role: None;
}

// Iceberg and Confluent describe their own APIs, and the console is no API.
table! { UNDESCRIBED:
    get "/iceberg/v1/config" Checked => tables::catalog::config;
    get "/iceberg/v1/namespaces" Checked => tables::catalog::namespaces;
    get "/iceberg/v1/namespaces/{namespace}" Checked => tables::catalog::namespace;
    get "/iceberg/v1/namespaces/{namespace}/tables" Checked => tables::catalog::tables;
    get "/iceberg/v1/namespaces/{namespace}/tables/{topic}" Checked => tables::catalog::load;
    post "/iceberg/v1/namespaces/{namespace}/tables/{topic}/sign" Topic(Read) => tables::signing::sign,
        audit: NoChange;

    get "/registry" Checked => registry::read::root;
    get "/registry/" Checked => registry::read::root;
    get "/registry/schemas" Checked => registry::read::schemas;
    get "/registry/schemas/types" Checked => registry::read::types;
    get "/registry/schemas/ids/{id}" Checked => registry::read::by_id;
    get "/registry/schemas/ids/{id}/schema" Checked => registry::read::text_by_id;
    get "/registry/schemas/ids/{id}/subjects" Checked => registry::read::subjects_of_id;
    get "/registry/schemas/ids/{id}/versions" Checked => registry::read::versions_of_id;
    get "/registry/schemas/guids/{guid}" Checked => registry::read::by_guid;
    get "/registry/subjects" Checked => registry::read::subjects;
    post "/registry/subjects/{subject}" Subject(Describe) => registry::register::look_up, audit: NoChange;
    delete "/registry/subjects/{subject}" Subject(Delete) => registry::delete::subject,
        audit: Removal("schema.delete", &["permanent"]), dry_run: true;
    get "/registry/subjects/{subject}/versions" Subject(Describe) => registry::read::versions;
    post "/registry/subjects/{subject}/versions" Subject(Write) => registry::register::register,
        audit: InHandler;
    get "/registry/subjects/{subject}/versions/{version}" Subject(Describe) => registry::read::version;
    delete "/registry/subjects/{subject}/versions/{version}" Subject(Delete) => registry::delete::version,
        audit: Removal("schema.delete", &["permanent"]), dry_run: true;
    get "/registry/subjects/{subject}/versions/{version}/schema" Subject(Describe) => registry::read::text_of_version;
    get "/registry/subjects/{subject}/versions/{version}/referencedby" Subject(Describe) => registry::read::referrers;
    post "/registry/compatibility/subjects/{subject}/versions" Subject(Describe) => registry::register::check,
        audit: NoChange;
    post "/registry/compatibility/subjects/{subject}/versions/{version}" Subject(Describe) => registry::register::check,
        audit: NoChange;
    get "/registry/config" Checked => registry::config::get;
    put "/registry/config" Cluster(AlterConfigs) => registry::config::put,
        audit: Action("schema.config", &["compatibility", "normalize"]);
    delete "/registry/config" Cluster(AlterConfigs) => registry::config::delete,
        audit: Action("schema.config", &[]);
    get "/registry/config/{subject}" Subject(Describe) => registry::config::get;
    put "/registry/config/{subject}" Subject(AlterConfigs) => registry::config::put,
        audit: Action("schema.config", &["compatibility", "normalize"]);
    delete "/registry/config/{subject}" Subject(AlterConfigs) => registry::config::delete,
        audit: Action("schema.config", &[]);
    get "/registry/mode" Checked => registry::config::get_mode;
    put "/registry/mode" Cluster(AlterConfigs) => registry::config::put_mode,
        audit: Action("schema.mode", &["mode", "force"]);
    delete "/registry/mode" Cluster(AlterConfigs) => registry::config::delete_mode,
        audit: Action("schema.mode", &[]);
    get "/registry/mode/{subject}" Subject(Describe) => registry::config::get_mode;
    put "/registry/mode/{subject}" Subject(AlterConfigs) => registry::config::put_mode,
        audit: Action("schema.mode", &["mode", "force"]);
    delete "/registry/mode/{subject}" Subject(AlterConfigs) => registry::config::delete_mode,
        audit: Action("schema.mode", &[]);

    get "/" Public => console::home;
    get "/console" Public => console::page;
    get "/console/" Public => console::redirect;
    get "/console/{*asset}" Public => console::asset;

    get "/openapi.json" Public => openapi_document, role: None;
}

static OPENAPI_DOCUMENT: LazyLock<String> =
    LazyLock::new(|| openapi::document(DescribedHandlers::openapi(), has_dry_run));

/// All routes, in no particular order.
pub fn routes() -> impl Iterator<Item = &'static Route> {
    rows().map(|row| &row.route)
}

/// The routes of the configured roles, each with its permission check.
pub(crate) fn all(services: &Arc<Services>) -> Router<ApiState> {
    let served = rows().filter(|row| row.role.is_none_or(|role| services.settings.roles.contains(&role)));
    served.fold(Router::new(), |router, row| row.add_to(router, services))
}

fn rows() -> impl Iterator<Item = &'static Row> {
    DESCRIBED.iter().chain(UNDESCRIBED)
}

fn has_dry_run(method: &str, path: &str) -> bool {
    rows().any(|row| row.route.method == method && row.route.path == path && row.has_dry_run)
}

async fn openapi_document() -> Response {
    ([(CONTENT_TYPE, content_type::JSON)], OPENAPI_DOCUMENT.as_str()).into_response()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;

    #[test]
    fn the_api_description_and_its_copy_are_current() {
        carnax_tidy::check_file("docs/reference/openapi.json", &OPENAPI_DOCUMENT);
    }

    #[test]
    fn operations_have_unique_ids_and_described_responses() {
        let document: Value = serde_json::from_str(&OPENAPI_DOCUMENT).unwrap();
        let mut ids = BTreeSet::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                let id = operation["operationId"].as_str().unwrap();
                assert!(ids.insert(id), "{method} {path}: operation id {id} is not unique");
                for (status, response) in operation["responses"].as_object().unwrap() {
                    let description = response["description"].as_str().unwrap_or_default();
                    assert!(!description.is_empty(), "{method} {path}: {status} without description");
                }
            }
        }
    }
}
