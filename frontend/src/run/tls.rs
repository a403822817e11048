//! The certificates of a frontend: one for metadata nodes, one for HTTPS clients.

use std::sync::Arc;

use carnax_frontend_base::config::Settings;
use carnax_platform::clock::Clock;
use carnax_platform::tls::{Certificates, ClusterTls, HttpVersions, Part, ServerTls, TlsError};

pub(super) fn open(settings: &Settings, clock: &Arc<dyn Clock>) -> Result<Certificates, TlsError> {
    let nodes = settings.metadata.iter().map(String::as_str);
    settings.tls.check_cluster("metadata node", nodes)?;
    settings.tls.check_open(
        settings.https.https_cert.is_some(),
        "HTTP listen address",
        &settings.listen,
        "--https-cert and --https-key",
    )?;
    if let Some(listen) = &settings.kafka.kafka_listen {
        settings.tls.check_open(
            settings.https.https_cert.is_some(),
            "Kafka listen address",
            listen,
            "--https-cert and --https-key",
        )?;
    }
    let cluster = ClusterTls::open(&settings.tls, Part::Frontend, Arc::clone(clock))?;
    let files = settings.https.files()?;
    let https =
        files.map(|files| ServerTls::open(files, HttpVersions::Http1And2, Arc::clone(clock))).transpose()?;
    Ok(Certificates { cluster, server: https, look_every: settings.tls.look_every })
}
