//! Tests calls of all kinds and their errors with a real server on loopback.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::call::{Call, Callers, StreamCall};
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use futures::StreamExt;
use prometheus::{IntCounter, IntGauge};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::oneshot;

use super::{
    BidirectionalCall, CallError, Channel, ChannelSettings, Connections, Router, serve, serve_within,
};
use crate::network::{Network, TcpNetwork};

const DEADLINE: Duration = Duration::from_secs(10);

#[derive(Debug, Serialize, Deserialize)]
struct Double(u64);
impl Call for Double {
    const NAME: &'static str = "Double";
    const CALLERS: Callers = Callers::All;
    type Reply = u64;
}

#[derive(Debug, Serialize, Deserialize)]
struct Never;
impl Call for Never {
    const NAME: &'static str = "Never";
    const CALLERS: Callers = Callers::All;
    type Reply = ();
}

#[derive(Debug, Serialize, Deserialize)]
struct Missing;
impl Call for Missing {
    const NAME: &'static str = "Missing";
    const CALLERS: Callers = Callers::All;
    type Reply = ();
}

#[derive(Debug, Serialize, Deserialize)]
struct CountTo(u64);
impl StreamCall for CountTo {
    const NAME: &'static str = "CountTo";
    const CALLERS: Callers = Callers::All;
    type Item = u64;
}

struct Echo;
impl BidirectionalCall for Echo {
    const NAME: &'static str = "Echo";
    const CALLERS: Callers = Callers::All;
    type Request = String;
    type Reply = String;
}

async fn double(request: Double) -> Result<u64, Problem> {
    let too_large =
        || Problem::new(ErrorCode::TooLarge, "number is too large").with(|facts| facts.limit = Some(10));
    (request.0 <= 10).then_some(request.0 * 2).ok_or_else(too_large)
}

fn router() -> Router {
    Router::new()
        .unary(double)
        .unary(|_: Never| std::future::pending())
        .server_stream(|request: CountTo| async move {
            let end = Problem::new(ErrorCode::Draining, "server is shutting down");
            Ok(futures::stream::iter((0..request.0).map(Ok).chain([Err(end)])).boxed())
        })
        .bidirectional::<Echo, _, _>(|requests| async move { Ok(requests) })
}

