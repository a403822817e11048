//! The settings that a client can only give as parts of its client id, such as `orders,carnax_az=eu-central-1a`.

/// Names for the zone. The others are those of similar systems, so that clients can keep their configuration.
const ZONE_NAMES: [&str; 4] = ["carnax_az", "warpstream_az", "ws_az", "diskless_az"];

pub(crate) fn zone(client_id: &str) -> Option<&str> {
    setting(client_id, &ZONE_NAMES)
}

/// The number of [lanes](crate::lanes) that the client asks for.
pub(crate) fn lanes(client_id: &str) -> Option<u64> {
    setting(client_id, &["carnax_lanes"])?.parse().ok()
}

fn setting<'a>(client_id: &'a str, names: &[&str]) -> Option<&'a str> {
    let mut settings = client_id.split([' ', ',', '|']).filter_map(|part| part.split_once('='));
    settings.find(|(name, value)| names.contains(name) && !value.is_empty()).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_zone_is_a_part_of_the_client_id() {
        for (client_id, expected) in [
            ("carnax_az=a", Some("a")),
            ("orders,carnax_az=eu-central-1a", Some("eu-central-1a")),
            ("mirror|carnax_az=a|source", Some("a")),
            ("carnax_az=,ws_az=b", Some("b")),
            ("my_carnax_az=a", None),
            ("rdkafka", None),
            ("", None),
        ] {
            assert_eq!(zone(client_id), expected, "{client_id}");
        }
    }
}
