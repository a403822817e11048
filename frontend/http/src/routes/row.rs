//! A row of the table of routes, and the macros that read the table.

use std::sync::Arc;

use axum::Router;
use axum::routing::MethodRouter;
use carnax_frontend_base::config::Role;
use carnax_frontend_base::health::requests::Timing;
use carnax_frontend_services::Services;

use super::feature;
use super::guard::{DryRuns, Rules, guarded};
use super::permission::Permission;
use crate::actions::Action;
use crate::api::ApiState;
use crate::confluent;

/// Before the path of a route, it asks for a dry run in a way that a server without dry runs for the route cannot execute.
const DRY_RUN_PREFIX: &str = "/dry-run";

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

pub(super) struct Row {
    pub(super) route: Route,
    pub(super) handler: Handler,
    pub(super) audit: Audit,
    pub(super) has_dry_run: bool,
    pub(super) role: Option<Role>,
}

type Handler = fn() -> MethodRouter<ApiState>;

/// What the audit log records of the changes that a route makes.
pub(super) enum Audit {
    /// The name of the action, and the fields of the body or query that are recorded. No field may contain a secret or a part
    /// of a record. Dry runs are not recorded. A route without fields gets no body.
    Action(&'static str, &'static [&'static str]),
    /// An action that removes data. Its response waits for the backup, so that a restore does not bring the data back.
    Removal(&'static str, &'static [&'static str]),
    /// The handler calls `Services::change`, because only it knows the resource, or whether anything changes.
    InHandler,
    /// A read, a query with a body, or the traffic of applications.
    NoChange,
}

impl Row {
    pub(super) const fn new(route: Route, handler: Handler, audit: Audit) -> Self {
        Self { route, handler, audit, has_dry_run: false, role: Some(Role::Serve) }
    }

    pub(super) fn add_to(&self, mut router: Router<ApiState>, services: &Arc<Services>) -> Router<ApiState> {
        let Route { method, path, permission } = self.route;
        let action = match self.audit {
            Audit::Action(name, fields) => Some(Action { name, fields, is_removal: false }),
            Audit::Removal(name, fields) => Some(Action { name, fields, is_removal: true }),
            Audit::InHandler | Audit::NoChange => None,
        };
        // An operator's change can have much to do.
        let timing = if action.is_some() { Timing::Untimed } else { Timing::Timed };
        let counted = feature::of_route(method, path).map(|feature| (feature, timing));
        let mut rules = Rules { permission, action, dry_runs: DryRuns::Refused, counted };

        if self.has_dry_run {
            rules.dry_runs = DryRuns::OnRequest;
            let always = guarded((self.handler)(), services, Rules { dry_runs: DryRuns::Always, ..rules });
            router = router.route(&format!("{DRY_RUN_PREFIX}{path}"), always);
        }

        let handler = guarded((self.handler)(), services, rules);
        if let Some(second) = confluent::root_path(path) {
            router = router.route(second, handler.clone());
        }
        router.route(path, handler)
    }
}

/// Defines a constant with the rows.
macro_rules! table {
    ($table:ident: $(
        $method:ident $path:literal $permission:expr => $handler:path
        $(, audit: $audit:expr)? $(, dry_run: $dry_run:expr)? $(, role: $role:expr)?;
    )*) => {
        const $table: &[Row] = &[$(Row {
            $(has_dry_run: $dry_run,)?
            $(role: $role,)?
            ..Row::new(
                Route { method: stringify!($method), path: $path, permission: $permission },
                || axum::routing::$method(handler!($handler $(, $dry_run)?)),
                audit!($method $path $(, $audit)?),
            )
        },)*];
    };
}

/// As `table!`, and also defines a type with the OpenAPI description of the handlers.
macro_rules! described_table {
    ($table:ident, $description:ident: $(
        $method:ident $path:literal $permission:expr => $handler:path $(, $attribute:ident: $value:expr)*;
    )*) => {
        table! { $table: $($method $path $permission => $handler $(, $attribute: $value)*;)* }

        #[derive(utoipa::OpenApi)]
        #[openapi(paths($($handler),*))]
        struct $description;
    };
}

/// The attribute `audit` of a row, which only a read may omit.
macro_rules! audit {
    (get $path:literal) => {
        NoChange
    };
    ($method:ident $path:literal) => {
        compile_error!(concat!(stringify!($method), " ", $path, " needs the attribute `audit`"))
    };
    ($method:ident $path:literal, $audit:expr) => {
        $audit
    };
}

/// The handler of a row. With the attribute `dry_run`, it must leave the execution to its [`Mode`](crate::plan::Mode).
macro_rules! handler {
    ($handler:path) => {
        $handler
    };
    ($handler:path, $dry_run:expr) => {
        $crate::plan::planner($handler)
    };
}

pub(super) use {audit, described_table, handler, table};
