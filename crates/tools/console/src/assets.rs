//! The static files of the web UI, embedded in the binary without a build step.

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

/// Content Security Policy: only same-origin resources, no framing, and no HTML built from strings.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

/// A static file of the web console that is embedded in the binary, with its content type.
pub(crate) struct Asset {
    pub(crate) name: &'static str,
    pub(crate) kind: &'static str,
    pub(crate) bytes: &'static [u8],
}

const HTML: &str = "text/html; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";
const IMAGE: &str = "image/svg+xml";

macro_rules! assets {
    ($($name:literal $kind:ident),* $(,)?) => {
        [$(Asset { name: $name, kind: $kind, bytes: include_bytes!(concat!("../pages/", $name)) }),*]
    };
}

/// All static files of the web console, embedded in the binary. The first is the entry page.
pub(crate) static ASSETS: &[Asset] = &assets![
    "index.html" HTML,
    "style.css" STYLE,
    "resources.css" STYLE,
    "overview.css" STYLE,
    "rebalance.css" STYLE,
    "icon.svg" IMAGE,
    "uPlot.min.css" STYLE,
    "uPlot.iife.min.js" SCRIPT,
    "uPlot.LICENSE.txt" TEXT,
    "chart.js" SCRIPT,
    "clusters.js" SCRIPT,
    "app.js" SCRIPT,
    "api.js" SCRIPT,
    "login.js" SCRIPT,
    "dom.js" SCRIPT,
    "format.js" SCRIPT,
    "parts.js" SCRIPT,
    "overview.js" SCRIPT,
    "topics.js" SCRIPT,
    "messages.js" SCRIPT,
    "write.js" SCRIPT,
    "columns.js" SCRIPT,
    "export.js" SCRIPT,
    "topic_facts.js" SCRIPT,
    "reset_offsets.js" SCRIPT,
    "pipe_form.js" SCRIPT,
    "pipe_fields.js" SCRIPT,
    "pipe_test.js" SCRIPT,
    "link_drill.js" SCRIPT,
    "link_form.js" SCRIPT,
    "link_promote.js" SCRIPT,
    "groups.js" SCRIPT,
    "why.js" SCRIPT,
    "letters.js" SCRIPT,
    "pipes.js" SCRIPT,
    "flow.js" SCRIPT,
    "flow_graph.js" SCRIPT,
    "dagre.esm.min.js" SCRIPT,
    "dagre.esm.js.LEGAL.txt" TEXT,
    "moves.js" SCRIPT,
    "balancer.js" SCRIPT,
    "brokers.js" SCRIPT,
    "schemas.js" SCRIPT,
    "access.js" SCRIPT,
    "links.js" SCRIPT,
    "audit.js" SCRIPT,
    "sql.js" SCRIPT,
    "sql_catalog.js" SCRIPT,
    "sql_results.js" SCRIPT,
    "sql_query.js" SCRIPT,
    "views.js" SCRIPT,
    "cost.js" SCRIPT,
    "dashboards.js" SCRIPT,
    "dashboard_forms.js" SCRIPT,
];

/// Adds the security headers that every response of the console has.
pub(crate) fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, CSP),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::X_FRAME_OPTIONS, "DENY"),
        (header::CACHE_CONTROL, "no-store"),
        (header::HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (header::HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

/// Responds with a static file. The empty name is the entry page.
pub(crate) fn file(name: &str) -> Response {
    let name = if name.is_empty() { "index.html" } else { name };
    match ASSETS.iter().find(|asset| asset.name == name) {
        Some(asset) => ([(header::CONTENT_TYPE, asset.kind)], asset.bytes).into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit in bytes on the total uncompressed size of the files that a browser loads at first.
    /// Compressed, they are about a third of that.
    const BYTES_MAX: usize = 300 * 1024;

    /// The same for the files that a page loads with `import()`, and the licences.
    const ON_DEMAND_BYTES_MAX: usize = 96 * 1024;

    /// The entry page, the files that it links, and all that those import statically.
    fn loaded_at_start() -> Vec<&'static Asset> {
        let mut loaded = vec![&ASSETS[0]];
        let mut next = 0;
        while let Some(text) = loaded.get(next).map(|asset| String::from_utf8_lossy(asset.bytes)) {
            let text = text.replace('"', "'");
            for asset in ASSETS {
                let is_named = ["='", "from './", "import './"]
                    .iter()
                    .any(|it| text.contains(&format!("{it}{}'", asset.name)));
                if is_named && loaded.iter().all(|known| known.name != asset.name) {
                    loaded.push(asset);
                }
            }
            next += 1;
        }
        loaded
    }

    #[test]
    fn pages_are_small_and_contact_no_other_host() {
        let all: usize = ASSETS.iter().map(|asset| asset.bytes.len()).sum();
        let at_start: usize = loaded_at_start().iter().map(|asset| asset.bytes.len()).sum();
        assert!(at_start < BYTES_MAX, "{at_start} bytes at the start");
        assert!(all - at_start < ON_DEMAND_BYTES_MAX, "{} bytes on demand", all - at_start);
        for asset in ASSETS {
            let text = std::str::from_utf8(asset.bytes).expect("text");
            // An XML namespace and the banner of a library are not URLs that get fetched.
            let text = text.replace("/*! https://github.com/leeoniya/uPlot ", "");
            let text = text.replace("http://www.w3.org/2000/svg", "");
            assert!(!text.contains("http://") && !text.contains("https://"), "{}", asset.name);
            for sink in ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval("]
            {
                assert!(
                    !text.contains(sink),
                    "{}: {sink} could turn user data into markup",
                    asset.name
                );
            }
        }
    }
}
