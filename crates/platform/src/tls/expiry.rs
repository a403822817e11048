//! Reads the validity and the key of a certificate of any version, which rustls does not provide.
//!
//! ```text
//!  Certificate      SEQUENCE
//!    TBSCertificate SEQUENCE
//!      [0] version (optional) │ serial INTEGER │ signature SEQUENCE │ issuer SEQUENCE
//!      validity     SEQUENCE { notBefore, notAfter }     UTCTime YYMMDDHHMMSSZ or GeneralizedTime YYYYMMDDHHMMSSZ
//!      subject SEQUENCE │ subjectPublicKeyInfo SEQUENCE { algorithm SEQUENCE, key BIT STRING }
//! ```

use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use carnax_core::time::Timestamp;

use crate::der::{BIT_STRING, EXPLICIT, GENERALIZED_TIME, SEQUENCE, UTC_TIME, element};

/// The end of the validity of a DER certificate; `None` if it cannot be parsed.
pub fn not_after(certificate: &[u8]) -> Option<Timestamp> {
    validity(certificate).map(|validity| *validity.end())
}

/// The period in which a DER certificate is valid; `None` if it cannot be parsed.
pub(super) fn validity(certificate: &[u8]) -> Option<RangeInclusive<Timestamp>> {
    let (SEQUENCE, validity, _) = element(from_validity(certificate)?)? else { return None };
    let (start_tag, start, rest) = element(validity)?;
    let (end_tag, end, _) = element(rest)?;

    let time = |seconds| Timestamp::EPOCH.saturating_add(Duration::from_secs(seconds));
    Some(time(seconds(start_tag, start).unwrap_or(0))..=time(seconds(end_tag, end)?))
}

/// The content of the algorithm identifier, and the key.
pub(super) fn public_key(certificate: &[u8]) -> Option<(&[u8], &[u8])> {
    let (_, _validity, rest) = element(from_validity(certificate)?)?;
    let (_, _subject, rest) = element(rest)?;
    let (SEQUENCE, info, _) = element(rest)? else { return None };
    let (SEQUENCE, algorithm, rest) = element(info)? else { return None };
    // The first byte counts the unused bits.
    let (BIT_STRING, [0, key @ ..], _) = element(rest)? else { return None };
    Some((algorithm, key))
}

/// The signed fields of a certificate, starting with its validity.
fn from_validity(certificate: &[u8]) -> Option<&[u8]> {
    let (SEQUENCE, certificate, _) = element(certificate)? else { return None };
    let (SEQUENCE, mut fields, _) = element(certificate)? else { return None };
    if let (EXPLICIT, _version, rest) = element(fields)? {
        fields = rest;
    }
    for _serial_signature_issuer in 0..3 {
        (_, _, fields) = element(fields)?;
    }
    Some(fields)
}

/// Seconds since 1970; `None` for earlier times.
fn seconds(tag: u8, time: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(time).ok()?.strip_suffix('Z')?;
    let (year, rest) = match tag {
        UTC_TIME => {
            let (year, rest) = text.split_at_checked(2)?;
            let year: u16 = number(year)?;
            (if year < 50 { 2000 + year } else { 1900 + year }, rest)
        }
        GENERALIZED_TIME => {
            let (year, rest) = text.split_at_checked(4)?;
            (number(year)?, rest)
        }
        _ => return None,
    };
    let part = |at: usize| number::<u8>(rest.get(at..at + 2)?);
    let day = Timestamp::from_date(year, part(0)?, part(2)?).filter(|_| rest.len() == 10)?;
    let in_day = (u64::from(part(4)?) * 60 + u64::from(part(6)?)) * 60 + u64::from(part(8)?);
    Some(u64::try_from(day.millis() / 1_000).ok()? + in_day)
}

fn number<T: FromStr>(digits: &str) -> Option<T> {
    digits.bytes().all(|digit| digit.is_ascii_digit()).then(|| digits.parse().ok())?
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;

    use super::*;

    #[test]
    fn the_expiry_is_read_and_invalid_input_is_rejected() {
        let issued = carnax_test_certificates::Authority::new("a").issue_expired(&["x"]);
        let der = CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap();
        // 1 January 2021.
        assert_eq!(not_after(&der), Some(Timestamp::from_millis(1_609_459_200_000)));
        for end in 0..der.len() {
            not_after(&der[..end]);
            public_key(&der[..end]);
        }
        assert_eq!(not_after(b""), None);
        assert_eq!(not_after(&[0x30, 0x84, 0xff, 0xff, 0xff, 0xff]), None);
    }

    #[test]
    fn both_time_formats_are_supported() {
        assert_eq!(seconds(UTC_TIME, b"700101000000Z"), Some(0));
        assert_eq!(seconds(UTC_TIME, b"240229235959Z"), Some(1_709_251_199));
        assert_eq!(seconds(GENERALIZED_TIME, b"20500101000000Z"), Some(2_524_608_000));
        for wrong in
            [&b"19690101000000Z"[..], b"20501301000000Z", b"2050", b"20500101000000", b"20500101000000.5Z"]
        {
            assert_eq!(seconds(GENERALIZED_TIME, wrong), None);
        }
    }
}
