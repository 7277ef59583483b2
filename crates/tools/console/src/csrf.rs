//! Protection against cross-site request forgery and DNS rebinding.
//!
//! A page of another site can make a browser send requests here, but it cannot read the responses
//! and so cannot learn the CSRF token. Without authentication the `Host` header is checked too: an
//! attacker could point their own domain at this machine, which would make their page same-origin.

use std::net::IpAddr;

use axum::http::{HeaderMap, header};

/// The header that carries the CSRF token.
pub(crate) const TOKEN_HEADER: &str = "x-keld-token";

/// Host names accepted in the `Host` header, beside IP addresses and `localhost`.
#[derive(Clone, Debug, Default)]
pub(crate) struct AllowedHosts(pub(crate) Vec<String>);

impl AllowedHosts {
    fn contains(&self, name: &str) -> bool {
        let is_own = |own: &String| own.eq_ignore_ascii_case(name);
        let name = name.trim_end_matches('.');
        name.parse::<IpAddr>().is_ok()
            || name.eq_ignore_ascii_case("localhost")
            || name.to_ascii_lowercase().ends_with(".localhost")
            || self.0.iter().any(is_own)
    }
}

fn text(headers: &HeaderMap, name: impl header::AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// The host of `host:port` or of `scheme://host:port`.
fn host(address: &str) -> &str {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest);
    match address.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, _)) => host,
        None => address.rsplit_once(':').map_or(address, |(host, _)| host),
    }
}

/// Checks an HTTP request's host and origin, to prevent cross-site requests. Returns the reason to
/// reject the request, or `None` if it is acceptable.
pub(crate) fn refusal(
    headers: &HeaderMap,
    names: &AllowedHosts,
    has_login: bool,
) -> Option<String> {
    let requested_host = text(headers, header::HOST).map(host).unwrap_or_default();
    if !has_login && !names.contains(requested_host) {
        return Some(format!(
            "host name {requested_host} is not allowed: add it to keld.console.hosts, or use an IP address"
        ));
    }
    let is_foreign = match text(headers, "sec-fetch-site") {
        Some(site) => !matches!(site, "same-origin" | "none"),
        // Browsers omit `Sec-Fetch-Site` for origins that are not secure.
        None => text(headers, header::ORIGIN).is_some_and(|origin| {
            let origin = host(origin);
            !origin.eq_ignore_ascii_case(requested_host) && !names.0.iter().any(|own| own == origin)
        }),
    };
    is_foreign.then(|| "cross-site requests are not allowed".to_owned())
}

/// The value of the cookie `name`.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let all = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs =
        all.flat_map(|text| text.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(found, _)| *found == name).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let pair = |(name, value): &(&'static str, &'static str)| {
            (HeaderName::from_static(name), HeaderValue::from_static(value))
        };
        pairs.iter().map(pair).collect()
    }

    #[test]
    fn other_sites_and_strange_names_are_refused() {
        let names = AllowedHosts(vec!["kafka.example".to_owned()]);
        for (pairs, has_login, is_refused) in [
            (&[("host", "127.0.0.1:9464")][..], false, false),
            (&[("host", "[::1]:9464"), ("sec-fetch-site", "same-origin")], false, false),
            (&[("host", "localhost:9464"), ("sec-fetch-site", "cross-site")], false, true),
            (&[("host", "localhost:9464"), ("sec-fetch-site", "same-site")], false, true),
            (&[("host", "10.0.0.1:9464"), ("origin", "http://10.0.0.1:9464")], false, false),
            (&[("host", "10.0.0.1:9464"), ("origin", "http://evil.example")], false, true),
            (&[("host", "10.0.0.1:9464"), ("origin", "null")], true, true),
            // DNS rebinding.
            (&[("host", "evil.example:9464"), ("origin", "http://evil.example:9464")], false, true),
            (&[("host", "evil.example:9464"), ("sec-fetch-site", "same-origin")], false, true),
            (&[("host", "evil.example:9464"), ("sec-fetch-site", "same-origin")], true, false),
            (&[("host", "Kafka.example"), ("sec-fetch-site", "same-origin")], false, false),
            // A proxy that rewrites `Host` to the node's address.
            (&[("host", "10.0.0.1:9464"), ("origin", "https://kafka.example")], false, false),
        ] {
            let refusal = refusal(&headers(pairs), &names, has_login);
            assert_eq!(refusal.is_some(), is_refused, "{pairs:?} {refusal:?}");
        }
    }

    #[test]
    fn cookies_are_found_by_their_whole_name() {
        let headers = headers(&[("cookie", "keld_1=no; keld_12=yes; x=keld_12")]);
        assert_eq!(cookie(&headers, "keld_12"), Some("yes"));
        assert_eq!(cookie(&headers, "keld"), None);
    }
}
