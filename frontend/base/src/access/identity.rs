//! The identity providers of `--identity`: issuers of JWTs, and authorities of client certificates.
//!
//! ```text
//! Evidence ──▶ Issuer (signature, claims) or Authority (chain, revocation) ──▶ Principal, cached by hash
//! ```
//!
//! Connections and streams keep their evidence, which is verified again and again. A removed provider, a withdrawn key and
//! a revoked certificate therefore end them too. Only the file and the providers' own documents choose URLs.
//!
//! Design: `docs/dev/design/identity.md`.

mod authority;
mod certificate_errors;
mod file;
mod issuer;
mod key_store;
mod names;
mod remote;
pub mod sign_in;
mod subject;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use carnax_jwt::{Jwt, Refusal};
use carnax_platform::cache::Cache;
use carnax_platform::clock::Clock;
use carnax_platform::log_repeated;
use carnax_platform::tls::ServerTls;
use futures::future::{BoxFuture, join_all};
use prometheus::IntCounterVec;
use tokio::time::sleep;

use super::caller::Principal;
use super::evidence::{Evidence, Kind};
use authority::Authority;
use file::IdentityFile;
use issuer::Issuer;
use sign_in::SignIn;

pub use issuer::PUBLIC_ISSUER_NOTICE;

/// The start of the notice about a failed reload, for which `carnax doctor` fails.
pub const INVALID_FILE_NOTICE: &str = "the identity file is invalid";
/// How long the result of a verification is used, unless the files change.
const VERIFIED_TTL: Duration = Duration::from_secs(60);
/// Memory for these results.
const VERIFIED_BYTES_MAX: usize = 16 * 1024 * 1024;

pub struct Providers {
    source: PathBuf,
    clock: Arc<dyn Clock>,
    tls: Option<ServerTls>,
    trust: Mutex<Arc<Trust>>,
    /// Whether the last reload has failed.
    is_outdated: AtomicBool,
}

/// One version of the files, and what was verified with it.
struct Trust {
    file: IdentityFile,
    verified: Mutex<Cache<[u8; 32], Verified>>,
}

struct Verified {
    principal: Arc<Principal>,
    /// The time of the verification, by the monotonic clock.
    time: Duration,
}

impl Providers {
    /// Reads the identity file; blocking.
    pub fn open(source: &Path, clock: Arc<dyn Clock>, tls: Option<ServerTls>) -> anyhow::Result<Self> {
        let trust = Trust::new(IdentityFile::read(source, &[])?, tls.as_ref())?;
        Ok(Self {
            source: source.to_owned(),
            clock,
            tls,
            trust: Mutex::new(trust),
            is_outdated: AtomicBool::new(false),
        })
    }

