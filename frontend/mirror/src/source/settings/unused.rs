//! Decides about the entries that have no effect. A misspelled entry must not turn encryption off.

use crate::source::properties::{Entry, Properties};

/// Entries that are either about another protocol or mechanism, or tune Java's client. One that ends with a dot is a prefix.
const KNOWN: &[&str] = &[
    "basic.auth.user.info",
    "bearer.auth.",
    "sasl.client.callback.handler.class",
    "sasl.jaas.config",
    "sasl.kerberos.",
    "sasl.login.callback.handler.class",
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    "sasl.login.refresh.",
    "sasl.login.retry.",
    "sasl.mechanism",
    "sasl.oauthbearer.",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keymanager.algorithm",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.protocol",
    "ssl.provider",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];
/// The entries with these prefixes are meant for this client. Others, such as `producer.ssl.`, are for other programs.
const OWN: [&str; 7] = ["basic.", "bearer.", "https.", "sasl.", "schema.registry.", "security.", "ssl."];

/// Returns the names of the unrelated entries, and adds a warning for each security entry that Java would ignore too.
pub(super) fn review(file: &mut Properties, has_protocol: bool) -> Result<Vec<String>, String> {
    let (mut unrelated, mut warnings) = (Vec::new(), Vec::new());
    for entry in file.rest() {
        let (line, name) = (entry.line, entry.printable_name());
        if !entry.concerns_security() {
            unrelated.push(if name == entry.name { name.to_owned() } else { format!("line {line}") });
        } else if is_default(entry) {
            continue;
        } else if has_protocol && (is_known(entry, file.is_java) || !is_own(entry)) {
            warnings.push(format!("line {line}: {name} is ignored: it has no effect on this login"));
        } else {
            return Err(format!(
                "line {line}: {name} is unknown, or has no effect with this security.protocol and sasl.mechanism: \
                 correct or remove the line"
            ));
        }
    }
    file.warnings.extend(warnings);
    Ok(unrelated)
}

/// Whether the entry asks for nothing.
fn is_default(Entry { name, value, .. }: &Entry) -> bool {
    value.is_empty()
        || (name == "ssl.endpoint.identification.algorithm" && value.eq_ignore_ascii_case("https"))
}

fn is_known(Entry { name, .. }: &Entry, is_java: bool) -> bool {
    let name = name.strip_prefix("schema.registry.").unwrap_or(name);
    is_java
        && KNOWN
            .iter()
            .any(|known| if known.ends_with('.') { name.starts_with(known) } else { name == *known })
}

fn is_own(Entry { name, .. }: &Entry) -> bool {
    OWN.iter().any(|prefix| name.to_ascii_lowercase().starts_with(prefix))
}
