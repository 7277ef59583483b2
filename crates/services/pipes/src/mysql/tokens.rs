//! Splits SQL into tokens and lists, for the few statements that the source interprets.

use std::iter::Peekable;
use std::str::Chars;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Token {
    Word(String),
    Quoted(String),
    Text(String),
    Symbol(char),
}

impl Token {
    pub(super) fn name(&self) -> Option<&str> {
        match self {
            Self::Word(name) | Self::Quoted(name) => Some(name.as_str()),
            Self::Text(_) | Self::Symbol(_) => None,
        }
    }

    /// The name, number or string.
    pub(super) fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { self.name() }
    }

    /// Whether this is one of the space-separated `keywords`.
    pub(super) fn is(&self, keywords: &str) -> bool {
        matches!(self, Self::Word(word) if keywords.split(' ').any(|it| it.eq_ignore_ascii_case(word)))
    }

    fn nesting(&self) -> i64 {
        i64::from(*self == Self::Symbol('(')) - i64::from(*self == Self::Symbol(')'))
    }
}

/// Whether one of `tokens` is among the space-separated `keywords`.
pub(super) fn has(tokens: &[Token], keywords: &str) -> bool {
    tokens.iter().any(|token| token.is(keywords))
}

/// `tokens` without any leading `keywords`.
pub(super) fn skip<'a>(tokens: &'a [Token], keywords: &str) -> &'a [Token] {
    tokens.split_at(tokens.iter().take_while(|token| token.is(keywords)).count()).1
}

/// The parts between the commas that are outside parentheses.
pub(super) fn list(tokens: &[Token]) -> impl Iterator<Item = &[Token]> {
    let mut depth = 0;
    tokens.split(move |token| {
        depth += token.nesting();
        depth == 0 && *token == Token::Symbol(',')
    })
}

/// The tokens before, within and after the first pair of parentheses.
pub(super) fn parenthesized(tokens: &[Token]) -> Option<[&[Token]; 3]> {
    let (before, rest) = tokens.split_at(tokens.iter().position(|token| token.nesting() > 0)?);
    let mut depth = 0;
    let end = rest.iter().position(|token| {
        depth += token.nesting();
        depth == 0
    })?;
    Some([before, rest.get(1..end)?, rest.get(end + 1..)?])
}

pub(super) fn tokens(text: &str) -> Vec<Token> {
    let is_word = |letter: &char| {
        letter.is_ascii_alphanumeric() || "_$".contains(*letter) || !letter.is_ascii()
    };
    let mut letters = text.chars().peekable();
    let mut tokens = Vec::new();
    while let Some(letter) = letters.next() {
        match (letter, letters.peek().copied()) {
            ('/', Some('*')) => skip_comment(&mut letters),
            ('*', Some('/')) => {
                letters.next();
            }
            ('#', _) => while letters.next_if(|it| *it != '\n').is_some() {},
            ('-', Some('-')) if letters.clone().nth(1).is_none_or(char::is_whitespace) => {
                while letters.next_if(|it| *it != '\n').is_some() {}
            }
            ('\'', _) => tokens.push(Token::Text(quoted(&mut letters, letter))),
            ('`' | '"', _) => tokens.push(Token::Quoted(quoted(&mut letters, letter))),
            _ if is_word(&letter) => {
                let mut word = String::from(letter);
                word.extend(std::iter::from_fn(|| letters.next_if(is_word)));
                tokens.push(Token::Word(word));
            }
            _ if letter.is_whitespace() => {}
            _ => tokens.push(Token::Symbol(letter)),
        }
    }
    tokens
}

/// Skips a comment. Of `/*!80000 … */` and `/*M!100500 … */`, which are code, skips only the start.
fn skip_comment(letters: &mut Peekable<Chars<'_>>) {
    letters.next();
    letters.next_if_eq(&'M');
    if letters.next_if_eq(&'!').is_some() {
        while letters.next_if(char::is_ascii_digit).is_some() {}
        return;
    }
    while let Some(letter) = letters.next() {
        if letter == '*' && letters.next_if_eq(&'/').is_some() {
            return;
        }
    }
}

fn quoted(letters: &mut Peekable<Chars<'_>>, quote: char) -> String {
    let mut text = String::new();
    while let Some(letter) = letters.next() {
        if letter == '\\' && quote != '`' {
            text.extend(letters.next());
        } else if letter != quote || letters.next_if_eq(&quote).is_some() {
            text.push(letter);
        } else {
            break;
        }
    }
    text
}
