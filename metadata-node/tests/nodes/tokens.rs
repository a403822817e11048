//! Access tokens belong to the whole cluster. The configured token gives access to a new cluster.

use std::net::SocketAddr;

use carnax_core::access::{Grant, Token};
use carnax_core::error_code::ErrorCode;
use carnax_core::quota::Quotas;
use carnax_metadata_node::BackupSettings;
use carnax_rpc::backup::RequestBackup;
use carnax_rpc::{CreateToken, FindToken, ListTokens, RevokeToken, TokenFound, TouchToken};
use carnax_test_support::{finish, simulate, wait_for_ok, wait_until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::backup::frequent_backup;
use crate::cluster::{TIMEOUT, TestCluster, network};

/// A new cluster counts from 1970 until its nodes agree on the time.
const YEAR_2020_MILLIS: i64 = 1_577_836_800_000;

fn token(number: u128) -> Token {
    Token::from_random(number, [number, number])
}

pub(crate) fn create(token: &Token) -> CreateToken {
    CreateToken {
        id: token.id().clone(),
        hash: token.hash(),
        description: "test token".to_owned(),
        grants: vec![Grant::admin()],
        expires: None,
        quotas: Quotas::default(),
        only_without_admin: false,
        keys: None,
    }
}

async fn find(cluster: &TestCluster, token: &Token) -> TokenFound {
    cluster.call(FindToken::new(Some(token.id().clone()))).await.unwrap()
}

async fn until_valid(cluster: &TestCluster, token: &Token) {
    wait_until("the configured token exists", async || find(cluster, token).await.token.is_some()).await;
}

async fn is_ready(address: SocketAddr) -> bool {
    let mut connection = network().connect(&address.to_string()).await.unwrap();
    connection.write_all(b"GET /readyz HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").await.unwrap();
    let mut response = Vec::new();
    connection.read_to_end(&mut response).await.unwrap();
    response.starts_with(b"HTTP/1.1 200")
}

#[test]
fn a_new_cluster_is_ready_when_the_configured_token_exists() {
    simulate(async {
        let mut cluster = TestCluster::new(1);
        let configured = token(1);
        cluster.admin_token = Some(configured.clone());
        cluster.start_node(0);
        let address =
            wait_for_ok("an HTTP port", async || cluster.nodes[0].http.get().copied().ok_or("closed")).await;

        // Without pauses, to see the first moment at which it is ready.
        finish("the node is ready", async { while !is_ready(address).await {} }).await;
        assert!(find(&cluster, &configured).await.token.is_some());
    });
}

#[test]
fn a_new_cluster_with_a_configured_token_never_appears_open() {
    simulate(async {
        let mut cluster = TestCluster::new(3);
        cluster.admin_token = Some(token(1));
        cluster.start_node(0);
        cluster.wait_for_voters(1).await;
        // One of three nodes does not know the time, and so cannot create the token.
        let alone = cluster.channel(0).call(FindToken::new(None), TIMEOUT).await;
        assert!(alone.is_err(), "{alone:?}");

        cluster.start_node(1);
        cluster.start_node(2);
        assert_eq!(cluster.call(FindToken::new(None)).await.unwrap().count, 1);
    });
}

#[test]
fn a_changed_configured_token_replaces_the_previous_one() {
    simulate(async {
        let mut cluster = TestCluster::new(3);
        let first = token(1);
        let second = token(2);
        let created = token(3);
        cluster.admin_token = Some(first.clone());
        cluster.start_all().await;
        until_valid(&cluster, &first).await;
        let known = find(&cluster, &first).await.token.unwrap();
        assert!(known.hash.is_of(&first) && known.description.grants == [Grant::admin()]);
        assert!(
            known.description.created.millis() > YEAR_2020_MILLIS,
            "created before the cluster knew the time"
        );

        cluster.call(create(&created)).await.unwrap();
        cluster.call(TouchToken { id: created.id().clone() }).await.unwrap();
        // Restart all nodes with another configured token.
        cluster.admin_token = Some(second.clone());
        for node in 0..3 {
            cluster.stop_node(node).await;
            cluster.start_node(node);
            cluster.wait_for_voters(3).await;
        }
        until_valid(&cluster, &second).await;
        cluster.call(RevokeToken { id: second.id().clone() }).await.unwrap();
        let page = cluster.call(ListTokens { after: None, limit: 10 }).await.unwrap();
        let ids: Vec<_> = page.tokens.iter().map(|token| &token.id).collect();
        assert_eq!(ids, [created.id()], "the first token was replaced");
        assert!(page.tokens[0].last_used.is_some());
        let last = cluster.call(RevokeToken { id: created.id().clone() }).await.unwrap_err();
        assert_eq!(last.code, ErrorCode::Conflict);
    });
}

#[test]
fn a_revocation_is_in_the_backup_as_soon_as_its_request_says_so() {
    simulate(async {
        let rare = BackupSettings { backup_interval_ms: 3_600_000, ..frequent_backup() };
        let mut cluster = crate::backup::start(1, rare).await;
        for number in [1, 2] {
            cluster.call(create(&token(number))).await.unwrap();
        }
        cluster.call(RevokeToken { id: token(2).id().clone() }).await.unwrap();

        let needed = cluster.call(RequestBackup {}).await.unwrap().requested;
        wait_until("the backup", async || cluster.call(RequestBackup {}).await.unwrap().archived >= needed)
            .await;
        cluster.kill_node(0);
        cluster.wipe_disk(0);
        cluster.restore(0, |_| {}).await.unwrap();
        cluster.start_all().await;
        assert!(find(&cluster, &token(1)).await.token.is_some());
        assert!(find(&cluster, &token(2)).await.token.is_none());
    });
}

#[test]
fn new_configured_secrets_give_access_back_after_the_first_token_is_lost() {
    simulate(async {
        let mut cluster = TestCluster::start(1).await;
        cluster.call(create(&token(1))).await.unwrap();
        for number in [2, 3] {
            cluster.stop_node(0).await;
            cluster.admin_token = Some(token(number));
            cluster.start_node(0);
            wait_until("readiness", async || cluster.readiness(0).await.starts_with("HTTP/1.1 200")).await;
        }
        until_valid(&cluster, &token(3)).await;
    });
}
