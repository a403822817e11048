//! `/openapi.json`: the OpenAPI description, generated from the handlers. `docs/reference/openapi.json` is a copy.

mod modifiers;

use std::sync::LazyLock;

use axum::response::{IntoResponse, Response};
use carnax_core::http::content_type;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;
use http::header::CONTENT_TYPE;
use utoipa::OpenApi;

use super::handlers::{
    acls, append, atomic, cluster, fencing, fetch, fetch_partitions, groups, mirrors, operations, producers,
    queues, tables, tokens, topic_records, topics, transactions, usage, wakeups,
};
use modifiers::{AccessToken, DryRuns, OptionalFields, Parameters, Problems, RequiredBodies};

#[derive(OpenApi)]
#[openapi(
    info(title = "Carnax", description = "A distributed commit log in object storage"),
    paths(
        append::to_topic,
        append::to_partition,
        atomic::append,
        fencing::set,
        fencing::describe,
        producers::describe,
        producers::raise_epoch,
        fetch::records,
        topic_records::follow_topic,
        fetch::offsets,
        fetch::topic_offsets,
        fetch_partitions::fetch,
        groups::join,
        groups::heartbeat,
        groups::leave,
        groups::list,
        groups::describe,
        groups::delete,
        groups::offsets::fetch,
        groups::offsets::commit,
        groups::reset::reset,
        queues::list,
        queues::put,
        queues::describe,
        queues::delete,
        queues::receive::receive,
        queues::settle::settle,
        queues::pause,
        queues::resume,
        queues::messages::list,
        queues::messages::get,
        queues::single::cancel,
        queues::single::reschedule,
        queues::single::discard,
        queues::declare,
        queues::purge,
        queues::reset,
        queues::redrive::redrive,
        tables::list,
        tables::describe,
        tables::rows::preview,
        tables::preview_rebuild,
        tables::rebuild,
        tables::repair::repair,
        tables::rewrite::start,
        tables::rewrite::describe,
        tables::skip_damaged,
        tables::drop,
        tables::versions::list,
        tables::versions::describe,
        topics::list,
        topics::create,
        topics::describe,
        topics::alter,
        topics::delete,
        topics::deleted::list,
        topics::deleted::undelete,
        topics::deleted::purge,
        topics::trim,
        topics::erasures::start,
        topics::erasures::list,
        topics::erasures::describe,
        transactions::list,
        transactions::describe,
        transactions::abort,
        mirrors::list,
        mirrors::put,
        mirrors::describe,
        mirrors::delete,
        mirrors::pause,
        mirrors::resume,
        mirrors::promote,
        mirrors::groups::take,
        mirrors::groups::give_back,
        mirrors::inspect::check,
        mirrors::inspect::verify,
        mirrors::inspect::records,
        wakeups::put,
        wakeups::list,
        wakeups::delete,
        cluster::describe,
        cluster::settings,
        cluster::alter_settings,
        cluster::add_node,
        cluster::remove_node,
        cluster::transfer_leadership,
        cluster::upgrade,
        cluster::frontends,
        cluster::maintenance,
        tokens::login::begin,
        tokens::login::complete,
        tokens::explain::explain,
        tokens::login::whoami,
        tokens::list,
        tokens::create,
        tokens::alter,
        tokens::revoke,
        acls::list,
        acls::change,
        acls::explain,
        tokens::users::list,
        tokens::users::alter,
        tokens::users::delete,
        tokens::disabled::list,
        tokens::disabled::disable,
        tokens::disabled::enable,
        usage::describe,
        usage::small_appends::describe,
        operations::health,
        operations::readiness,
        operations::metrics,
    ),
    components(schemas(carnax_core::problem::ProblemDocument, RecordEncoding, crate::dry_run::DryRun)),
    security((), ("token" = [])),
    modifiers(&DryRuns, &Problems, &AccessToken, &RequiredBodies, &Parameters, &OptionalFields)
)]
struct ApiDescription;

static DOCUMENT: LazyLock<String> = LazyLock::new(|| {
    let json = ApiDescription::openapi().to_pretty_json();
    json.expect("all keys of the description are strings") + "\n"
});

pub(crate) async fn document() -> Response {
    ([(CONTENT_TYPE, content_type::JSON)], DOCUMENT.as_str()).into_response()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;

    #[test]
    fn the_api_description_and_its_copy_are_current() {
        carnax_tidy::check_file("docs/reference/openapi.json", &DOCUMENT);
    }

    #[test]
    fn operations_have_unique_ids_and_described_responses() {
        let document: Value = serde_json::from_str(&DOCUMENT).unwrap();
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
