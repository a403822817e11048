//! The files of the web console. They are embedded here, so that an edit to one recompiles no other layer.
//!
//! Design: `docs/dev/design/console.md`.

use carnax_frontend_http::Asset;

const SCRIPT: &str = "text/javascript; charset=utf-8";

macro_rules! assets {
    ($($folder:literal { $($name:literal $media_type:expr;)* })*) => {
        &[$($(Asset {
            name: $name,
            media_type: $media_type,
            content: include_bytes!(concat!("console/", $folder, "/", $name)),
        },)*)*]
    };
}

pub(crate) const ASSETS: &[Asset] = assets! {
    "page" {
        "index.html" "text/html; charset=utf-8";
        "style.css" "text/css; charset=utf-8";
        "icon.svg" "image/svg+xml";
    }
    "assets" {
        "app.js" SCRIPT;
        "api.js" SCRIPT;
        "dom.js" SCRIPT;
        "format.js" SCRIPT;
        "topics.js" SCRIPT;
        "topic.js" SCRIPT;
        "produce.js" SCRIPT;
        "records.js" SCRIPT;
        "tail.js" SCRIPT;
        "cursor.js" SCRIPT;
        "holes.js" SCRIPT;
        "pages.js" SCRIPT;
        "reader.js" SCRIPT;
        "search.js" SCRIPT;
        "list.js" SCRIPT;
        "record.js" SCRIPT;
        "settings.js" SCRIPT;
        "groups.js" SCRIPT;
        "reset.js" SCRIPT;
        "cluster.js" SCRIPT;
        "usage.js" SCRIPT;
        "tokens.js" SCRIPT;
        "shortcuts.js" SCRIPT;
        "notices.js" SCRIPT;
        "access/acls.js" SCRIPT;
        "access/admin.js" SCRIPT;
        "access/disabled.js" SCRIPT;
        "access/explain.js" SCRIPT;
        "access/fields.js" SCRIPT;
        "access/sections.js" SCRIPT;
        "access/users.js" SCRIPT;
        "actions/action.js" SCRIPT;
        "actions/double-press.js" SCRIPT;
        "actions/result.js" SCRIPT;
        "jobs/actions.js" SCRIPT;
        "jobs/clear.js" SCRIPT;
        "jobs/columns.js" SCRIPT;
        "jobs/counts.js" SCRIPT;
        "jobs/details.js" SCRIPT;
        "jobs/job.js" SCRIPT;
        "jobs/list.js" SCRIPT;
        "jobs/message.js" SCRIPT;
        "jobs/scan.js" SCRIPT;
        "jobs/search.js" SCRIPT;
        "jobs/sections.js" SCRIPT;
        "jobs/table.js" SCRIPT;
        "overview/first-record.js" SCRIPT;
        "overview/lists.js" SCRIPT;
        "overview/page.js" SCRIPT;
        "overview/panel.js" SCRIPT;
        "values/bytes.js" SCRIPT;
        "values/decoded.js" SCRIPT;
        "values/difference.js" SCRIPT;
        "values/export.js" SCRIPT;
        "values/filter.js" SCRIPT;
        "values/grammar.js" SCRIPT;
        "values/instant.js" SCRIPT;
        "values/json.js" SCRIPT;
        "values/order.js" SCRIPT;
        "values/text.js" SCRIPT;
        "values/tree.js" SCRIPT;
        "values/words.js" SCRIPT;
        "views/activity.js" SCRIPT;
        "views/chart.js" SCRIPT;
        "views/deleted.js" SCRIPT;
        "views/dialogs.js" SCRIPT;
        "views/inputs.js" SCRIPT;
        "views/menu.js" SCRIPT;
        "views/mirrors.js" SCRIPT;
        "views/name.js" SCRIPT;
        "views/paged.js" SCRIPT;
        "views/queues.js" SCRIPT;
        "views/refresh.js" SCRIPT;
        "views/register.js" SCRIPT;
        "views/removal.js" SCRIPT;
        "views/rows.js" SCRIPT;
        "views/schemas.js" SCRIPT;
        "views/sign-in.js" SCRIPT;
        "views/tables.js" SCRIPT;
        "views/transactions.js" SCRIPT;
        "views/visibility.js" SCRIPT;
    }
};
