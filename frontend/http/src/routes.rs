//! The table of all routes and their permissions.
//!
//! Every route is defined here, so that none exists without a permission. If the permission depends on the body or the
//! query, it is [`Permission::Checked`], and the handler checks it with the [`Caller`].

mod guard;

use std::fmt;
use std::sync::Arc;

use axum::Router;
use axum::routing::{MethodRouter, delete, get, patch, post, put};
use carnax_frontend_base::config::Role;
use carnax_frontend_services::Services;
use carnax_rpc::acl::Operation;

use self::guard::{Rules, guarded};
use super::actions::Action;
use super::api::ApiState;
use super::dry_run::previews;
use super::handlers::{
    acls, append, atomic, cluster, console, fencing, fetch, fetch_partitions, groups, mirrors, operations,
    producers, queues, registry, tables, tokens, topic_records, topics, transactions, usage, wakeups,
};
use super::{confluent, dry_run, openapi};

/// The permission that a route requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    /// None: no token is required.
    Public,
    /// A valid token. The handler checks the permissions for the resources in the request and the response.
    Checked,
    /// An operation on the topic in the path.
    Topic(Operation),
    /// Reading the topic in the path, or a signed URL for the requested key.
    ReadUrl,
    /// An operation on the topic with the name of the subject in the path, without `-key` or `-value`.
    Subject(Operation),
    /// An operation on at least one topic.
    SomeTopic(Operation),
    /// An operation on the group in the path. A queue is a group.
    Group(Operation),
    /// An operation on the transactional id in the path.
    Transaction(Operation),
    /// An operation on the cluster.
    Cluster(Operation),
}

use Operation::{Admin, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write};
use Permission::{Checked, Cluster, Group, Public, ReadUrl, SomeTopic, Subject, Topic, Transaction};

/// A route of the API.
#[derive(Debug, Clone, Copy)]
pub struct Route {
    /// The method, in lower case.
    pub method: &'static str,
    /// The path, with parameters in braces.
    pub path: &'static str,
    /// The required permission.
    pub permission: Permission,
}

/// All routes, in no particular order.
pub fn routes() -> impl Iterator<Item = &'static Route> {
    API.iter().chain(OPERATIONS)
}

macro_rules! routes {
    ($table:ident, $function:ident: $($method:ident $path:literal $permission:expr => $handler:path;)*) => {
        const $table: &[Route] = &[
            $(Route { method: stringify!($method), path: $path, permission: $permission },)*
        ];

        fn $function(services: &Arc<Services>) -> Router<ApiState> {
            let handlers = [$($method($handler),)*];
            $table.iter().zip(handlers).fold(Router::new(), |router, (route, handler)| add_route(router, services, route, handler))
        }
    };
}

