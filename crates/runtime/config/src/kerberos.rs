//! The `sasl.kerberos.*` options.

use std::collections::BTreeMap;

use crate::parsed_values::Parsed;
use crate::properties::Properties;
use crate::support_level::Warning;

/// The option that maps Kerberos principals to user names.
pub(crate) const RULES: &str = "sasl.kerberos.principal.to.local.rules";
const SERVICE_NAME: &str = "sasl.kerberos.service.name";

/// Selects the `gssapi.sasl.kerberos.*` options from `own`, the options that are set for one
/// listener. Returns them without the `gssapi.` prefix.
pub(crate) fn prefixed_options(
    own: &BTreeMap<String, String>,
) -> impl Iterator<Item = (&str, &str)> {
    own.iter().filter_map(|(name, value)| {
        let name = name.strip_prefix("gssapi.")?;
        name.starts_with("sasl.kerberos.").then_some((name, &**value))
    })
}

/// Adds `sasl.kerberos.service.name` as the last option of `login`, a GSSAPI client's JAAS entry.
///
/// The service name is stored there, and not in a new field of `ConnectionProtection`, because that
/// struct is released with public fields. A new field would break its callers.
pub(crate) fn with_service_name(mechanism: &str, login: &str, parsed: &Parsed) -> String {
    match (mechanism, parsed.text_or_null(SERVICE_NAME), login.rsplit_once(';')) {
        ("GSSAPI", Some(name), Some((entry, rest))) => {
            let name = name.replace('\\', "\\\\").replace('"', "\\\"");
            format!("{entry} {SERVICE_NAME}=\"{name}\";{rest}")
        }
        _ => login.to_owned(),
    }
}

/// Warns about the Kerberos options of a node that does not use Kerberos.
pub(crate) fn advice(given: &Properties, uses_kerberos: bool) -> Vec<Warning> {
    let is_set =
        |name: &&str| given.get(name).is_some_and(|it| !["", "DEFAULT"].contains(&it.trim()));
    let unused = [RULES, SERVICE_NAME].into_iter().filter(|_| !uses_kerberos).filter(is_set);
    let message = "has no effect: no listener enables GSSAPI";
    unused.map(|name| Warning { name: name.to_owned(), message: message.to_owned() }).collect()
}
