//! Reads lines of `name=value`, without escapes, as librdkafka's tools do. Errors never quote values.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Maximum size of a properties or certificate file. A bundle of all public authorities has about 220 KiB.
const FILE_BYTES_MAX: usize = 1024 * 1024;

/// Other names of entries in librdkafka and Confluent's clients.
const ALIASES: &[(&str, &str)] = &[
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("schema.registry.basic.auth.user.info", "basic.auth.user.info"),
];

/// The entries that are not taken yet, with their line numbers.
pub(super) struct Properties(BTreeMap<String, (usize, String)>);

impl Properties {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
        let text = text.ok_or("wrong encoding: save the file as UTF-8")?.replace("\r\n", "\n");
        let mut entries = BTreeMap::new();
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').split(['\n', '\r'])) {
            let line = line.trim();
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            let entry = line.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
            let (name, value) = entry
                .filter(|(name, _)| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'.'))
                .ok_or_else(|| format!("line {number}: expected name=value, with a name in lower case"))?;
            if name == "sasl.jaas.config" || name.contains("store.") {
                return Err(format!(
                    "line {number}: {name} is not supported: use sasl.username and sasl.password, and PEM \
                     files in ssl.ca.location, ssl.certificate.location and ssl.key.location"
                ));
            }
            let name = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, name)| name);
            if let Some((first, _)) = entries.insert(name.to_owned(), (number, value.to_owned())) {
                return Err(format!("line {number}: {name} is already set in line {first}"));
            }
        }
        Ok(Self(entries))
    }

    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).map(|(_, value)| value).filter(|value| !value.is_empty())
    }

    pub(super) fn require(&mut self, name: &str) -> Result<String, String> {
        self.take(name).ok_or_else(|| format!("{name} is missing"))
    }

    /// One of `words`, in any case; the first if the entry is missing.
    pub(super) fn choose(&mut self, name: &str, words: &[&'static str]) -> Result<&'static str, String> {
        let value = self.take(name);
        let found =
            words.iter().find(|word| value.as_ref().is_none_or(|value| word.eq_ignore_ascii_case(value)));
        found.copied().ok_or_else(|| format!("{name} is not supported: expected {}", words.join(" or ")))
    }

    /// Refuses what is left: a misspelled entry must not turn encryption off.
    pub(super) fn finish(self) -> Result<(), String> {
        let Some((name, (number, _))) = self.0.into_iter().min_by_key(|(_, (number, _))| *number) else {
            return Ok(());
        };
        Err(format!(
            "line {number}: {name} is unknown, or has no effect with this security.protocol and sasl.mechanism"
        ))
    }
}

pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("failed to read {}: {error}", path.display()))?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(format!("{} is too large: limit {FILE_BYTES_MAX} bytes", path.display()));
    }
    Ok(bytes)
}
