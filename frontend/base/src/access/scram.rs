//! Authentication by a SCRAM proof, for which the client does not send its secret, or by the password of a user.

use std::sync::Arc;

use bytes::Bytes;
use carnax_core::access::TokenId;
use carnax_core::access::scram::{self, ScramHash};
use carnax_core::problem::Problem;
use carnax_rpc::acl::USER_PREFIX;
use carnax_rpc::user::{Mechanism, ScramCredential};
use futures::future::BoxFuture;
use sha2::{Digest, Sha256};

use super::caller::{Caller, Principal, Proof};
use super::claimed::claimed_by;
use super::credentials::Credentials;
use super::{Access, unauthenticated};
use crate::cpu_bound::compute;

const PROVIDER: &str = "password";

/// What a client claims to be, with the parameters for its proof.
#[derive(Debug)]
pub struct ScramClaim {
    pub salt: Bytes,
    pub iterations: u32,
    subject: Subject,
}

#[derive(Debug)]
enum Subject {
    Token(TokenId, ScramHash),
    User(Arc<Principal>, Arc<ScramCredential>),
    /// A user that has only a password for the other mechanism.
    OtherMechanism(String),
    Unknown,
}

/// A proof that is not verified yet.
#[expect(missing_debug_implementations, reason = "contains secrets, which must not be logged")]
pub struct ScramProof {
    pub claim: ScramClaim,
    /// The messages of the login, which the proof covers.
    pub messages: String,
    pub proof: Vec<u8>,
}

impl Access {
    /// Looks up the user name of a login. An unknown name gets the challenge of a token, and is refused after its proof.
    ///
    /// # Errors
    /// `no_quorum`.
    pub fn scram_claim<'a>(
        &'a self,
        user: &'a str,
        hash: ScramHash,
    ) -> BoxFuture<'a, Result<ScramClaim, Problem>> {
        Box::pin(async move {
            let id = user.parse::<TokenId>().ok();
            let salt = id.as_ref().map_or_else(|| "carnax-scram".to_owned(), scram::salt).into();
            let unknown = ScramClaim { salt, iterations: scram::ITERATIONS.get(), subject: Subject::Unknown };
            if let Some(id) = id
                && self.tokens.get(Some(&id)).await?.token.is_some()
            {
                return Ok(ScramClaim { subject: Subject::Token(id, hash), ..unknown });
            }
            let Ok(principal) = Principal::new(user, [], PROVIDER, None) else { return Ok(unknown) };
            let mechanism = if hash == ScramHash::Sha256 { Mechanism::Sha256 } else { Mechanism::Sha512 };
            let credentials = self.rights.current_credentials(&principal.name).await?;
            Ok(match credentials.iter().find(|credential| credential.mechanism == mechanism) {
                Some(credential) => ScramClaim {
                    salt: credential.salt.clone(),
                    iterations: credential.iterations,
                    subject: Subject::User(Arc::new(principal), Arc::clone(credential)),
                },
                None if credentials.is_empty() => unknown,
                None => ScramClaim { subject: Subject::OtherMechanism(principal.name), ..unknown },
            })
        })
    }

    /// Authenticates a client by its proof. Returns the caller and the signature with which the client verifies the server.
    ///
    /// # Errors
    /// As [`authenticate`](Self::authenticate), and if the token has no keys for SCRAM.
    pub async fn authenticate_scram(&self, proof: ScramProof) -> Result<(Caller, Bytes), Problem> {
        let verified = self.verify_scram(proof).await;
        self.count(verified.as_ref().map(|(caller, _)| caller));
        verified
    }

    /// Authenticates a user that sends its password, with HTTP's Basic or SASL's PLAIN.
    ///
    /// # Errors
    /// As [`authenticate`](Self::authenticate).
    pub(crate) async fn authenticate_password(&self, user: &str, password: &str) -> Result<Caller, Problem> {
        self.counted(self.verify_password(user, password).await)
    }

    fn verify_password<'a>(
        &'a self,
        user: &'a str,
        password: &'a str,
    ) -> BoxFuture<'a, Result<Caller, Problem>> {
        Box::pin(async move {
            let refusal = || {
                unauthenticated(
                    "invalid password: expected an access token (carnax_<id>_<secret>), or that of the user",
                )
            };
            let principal = Principal::new(user, [], PROVIDER, None).map_err(|_| refusal())?;
            let revision = self.tokens.get(None).await?.revision;
            let own = self.rights.get(&principal.name, revision).await?;
            // An unknown name stays out of the audit log: it may be a password in the wrong field.
            let credential = own.credentials.last().ok_or_else(refusal)?;
            // The comparison of these hashes tells nothing about the password, because clients do not know the key.
            let hash: [u8; 32] =
                Sha256::new().chain_update(credential.key()).chain_update(password).finalize().into();
            if own.password.get() != Some(&hash) {
                let _permit = self.rights.derivations.acquire().await;
                if own.password.get() != Some(&hash) && !compute(|| credential.is_of(password.as_bytes())) {
                    return Err(claimed_by(&principal.name, refusal()));
                }
                own.password.get_or_init(|| hash);
            }
            self.admit_user(Arc::new(principal), Proof::Password(Arc::clone(credential))).await
        })
    }

    fn verify_scram(&self, proof: ScramProof) -> BoxFuture<'_, Result<(Caller, Bytes), Problem>> {
        Box::pin(async move {
            let ScramProof { claim, messages, proof } = proof;
            // The error must be the same for a wrong secret and an unknown name.
            let refusal = || {
                unauthenticated(
                    "wrong password, or user or access token unknown or revoked: for a token, SCRAM needs its id as \
                     the user name, and the whole token as the password",
                )
            };
            let (id, hash) = match claim.subject {
                Subject::Token(id, hash) => (id, hash),
                Subject::User(principal, credential) => {
                    let signature = credential.verify(messages.as_bytes(), &proof);
                    let signature = signature.ok_or_else(|| claimed_by(&principal.name, refusal()))?;
                    return Ok((self.admit_user(principal, Proof::Password(credential)).await?, signature));
                }
                Subject::OtherMechanism(principal) => return Err(claimed_by(&principal, refusal())),
                Subject::Unknown => return Err(refusal()),
            };
            let cached = self.tokens.get(Some(&id)).await?;
            let known = cached.token.as_ref().ok_or_else(refusal)?;
            let keys = self.tokens.scram_keys(&id, &cached).await?.ok_or_else(|| {
                unauthenticated(&format!(
                    "access token {id} is older than the cluster's support for SCRAM: use PLAIN, or create a \
                     new token"
                ))
            })?;
            let signature = keys.verify(hash, messages.as_bytes(), &proof);
            let signature = signature.ok_or_else(|| claimed_by(&format!("{USER_PREFIX}{id}"), refusal()))?;
            let caller = self.verify_with(Credentials::Proven { id, hash: known.hash }, &cached).await?;
            Ok((caller, signature))
        })
    }
}
