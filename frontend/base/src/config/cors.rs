//! Web pages that may use the API from a browser.

use carnax_platform::browser::AllowedHosts;
use clap::Args;

/// Settings for web pages of other origins.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "HTTP")]
pub struct CorsSettings {
    /// Origins of web pages that may use the API from a browser, comma-separated, or * for all.
    /// If requests need no access token, * lets every web page that a user of the machine opens read and change
    /// all data.
    #[arg(long, env = "CARNAX_CORS_ORIGINS", value_name = "ORIGIN,…", value_delimiter = ',', value_parser = parse_origin)]
    pub cors_origins: Vec<String>,
    /// The host names for requests without credentials.
    #[command(flatten)]
    pub hosts: AllowedHosts,
}

/// Parses `*` or an origin, and writes it as browsers do.
fn parse_origin(text: &str) -> Result<String, String> {
    let text = text.trim().to_ascii_lowercase();
    if text == "*" {
        return Ok(text);
    }
    let is_scheme = |scheme: &str| {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
        !scheme.is_empty() && scheme.bytes().all(allowed)
    };
    let is_host = |host: &str| {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
        !host.is_empty() && host.bytes().all(allowed)
    };
    match text.split_once("://") {
        Some((scheme, host)) if is_scheme(scheme) && is_host(host) => {
            let default_port = match scheme {
                "http" => ":80",
                "https" => ":443",
                _ => "",
            };
            Ok(format!("{scheme}://{}", host.strip_suffix(default_port).unwrap_or(host)))
        }
        _ => Err("expected * or an origin without a path, such as https://app.example".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_written_as_browsers_send_them() {
        for (text, origin) in [
            ("*", "*"),
            (" https://App.Example ", "https://app.example"),
            ("https://app.example:443", "https://app.example"),
            ("http://localhost:3000", "http://localhost:3000"),
            ("http://[::1]:80", "http://[::1]"),
            ("capacitor://localhost", "capacitor://localhost"),
        ] {
            assert_eq!(parse_origin(text).as_deref(), Ok(origin), "{text}");
        }
        for invalid in
            ["", "app.example", "https://", "https://app.example/", "https://*.example", "null", "://x"]
        {
            assert!(parse_origin(invalid).is_err(), "{invalid}");
        }
    }
}