/// Rejected connections are closed, and closed connections release their slot.
#[tokio::test]
async fn connections_beyond_the_limit_are_closed() {
    let listener = TcpNetwork.listen("127.0.0.1:0").await.unwrap();
    let address = listener.local_address().unwrap().to_string();
    let open = IntGauge::new("open", "open").unwrap();
    let refused = IntCounter::new("refused", "refused").unwrap();
    let connections = Connections::new(2, open.clone(), refused.clone());
    let server =
        async { serve_within(&connections, listener, router(), std::future::pending()).await.unwrap() };
    let clients = async {
        let channel = || Channel::new(Arc::new(TcpNetwork), &address, &ChannelSettings::default()).unwrap();
        let [first, second, third] = [channel(), channel(), channel()];
        for within in [&first, &second] {
            assert_eq!(within.call(Double(4), DEADLINE).await.unwrap(), 8);
        }
        let too_many = third.call(Double(4), DEADLINE).await.unwrap_err();
        assert!(!matches!(too_many, CallError::Refused(_)), "{too_many}");
        assert!(refused.get() > 0);
        assert_eq!(open.get(), 2);
        assert_eq!(first.call(Double(4), DEADLINE).await.unwrap(), 8, "open connections are not affected");
        drop(second);
        let retry = async {
            while third.call(Double(4), DEADLINE).await.is_err() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(DEADLINE, retry).await.unwrap();
    };
    tokio::select! {
        () = server => unreachable!("the server never ends"),
        () = clients => {}
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_connection_is_closed() {
    let listener = TcpNetwork.listen("127.0.0.1:0").await.unwrap();
    let address = listener.local_address().unwrap();
    let server = tokio::spawn(serve(listener, router(), std::future::pending()));
    for opening in ["", "PRI * HTTP/2.0\r\n"] {
        let mut silent = tokio::net::TcpStream::connect(address).await.unwrap();
        silent.write_all(opening.as_bytes()).await.unwrap();
        let mut rest = Vec::new();
        let closed = tokio::time::timeout(DEADLINE * 10, silent.read_to_end(&mut rest)).await;
        assert!(closed.is_ok(), "connection not closed after {opening:?}");
    }
    server.abort();
}

async fn start() -> (Channel, oneshot::Sender<()>, tokio::task::JoinHandle<std::io::Result<()>>) {
    let listener = TcpNetwork.listen("127.0.0.1:0").await.unwrap();
    let address = listener.local_address().unwrap().to_string();
    let (stop, stopped) = oneshot::channel();
    let server = tokio::spawn(serve(listener, router(), async {
        let _ = stopped.await;
    }));
    (Channel::new(Arc::new(TcpNetwork), &address, &ChannelSettings::default()).unwrap(), stop, server)
}

#[tokio::test]
async fn every_kind_of_call_reaches_its_handler() {
    let (channel, stop, server) = start().await;
    assert_eq!(channel.call(Double(4), DEADLINE).await.unwrap(), 8);

    let counted: Vec<_> = channel.stream(CountTo(3), DEADLINE).await.unwrap().collect().await;
    let numbers: Vec<u64> = counted.iter().filter_map(|item| item.as_ref().ok().copied()).collect();
    assert_eq!(numbers, [0, 1, 2]);
    assert!(
        matches!(counted.last(), Some(Err(CallError::Refused(problem))) if problem.code == ErrorCode::Draining)
    );

    let words = futures::stream::iter(["a", "b", "c"].map(str::to_owned));
    let echoes: Vec<String> =
        channel.bidirectional::<Echo>(words, DEADLINE).await.unwrap().map(Result::unwrap).collect().await;
    assert_eq!(echoes, ["a", "b", "c"]);

    stop.send(()).unwrap();
    server.await.unwrap().unwrap();
}

#[tokio::test]
async fn errors_state_whether_the_request_may_have_been_executed() {
    let (channel, stop, server) = start().await;
    let refused = channel.call(Double(11), DEADLINE).await.unwrap_err();
    assert!(matches!(&refused, CallError::Refused(problem) if problem.facts.limit == Some(10)), "{refused}");
    assert_eq!(refused.code(), ErrorCode::TooLarge);

    let late = channel.call(Never, Duration::from_millis(50)).await.unwrap_err();
    assert_eq!(late.code(), ErrorCode::OutcomeUnknown, "{late}");
    let missing = channel.call(Missing, DEADLINE).await.unwrap_err();
    assert_eq!(missing.code(), ErrorCode::RouteNotFound, "a server of another version");
    assert!(missing.to_string().contains("Missing"), "{missing}");

    stop.send(()).unwrap();
    server.await.unwrap().unwrap();
    let unreachable = channel.call(Double(1), DEADLINE).await.unwrap_err();
    assert!(matches!(unreachable, CallError::NotSent { .. }), "{unreachable:?}");
    assert_eq!(unreachable.code(), ErrorCode::Unavailable);
}

#[tokio::test]
async fn a_relay_passes_on_all_kinds_of_calls_but_only_to_its_own_target() {
    let start = async |router| {
        let listener = TcpNetwork.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_address().unwrap().to_string();
        tokio::spawn(serve(listener, router, std::future::pending()));
        Channel::new(Arc::new(TcpNetwork), &address, &ChannelSettings::default()).unwrap()
    };
    let target = router().with_name("first".to_owned());
    let target = start(target.with_relay(|_| unreachable!("a call is relayed only once"))).await;
    let own = Router::new()
        .with_name("second".to_owned())
        .unary(|_: Double| async { Ok(0) })
        .server_stream(|_: CountTo| async { Ok(futures::stream::empty().boxed()) })
        .bidirectional::<Echo, _, _>(|_| async { Ok(futures::stream::empty().boxed()) });
    let relay = start(own.with_relay(move |address| (address == "leader").then(|| target.clone()))).await;

    assert_eq!(relay.call(Double(4), DEADLINE).await.unwrap(), 0);
    assert_eq!(relay.relaying_to("other").call(Double(4), DEADLINE).await.unwrap(), 0);
    assert_eq!(relay.addressed_to("second").call(Double(4), DEADLINE).await.unwrap(), 0);
    let unrelayed = relay.relaying_to("other").addressed_to("first").call(Double(4), DEADLINE).await;
    assert_eq!(unrelayed.unwrap_err().code(), ErrorCode::NodeNotFound);

    let relay = relay.relaying_to("leader").addressed_to("first");
    assert_eq!(relay.call(Double(4), DEADLINE).await.unwrap(), 8);
    assert_eq!(relay.call(Double(11), DEADLINE).await.unwrap_err().code(), ErrorCode::TooLarge);
    let counted = relay.stream(CountTo(2), DEADLINE).await.unwrap();
    let counted: Vec<_> = counted.map(|item| item.map_err(|error| error.code())).collect().await;
    assert_eq!(counted, [Ok(0), Ok(1), Err(ErrorCode::Draining)]);
    let echoed = relay.bidirectional::<Echo>(futures::stream::iter(["a".to_owned()]), DEADLINE).await;
    assert_eq!(echoed.unwrap().next().await.unwrap().unwrap(), "a");
}