routes! { API, api_routes:
    get "/v1/topics" Checked => topics::list;
    put "/v1/topics/{topic}" Topic(Create) => topics::create;
    get "/v1/topics/{topic}" Topic(Describe) => topics::describe;
    patch "/v1/topics/{topic}" Checked => topics::alter;
    delete "/v1/topics/{topic}" Topic(Delete) => topics::delete;
    get "/v1/deleted-topics" Checked => topics::deleted::list;
    post "/v1/deleted-topics/{topic}/{id}/undelete" Topic(Delete) => topics::deleted::undelete;
    delete "/v1/deleted-topics/{topic}/{id}" Topic(Delete) => topics::deleted::purge;
    post "/v1/topics/{topic}/records" Topic(Write) => append::to_topic;
    get "/v1/topics/{topic}/records" ReadUrl => topic_records::follow_topic;
    post "/v1/topics/{topic}/partitions/{partition}/records" Topic(Write) => append::to_partition;
    get "/v1/topics/{topic}/partitions/{partition}/records" Topic(Read) => fetch::records;
    delete "/v1/topics/{topic}/partitions/{partition}/records" Topic(Delete) => topics::trim;
    post "/v1/topics/{topic}/erasures" Topic(Delete) => topics::erasures::start;
    get "/v1/topics/{topic}/erasures" Topic(Describe) => topics::erasures::list;
    get "/v1/topics/{topic}/erasures/{erasure}" Topic(Describe) => topics::erasures::describe;
    post "/v1/append" Checked => atomic::append;
    post "/v1/fetch" Checked => fetch_partitions::fetch;
    get "/v1/topics/{topic}/wakeups" Topic(DescribeConfigs) => wakeups::list;
    put "/v1/topics/{topic}/wakeups/{wakeup}" Topic(AlterConfigs) => wakeups::put;
    delete "/v1/topics/{topic}/wakeups/{wakeup}" Topic(AlterConfigs) => wakeups::delete;
    put "/v1/topics/{topic}/partitions/{partition}/fencing-token" Topic(Write) => fencing::set;
    get "/v1/topics/{topic}/partitions/{partition}/fencing-token" Topic(Describe) => fencing::describe;
    get "/v1/topics/{topic}/partitions/{partition}/offsets" Topic(Describe) => fetch::offsets;
    get "/v1/topics/{topic}/offsets" Topic(Describe) => fetch::topic_offsets;
    get "/v1/producers/{producer}" SomeTopic(Write) => producers::describe;
    post "/v1/producers/{producer}/epoch" SomeTopic(Write) => producers::raise_epoch;
    get "/v1/groups" Checked => groups::list;
    get "/v1/groups/{group}" Group(Describe) => groups::describe;
    delete "/v1/groups/{group}" Group(Delete) => groups::delete;
    post "/v1/groups/{group}/members" Group(Read) => groups::join;
    delete "/v1/groups/{group}/members/{member}" Group(Read) => groups::leave;
    post "/v1/groups/{group}/members/{member}/heartbeat" Group(Read) => groups::heartbeat;
    get "/v1/groups/{group}/offsets" Group(Describe) => groups::offsets::fetch;
    post "/v1/groups/{group}/offsets" Group(Read) => groups::offsets::commit;
    post "/v1/groups/{group}/offsets/reset" Group(Read) => groups::reset::reset;
    get "/v1/transactions" Checked => transactions::list;
    get "/v1/transactions/{transaction}" Transaction(Describe) => transactions::describe;
    post "/v1/transactions/{transaction}/abort" Transaction(Write) => transactions::abort;
    get "/v1/queues" Checked => queues::list;
    put "/v1/queues/{queue}" Group(AlterConfigs) => queues::put;
    get "/v1/queues/{queue}" Group(Describe) => queues::describe;
    delete "/v1/queues/{queue}" Group(Delete) => queues::delete;
    post "/v1/queues/{queue}/receive" Group(Read) => queues::receive::receive;
    post "/v1/queues/{queue}/settle" Group(Read) => queues::settle::settle;
    post "/v1/queues/{queue}/pause" Group(AlterConfigs) => queues::pause;
    post "/v1/queues/{queue}/resume" Group(AlterConfigs) => queues::resume;
    get "/v1/queues/{queue}/messages" Group(Describe) => queues::messages::list;
    get "/v1/queues/{queue}/messages/{id}" Group(Describe) => queues::messages::get;
    post "/v1/queues/{queue}/cancel" Group(Read) => queues::single::cancel;
    post "/v1/queues/{queue}/reschedule" Group(Read) => queues::single::reschedule;
    post "/v1/queues/{queue}/discard" Group(Read) => queues::single::discard;
    post "/v1/queues/{queue}/declare" Group(AlterConfigs) => queues::declare;
    post "/v1/queues/{queue}/purge" Group(Delete) => queues::purge;
    post "/v1/queues/{queue}/reset" Group(Delete) => queues::reset;
    post "/v1/queues/{queue}/redrive" Group(Read) => queues::redrive::redrive;
    get "/v1/tables" Checked => tables::list;
    get "/v1/tables/{topic}" Topic(Describe) => tables::describe;
    get "/v1/tables/{topic}/rows" Topic(Read) => tables::rows::preview;
    get "/v1/tables/{topic}/version" Topic(Read) => tables::versions::describe;
    get "/v1/table-versions" Checked => tables::versions::list;
    delete "/v1/tables/{topic}" Topic(Delete) => tables::drop;
    post "/v1/tables/{topic}/rebuild" Topic(Delete) => tables::rebuild;
    get "/v1/tables/{topic}/rebuild" Topic(Describe) => tables::preview_rebuild;
    post "/v1/tables/{topic}/repair" Topic(Delete) => tables::repair::repair;
    post "/v1/tables/{topic}/rewrite" Topic(Alter) => tables::rewrite::start;
    get "/v1/tables/{topic}/rewrite" Topic(Describe) => tables::rewrite::describe;
    post "/v1/tables/{topic}/skip-damaged" Topic(Delete) => tables::skip_damaged;
    get "/iceberg/v1/config" Checked => tables::catalog::config;
    get "/iceberg/v1/namespaces" Checked => tables::catalog::namespaces;
    get "/iceberg/v1/namespaces/{namespace}" Checked => tables::catalog::namespace;
    get "/iceberg/v1/namespaces/{namespace}/tables" Checked => tables::catalog::tables;
    get "/iceberg/v1/namespaces/{namespace}/tables/{topic}" Checked => tables::catalog::load;
    post "/iceberg/v1/namespaces/{namespace}/tables/{topic}/sign" Topic(Read) => tables::signing::sign;
    get "/v1/mirrors" Cluster(Describe) => mirrors::list;
    put "/v1/mirrors/{mirror}" Cluster(Admin) => mirrors::put;
    get "/v1/mirrors/{mirror}" Cluster(Describe) => mirrors::describe;
    delete "/v1/mirrors/{mirror}" Cluster(Admin) => mirrors::delete;
    post "/v1/mirrors/{mirror}/pause" Cluster(Admin) => mirrors::pause;
    post "/v1/mirrors/{mirror}/resume" Cluster(Admin) => mirrors::resume;
    post "/v1/mirrors/{mirror}/promote" Cluster(Admin) => mirrors::promote;
    post "/v1/mirrors/{mirror}/take" Cluster(Admin) => mirrors::groups::take;
    post "/v1/mirrors/{mirror}/return" Cluster(Admin) => mirrors::groups::give_back;
    post "/v1/mirrors/{mirror}/check" Cluster(Admin) => mirrors::inspect::check;
    post "/v1/mirrors/{mirror}/verify" Cluster(Admin) => mirrors::inspect::verify;
    post "/v1/mirrors/{mirror}/verify/records" Cluster(Admin) => mirrors::inspect::records;
    get "/v1/cluster" Cluster(Describe) => cluster::describe;
    get "/v1/cluster/settings" Cluster(DescribeConfigs) => cluster::settings;
    patch "/v1/cluster/settings" Cluster(AlterConfigs) => cluster::alter_settings;
    get "/v1/cluster/frontends" Cluster(Describe) => cluster::frontends;
    get "/v1/cluster/maintenance" Cluster(Describe) => cluster::maintenance;
    get "/v1/usage" Cluster(Describe) => usage::describe;
    get "/v1/usage/small-appends" Cluster(Describe) => usage::small_appends::describe;
    post "/v1/cluster/nodes" Cluster(Admin) => cluster::add_node;
    delete "/v1/cluster/nodes/{node}" Cluster(Admin) => cluster::remove_node;
    post "/v1/cluster/leader" Cluster(Admin) => cluster::transfer_leadership;
    post "/v1/cluster/upgrade" Cluster(Admin) => cluster::upgrade;
    get "/v1/login" Public => tokens::login::begin;
    post "/v1/login" Public => tokens::login::complete;
    post "/v1/login/explain" Cluster(Admin) => tokens::explain::explain;
    get "/v1/whoami" Checked => tokens::login::whoami;
    get "/v1/tokens" Cluster(Admin) => tokens::list;
    post "/v1/tokens" Cluster(Admin) => tokens::create;
    patch "/v1/tokens/{token}" Cluster(Admin) => tokens::alter;
    delete "/v1/tokens/{token}" Cluster(Admin) => tokens::revoke;
    get "/v1/acls" Cluster(Admin) => acls::list;
    post "/v1/acls" Cluster(Admin) => acls::change;
    get "/v1/acls/explain" Cluster(Admin) => acls::explain;
    get "/v1/users" Cluster(Admin) => tokens::users::list;
    patch "/v1/users/{user}" Cluster(Admin) => tokens::users::alter;
    delete "/v1/users/{user}" Cluster(Admin) => tokens::users::delete;
    get "/v1/disabled-principals" Cluster(Admin) => tokens::disabled::list;
    put "/v1/disabled-principals/{principal}" Cluster(Admin) => tokens::disabled::disable;
    delete "/v1/disabled-principals/{principal}" Cluster(Admin) => tokens::disabled::enable;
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
    post "/registry/subjects/{subject}" Subject(Describe) => registry::register::look_up;
    delete "/registry/subjects/{subject}" Subject(Delete) => registry::delete::subject;
    get "/registry/subjects/{subject}/versions" Subject(Describe) => registry::read::versions;
    post "/registry/subjects/{subject}/versions" Subject(Write) => registry::register::register;
    get "/registry/subjects/{subject}/versions/{version}" Subject(Describe) => registry::read::version;
    delete "/registry/subjects/{subject}/versions/{version}" Subject(Delete) => registry::delete::version;
    get "/registry/subjects/{subject}/versions/{version}/schema" Subject(Describe) => registry::read::text_of_version;
    get "/registry/subjects/{subject}/versions/{version}/referencedby" Subject(Describe) => registry::read::referrers;
    post "/registry/compatibility/subjects/{subject}/versions" Subject(Describe) => registry::register::check;
    post "/registry/compatibility/subjects/{subject}/versions/{version}" Subject(Describe) => registry::register::check;
    get "/registry/config" Checked => registry::config::get;
    put "/registry/config" Cluster(AlterConfigs) => registry::config::put;
    delete "/registry/config" Cluster(AlterConfigs) => registry::config::delete;
    get "/registry/config/{subject}" Subject(Describe) => registry::config::get;
    put "/registry/config/{subject}" Subject(AlterConfigs) => registry::config::put;
    delete "/registry/config/{subject}" Subject(AlterConfigs) => registry::config::delete;
    get "/registry/mode" Checked => registry::config::get_mode;
    put "/registry/mode" Cluster(AlterConfigs) => registry::config::put_mode;
    delete "/registry/mode" Cluster(AlterConfigs) => registry::config::delete_mode;
    get "/registry/mode/{subject}" Subject(Describe) => registry::config::get_mode;
    put "/registry/mode/{subject}" Subject(AlterConfigs) => registry::config::put_mode;
    delete "/registry/mode/{subject}" Subject(AlterConfigs) => registry::config::delete_mode;
    get "/" Public => console::home;
    get "/console" Public => console::page;
    get "/console/" Public => console::redirect;
    get "/console/{*asset}" Public => console::asset;
}

