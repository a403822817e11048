//! A provider of client certificates. `rustls` verifies chain, validity, purpose and revocation.

use std::sync::Arc;

use anyhow::{Context, ensure};
use carnax_core::pem::normalize;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_platform::tls::not_after;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, Error, RootCertStore};
use serde::Deserialize;
use webpki::EndEntityCert;

use super::certificate_errors::{UNSUPPORTED_KEY, of_rustls, of_webpki};
use super::names::Names;
use super::subject;
use crate::access::caller::Principal;
use crate::access::unauthenticated;

pub(super) struct Authority {
    verifier: Arc<dyn ClientCertVerifier>,
    field: NameField,
    names: Names,
}

/// The part of a certificate that names the user.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum NameField {
    #[default]
    Subject,
    Cn,
    Dns,
    Uri,
}

/// The principal of a chain, from the first authority that has issued it. A later one cannot override its revocation.
pub(super) fn verify(
    authorities: &[Authority],
    chain: &[CertificateDer<'_>],
    now: Timestamp,
) -> Result<Principal, Problem> {
    use CertificateError::{BadSignature, UnknownIssuer, UnsupportedSignatureAlgorithmForPublicKeyContext};
    let certificate = EndEntityCert::try_from(&chain[0])
        .map_err(|error| unauthenticated(&format!("client certificate refused: {}", of_webpki(&error))))?;
    let subject = subject::rfc_2253(certificate.subject()).ok_or_else(malformed)?;
    let refusal =
        |reason: &str| unauthenticated(&format!("client certificate {subject:.200} refused: {reason}"));
    let now = UnixTime::since_unix_epoch(now.since(Timestamp::EPOCH));
    let mut reason = "not issued by a trusted authority";
    for Authority { verifier, field, names } in authorities {
        match verifier.verify_client_cert(&chain[0], &chain[1..], now) {
            Ok(_) => {}
            Err(Error::InvalidCertificate(UnknownIssuer | BadSignature)) => continue,
            // A later authority may have the same name, and a key of the right type.
            Err(Error::InvalidCertificate(UnsupportedSignatureAlgorithmForPublicKeyContext { .. })) => {
                reason = UNSUPPORTED_KEY;
                continue;
            }
            Err(error) => return Err(refusal(&of_rustls(&error))),
        }
        let user = field.of(&certificate, &subject).map_err(refusal)?;
        return names.principal(&user, &[], "certificate", not_after(&chain[0]).ok_or_else(malformed)?);
    }
    Err(refusal(reason))
}

impl NameField {
    fn of(self, certificate: &EndEntityCert<'_>, subject: &str) -> Result<String, &'static str> {
        match self {
            Self::Subject => Ok(subject.to_owned()),
            Self::Cn => subject::common_name(certificate.subject())
                .map(str::to_owned)
                .ok_or("expected exactly one CN in its subject"),
            // DNS ignores case, and ACLs do not.
            Self::Dns => (certificate.valid_dns_names().next())
                .map(str::to_ascii_lowercase)
                .ok_or("expected a DNS name among its alternative names"),
            Self::Uri => match certificate.valid_uri_names().collect::<Vec<_>>()[..] {
                [uri] => Ok(uri.to_owned()),
                _ => Err("expected exactly one URI among its alternative names"),
            },
        }
    }
}

impl Authority {
    /// `revocations` has one list in DER, or several in PEM.
    pub(super) fn new(
        roots: RootCertStore,
        revocations: Option<Vec<u8>>,
        field: NameField,
        names: Names,
    ) -> anyhow::Result<Self> {
        let provider = carnax_platform::tls::provider();
        let mut builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
        if let Some(bytes) = revocations {
            ensure!(!bytes.is_empty(), "crl is empty");
            let lists: Vec<_> = CertificateRevocationListDer::pem_slice_iter(normalize(&bytes).as_bytes())
                .collect::<Result<_, _>>()
                .context("invalid crl")?;
            builder = builder
                .with_crls(if lists.is_empty() { vec![bytes.into()] } else { lists })
                .enforce_revocation_expiration();
        }
        Ok(Self {
            verifier: builder.build().context("invalid crl: expected version 2, in PEM or DER")?,
            field,
            names,
        })
    }

    /// The names of the trusted certificates, in DER.
    pub(super) fn subjects(&self) -> impl Iterator<Item = Vec<u8>> {
        self.verifier.root_hint_subjects().iter().map(|name| name.as_ref().to_vec())
    }
}

fn malformed() -> Problem {
    unauthenticated("malformed client certificate")
}
