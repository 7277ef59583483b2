//! Reads the access logs of web servers: the Common Log Format, and the formats that extend it.

use super::dates::WrittenTime;
use super::key_values::quoted;
use super::times;
use crate::log_level::Level;

/// A line such as `10.0.0.1 - anna [24/Jun/2025:12:00:00 +0000] "GET / HTTP/1.1" 200 512`.
#[derive(Debug)]
pub(crate) struct AccessLine<'a> {
    /// The virtual host, the client, its identity and the user.
    prefix: &'a str,
    pub(crate) time: WrittenTime,
    request: &'a str,
    status: u16,
    /// The columns after the status.
    rest: &'a str,
}

/// The value of an access line's field.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AccessValue<'a> {
    Text(&'a str),
    Number(u64),
}

impl<'a> AccessLine<'a> {
    pub(crate) fn parse(line: &'a str) -> Option<Self> {
        let (before, _) = line.split_once('"')?;
        let (prefix, time) = before.strip_suffix("] ")?.rsplit_once('[')?;
        let (time, _) = times::dated(time)?;
        // More words are the header of another log, which only quotes the request.
        if prefix.split_ascii_whitespace().filter(|word| !word.ends_with(',')).count() > 4 {
            return None;
        }

        let (request, rest) = quoted(line.get(before.len()..)?)?;
        let (status, rest) = next_word(rest);
        let status = status.parse().ok().filter(|_| status.len() == 3)?;
        Some(Self { prefix, time, request, status, rest })
    }

    pub(crate) fn level(&self) -> Level {
        match self.status {
            500.. => Level::Error,
            400.. => Level::Warn,
            _ => Level::Info,
        }
    }

    /// The method and the path. It has no query string, so that masking `url` hides a token.
    pub(crate) fn message(&self) -> &'a str {
        let (request, _) = self.request_and_protocol();
        request.split('?').next().filter(|_| request.contains(' ')).unwrap_or(request)
    }

    fn request_and_protocol(&self) -> (&'a str, &'a str) {
        let versioned = self.request.rsplit_once(' ').filter(|(_, it)| it.starts_with("HTTP/"));
        versioned.unwrap_or((self.request, ""))
    }

    /// Passes each field that has a value to `add`.
    pub(crate) fn fields(&self, mut add: impl FnMut(&'static str, AccessValue<'_>)) {
        use AccessValue::{Number, Text};
        let mut put = |name: &'static str, value: AccessValue<'_>| {
            if !matches!(value, Text("-" | "")) {
                add(name, value);
            }
        };

        // The usual three words need no allocation.
        let mut words = self.prefix.split_ascii_whitespace();
        match [words.next(), words.next(), words.next(), words.next()] {
            [Some(client), Some(ident), Some(user), None] if !client.ends_with(',') => {
                put("client", Text(client));
                put("ident", Text(ident));
                put("user", Text(user));
            }
            _ => self.names(|name, text| put(name, Text(text))),
        }

        let (request, protocol) = self.request_and_protocol();
        if let Some((method, url)) = request.split_once(' ') {
            put("method", Text(method));
            put("url", Text(url));
        }
        put("protocol", Text(protocol));
        put("status", Number(self.status.into()));

        let mut rest = self.rest;
        let (size, after) = next_word(rest);
        // Apache writes `-` for an empty body.
        if let Some(bytes) = size.parse::<u64>().ok().or((size == "-").then_some(0)) {
            put("bytes", Number(bytes));
            rest = after;
        }
        if let Some((referer, after)) = quoted(rest)
            && let Some((agent, after)) = quoted(after.trim_start())
        {
            put("referer", Text(referer));
            put("user_agent", Text(agent));
            rest = after;
        }
        put("extra", Text(rest.trim()));
    }

    /// Passes the fields before the time to `put`: a virtual host, a client after its proxies, and a
    /// user's name, which may have spaces.
    fn names(&self, mut put: impl FnMut(&'static str, &str)) {
        let words: Vec<&str> = self.prefix.split_ascii_whitespace().collect();
        let (host, words) = match words.as_slice() {
            [host, rest @ ..]
                if rest.len() == 3 && !host.ends_with(',') && rest.first() != Some(&"-") =>
            {
                (*host, rest)
            }
            words => ("", words),
        };
        put("host", host);

        let proxies = words.iter().take_while(|word| word.ends_with(',')).count();
        let (client, names) = words.split_at(words.len().min(proxies + 1));
        put("client", &client.concat());
        if let Some((ident, user)) = names.split_first() {
            put("ident", ident);
            put("user", &user.join(" "));
        }
    }
}

fn next_word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    text.split_once(' ').unwrap_or((text, ""))
}
