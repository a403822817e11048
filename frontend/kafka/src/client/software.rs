//! The library of a client, from the name and the version in its ApiVersions request.

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Software {
    /// The major and minor version, unless a binding reports only its own.
    Librdkafka(Option<(u32, u32)>),
    Other,
    /// Libraries from before Kafka 2.4 report no name, and neither do kafkajs and kafka-go.
    #[default]
    Unnamed,
}

impl Software {
    /// Bindings of librdkafka choose both texts freely. Most append its version to their own.
    pub(crate) fn new(name: &str, version: &str) -> Self {
        if let Some((_, appended)) = version.rsplit_once("rdkafka-") {
            Self::Librdkafka(major_and_minor(appended))
        } else if name == "librdkafka" || name.contains("confluent-kafka") {
            Self::Librdkafka(major_and_minor(version))
        } else if name.contains("rdkafka") || version.contains("rdkafka") {
            Self::Librdkafka(None)
        } else if name.is_empty() {
            Self::Unnamed
        } else {
            Self::Other
        }
    }

    pub(crate) fn is_librdkafka(self) -> bool {
        matches!(self, Self::Librdkafka(_))
    }
}

fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.trim_start_matches('v').split('.').map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_that_of_librdkafka_and_not_that_of_its_binding() {
        let known = |major, minor| Software::Librdkafka(Some((major, minor)));
        for (name, version, software) in [
            ("librdkafka", "2.0.2", known(2, 0)),
            ("librdkafka", "v2.10.0-RC1", known(2, 10)),
            ("confluent-kafka-python", "2.16.2-rdkafka-2.16.0", known(2, 16)),
            ("confluent-kafka-go", "2.3.0", known(2, 3)),
            ("binding", "3.1.0-librdkafka-2.6.1", known(2, 6)),
            ("rdkafka-binding", "3.1.0", Software::Librdkafka(None)),
            ("librdkafka", "4c3b017", Software::Librdkafka(None)),
            ("apache-kafka-java", "4.3.0", Software::Other),
            ("", "", Software::Unnamed),
        ] {
            assert_eq!(Software::new(name, version), software, "{name} {version}");
        }
    }
}
