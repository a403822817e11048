//! Another address of a fake metadata node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

use super::fake_metadata::FakeMetadata;
use super::network;

/// Forwards connections to a metadata node. While it is cut, it closes them, like a node that is starting.
pub struct Relay {
    pub address: String,
    pub is_cut: watch::Sender<bool>,
    pub has_refused: Arc<AtomicBool>,
}

impl Relay {
    pub async fn start(to: &FakeMetadata) -> Self {
        let (mut listener, address) = network::listen().await;
        let relay = Self { address, is_cut: watch::Sender::new(false), has_refused: Arc::default() };
        let (target, is_cut) = (to.address.clone(), relay.is_cut.subscribe());
        let has_refused = Arc::clone(&relay.has_refused);
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                has_refused.fetch_or(*is_cut.borrow(), Ordering::SeqCst);
                let mut node = network::connect(&target).await;
                let mut is_cut = is_cut.clone();
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        _ = is_cut.wait_for(|is_cut| *is_cut) => {}
                        _ = tokio::io::copy_bidirectional(&mut client, &mut node) => {}
                    }
                });
            }
        });
        relay
    }
}
