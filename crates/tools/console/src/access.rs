//! Who may ask at all: pages of this console, and programs that say what they do.
//!
//! A page of somebody else can make a browser send requests here, but it can neither read the answers nor
//! name the token, which stands in one of them. Where people need no login a name counts, too: somebody
//! else's name could come to mean this machine, and his page would then be one of this console.

use std::net::IpAddr;

use axum::http::{HeaderMap, header};

/// The header with the token.
pub(crate) const TOKEN: &str = "x-keld-token";

/// The names by which the console is known.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names(pub(crate) Vec<String>);

impl Names {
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

/// Why a request is not looked at; nothing where it is.
pub(crate) fn refusal(headers: &HeaderMap, names: &Names, has_login: bool) -> Option<String> {
    let asked = text(headers, header::HOST).map(host).unwrap_or_default();
    if !has_login && !names.contains(asked) {
        return Some(format!(
            "this console is not known as {asked}: add that name to keld.console.hosts, or use an address"
        ));
    }
    let is_foreign = match text(headers, "sec-fetch-site") {
        Some(site) => !matches!(site, "same-origin" | "none"),
        // Browsers leave it out where they take the way here for unsafe.
        None => text(headers, header::ORIGIN).is_some_and(|origin| {
            let origin = host(origin);
            !origin.eq_ignore_ascii_case(asked) && !names.0.iter().any(|own| own == origin)
        }),
    };
    is_foreign.then(|| "this comes from a page of another site".to_owned())
}

/// A cookie by its name.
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
        let names = Names(vec!["kafka.example".to_owned()]);
        for (pairs, has_login, is_refused) in [
            (&[("host", "127.0.0.1:9464")][..], false, false),
            (&[("host", "[::1]:9464"), ("sec-fetch-site", "same-origin")], false, false),
            (&[("host", "localhost:9464"), ("sec-fetch-site", "cross-site")], false, true),
            (&[("host", "localhost:9464"), ("sec-fetch-site", "same-site")], false, true),
            (&[("host", "10.0.0.1:9464"), ("origin", "http://10.0.0.1:9464")], false, false),
            (&[("host", "10.0.0.1:9464"), ("origin", "http://evil.example")], false, true),
            (&[("host", "10.0.0.1:9464"), ("origin", "null")], true, true),
            // A name that was made to mean this machine.
            (&[("host", "evil.example:9464"), ("origin", "http://evil.example:9464")], false, true),
            (&[("host", "evil.example:9464"), ("sec-fetch-site", "same-origin")], false, true),
            (&[("host", "evil.example:9464"), ("sec-fetch-site", "same-origin")], true, false),
            (&[("host", "Kafka.example"), ("sec-fetch-site", "same-origin")], false, false),
            // A proxy that asks by its own address.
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
