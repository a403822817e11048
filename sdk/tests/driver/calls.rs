//! Makes the public calls that `testing/sdks/calls.py` asks for.

use std::cell::RefCell;
use std::sync::Arc;

use anyhow::Context;
use carnax::{Client, RequestError, SideEffects};
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};

use crate::{admin_calls, data_calls, print};

/// Its name lists the functions that it covers.
pub(crate) type Call<'a> = (&'static str, Box<dyn Fn() -> LocalBoxFuture<'a, anyhow::Result<Value>> + 'a>);

/// The names of the objects of this run.
pub(crate) struct Names {
    pub(crate) topic: String,
    pub(crate) jobs: String,
    pub(crate) odd: String,
    /// The argument that a setup has prepared for the current call.
    pub(crate) given: RefCell<String>,
}

/// Builds calls from expressions of the type `Result`. Only the results of the first form are compared.
macro_rules! calls {
    (compared: $($name:literal => $call:expr,)*) => {
        vec![$($crate::calls::call($name, move || async move { Ok(serde_json::json!($call?)) })),*]
    };
    ($($name:literal => $call:expr,)*) => {
        calls!(compared: $($name => $call.map(drop),)*)
    };
}
pub(crate) use calls;

pub(crate) fn call<'a, F>(name: &'static str, start: impl Fn() -> F + 'a) -> Call<'a>
where
    F: Future<Output = anyhow::Result<Value>> + 'a,
{
    (name, Box::new(move || Box::pin(start())))
}

pub(crate) async fn make(client: Client, topic: &str, odd: &str) -> anyhow::Result<()> {
    let names = Names {
        topic: topic.to_owned(),
        jobs: format!("{topic}-jobs"),
        odd: odd.to_owned(),
        given: RefCell::default(),
    };
    let (admin, registry, queue) = (client.admin(), client.registry(), client.queue(odd));
    let calls: Vec<Call<'_>> = [
        data_calls::of_topics(&client, &names),
        data_calls::of_queues(&client, &queue, &names),
        data_calls::of_consumers(&client, &names),
        admin_calls::of_queues_and_groups(&admin, &names),
        admin_calls::of_topics(&admin, &names),
        admin_calls::of_access(&admin, &names),
        admin_calls::of_the_cluster(&admin, &names),
        admin_calls::of_schemas(&registry, &names),
    ]
    .into_iter()
    .flatten()
    .collect();
    print(json!(calls.iter().map(|(name, _)| name).collect::<Vec<_>>()));

    // Meanwhile, the runtime must notice connections that are closed.
    let read_line = || tokio::task::spawn_blocking(|| std::io::stdin().lines().next());
    while let Some(line) = read_line().await?.transpose()? {
        let (wanted, given) = line.split_once('\t').unwrap_or((&line, "missing"));
        names.given.replace(given.to_owned());
        let (_, call) = calls.iter().find(|(name, _)| *name == wanted).context("unknown call")?;
        print(call().await.map_or_else(|error| failure(&error), |result| json!({ "result": result })));
    }
    Ok(())
}

fn failure(error: &anyhow::Error) -> Value {
    let request = error.chain().find_map(|cause| {
        cause
            .downcast_ref::<RequestError>()
            .or_else(|| cause.downcast_ref::<Arc<RequestError>>().map(Arc::as_ref))
    });
    let is_unknown =
        request.is_some_and(|error| error.retryable() && error.side_effects() == SideEffects::Possible);
    json!({ "error": request.and_then(RequestError::code), "is_unknown": is_unknown, "text": format!("{error:#}") })
}