routes! { OPERATIONS, operation_routes:
    get "/healthz" Public => operations::health;
    get "/readyz" Public => operations::readiness;
    get "/openapi.json" Public => openapi::document;
    get "/metrics" Cluster(Describe) => operations::metrics;
}

/// The routes of the configured roles, each with its permission check.
pub(crate) fn all(services: &Arc<Services>) -> Router<ApiState> {
    let operations = operation_routes(services);
    if services.settings.roles.contains(&Role::Serve) {
        operations.merge(api_routes(services))
    } else {
        operations
    }
}

fn add_route(
    mut router: Router<ApiState>,
    services: &Arc<Services>,
    &Route { method, path, permission }: &Route,
    mut handler: MethodRouter<ApiState>,
) -> Router<ApiState> {
    let mut rules = Rules { permission, action: Action::of(method, path), has_preview: false };
    if let Some(preview) = previews::of(method, path) {
        rules.has_preview = true;
        let always = guarded(preview.clone(), services, Rules { action: None, ..rules });
        router = router.route(&format!("{}{path}", dry_run::PATH_PREFIX), always);
        handler = dry_run::dispatching(method, handler, preview);
    }
    let handler = guarded(handler, services, rules);
    if let Some(second) = confluent::root_path(path) {
        router = router.route(second, handler.clone());
    }
    router.route(path, handler)
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Public => f.write_str("nothing"),
            Self::Checked => f.write_str("depends on the request"),
            Self::Topic(operation) => write!(f, "`{operation}` on the topic"),
            Self::ReadUrl => {
                f.write_str("`Read` on the topic, or a [signed URL](../security/tokens.md#signed-urls)")
            }
            Self::Subject(operation) => write!(f, "`{operation}` on the topic of the subject"),
            Self::SomeTopic(operation) => write!(f, "`{operation}` on any topic"),
            Self::Group(operation) => write!(f, "`{operation}` on the group"),
            Self::Transaction(operation) => write!(f, "`{operation}` on the transactional id"),
            Self::Cluster(operation) => write!(f, "`{operation}` on the cluster"),
        }
    }
}