    /// The principal that a JWT or a certificate proves. The caller must check its expiry.
    ///
    /// # Errors
    /// `unauthenticated`; `unavailable` if the key of a JWT is unknown and its provider does not answer.
    pub async fn verify(&self, evidence: &Evidence) -> Result<Arc<Principal>, Refusal> {
        let (trust, now) = (self.trust(), self.clock.monotonic());
        let verified = || trust.verified.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Verified { principal, time }) = verified().get(&evidence.hash)
            && now < *time + VERIFIED_TTL
        {
            return Ok(Arc::clone(principal));
        }
        let principal = Arc::new(match &evidence.kind {
            Kind::Certificates(chain) => {
                authority::verify(&trust.file.authorities, chain, self.clock.wall())?
            }
            Kind::Jwt(text) => {
                let jwt = Jwt::parse(text)?;
                Box::pin(trust.issuer(jwt.text("iss")?)?.verify(&jwt, &*self.clock)).await?
            }
        });
        let entry = Verified { principal: Arc::clone(&principal), time: now };
        verified().insert(evidence.hash, entry, cached_bytes(&principal));
        Ok(principal)
    }

    /// The provider at which people sign in, if any.
    pub fn sign_in(&self) -> Option<Arc<SignIn>> {
        self.trust().file.sign_in.clone()
    }

    /// A sentence for each issuer that admits strangers, and one if a change of the file has not taken effect.
    pub fn notices(&self) -> Vec<String> {
        let outdated = self.is_outdated.load(Ordering::Relaxed).then(|| {
            format!("{INVALID_FILE_NOTICE}, so its previous version still applies: the frontend's log has the error")
        });
        self.trust().notices().chain(outdated).collect()
    }

    /// Reloads changed files and old keys. Never returns.
    pub fn keep_fresh(self: Arc<Self>, every: Duration, failures: IntCounterVec) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let [file_failures, key_failures] = ["file", "keys"].map(|of| failures.with_label_values(&[of]));
            let files = async {
                loop {
                    sleep(every).await;
                    let providers = Arc::clone(&self);
                    let reloaded = tokio::task::spawn_blocking(move || providers.reload()).await;
                    self.is_outdated.store(matches!(reloaded, Ok(Err(_))), Ordering::Relaxed);
                    if let Ok(Err(error)) = reloaded {
                        file_failures.inc();
                        log_repeated!(
                            error,
                            error = format!("{error:#}"),
                            "identity file is invalid, continuing with the old one"
                        );
                    }
                }
            };
            let keys = async {
                loop {
                    let trust = self.trust();
                    let refreshes =
                        trust.file.issuers.iter().map(|issuer| issuer.keys.refresh_if_old(&*self.clock));
                    key_failures.inc_by(
                        join_all(refreshes).await.iter().filter(|result| result.is_err()).count() as u64,
                    );
                    sleep(every).await;
                }
            };
            tokio::join!(files, keys);
        })
    }

    fn reload(&self) -> anyhow::Result<()> {
        let old = self.trust();
        let file = IdentityFile::read(&self.source, &old.file.issuers)?;
        if file.hash != old.file.hash {
            let trust = Trust::new(file, self.tls.as_ref())?;
            *self.trust.lock().unwrap_or_else(PoisonError::into_inner) = trust;
            tracing::info!("identity file reloaded");
        }
        Ok(())
    }

    fn trust(&self) -> Arc<Trust> {
        Arc::clone(&self.trust.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Trust {
    fn new(file: IdentityFile, tls: Option<&ServerTls>) -> anyhow::Result<Arc<Self>> {
        match tls {
            Some(tls) => {
                tls.ask_for_certificates(file.authorities.iter().flat_map(Authority::subjects).collect())
            }
            None => anyhow::ensure!(
                file.authorities.is_empty(),
                "client_ca needs TLS: set --https-cert and --https-key"
            ),
        }
        let trust = Self { file, verified: Mutex::new(Cache::new(VERIFIED_BYTES_MAX)) };
        trust.notices().for_each(|notice| tracing::warn!("{notice}"));
        Ok(Arc::new(trust))
    }

    fn issuer(&self, id: &str) -> Result<&Arc<Issuer>, Refusal> {
        let issuers = &self.file.issuers;
        issuers.iter().find(|issuer| issuer.has_id(id)).ok_or_else(|| {
            let trusted: Vec<_> = issuers.iter().flat_map(|issuer| &issuer.ids).collect();
            Refusal::new(&format!("issuer of the JWT is not trusted: {id:.200}")).with_advice(format!(
                "the identity file has the issuers {trusted:?}, which must match exactly"
            ))
        })
    }

    fn notices(&self) -> impl Iterator<Item = String> {
        self.file.issuers.iter().filter_map(|issuer| issuer.notice())
    }
}

impl fmt::Debug for Providers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Providers").field("source", &self.source).finish_non_exhaustive()
    }
}

fn cached_bytes(principal: &Principal) -> usize {
    let names = principal
        .groups
        .iter()
        .chain(&principal.foreign_groups)
        .chain([&principal.name, &principal.provider]);
    2 * size_of::<Principal>() + names.map(|name| size_of::<String>() + name.capacity()).sum::<usize>()
}
