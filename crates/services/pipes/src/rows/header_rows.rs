//! Tells the rows of a header from data: units, a second row of names, or a missing header.
//!
//! The evidence is a word above a column of figures. Data has such words too, as in `Ann,absent`,
//! so a row leaves the data only if it also has the vocabulary of a header. Otherwise it is data,
//! or the user is asked.

use std::collections::BTreeSet;

use super::numerals::{infinity, is_figure, is_formula_error, is_placeholder};

/// Units of measurement, in lower case.
const UNITS: &str = "% ‰ # $ € £ ¥ ° eur usd gbp chf jpy cny inr cad aud pln sek cent cents euro \
    dollars t kg g mg µg ug ng lb lbs oz km m dm cm mm µm um nm in ft mi ha l ml µl dl gal d h hr \
    min s sec ms µs us ns yr year years months day days hours minutes seconds utc k c f °c °f degc \
    degf deg degree degrees celsius kelvin north east rad v mv kv a ma ah mah w kw mw gw wh kwh mwh \
    kva j kj mj cal kcal n kn pa hpa kpa mpa bar mbar psi mmhg hz khz mhz ghz rpm bpm db dbm ohm ω \
    mol mmol µmol ppm ppb psu lux mph kph knots kb mb gb tb kib mib gib bytes bit mbit mbps pcs pc \
    pieces stk stück percent pct rh meter meters metres grams volts unitless per";

/// The labels, in lower case, that a row of units has in columns without a unit.
const UNIT_LABELS: &str = "unit units einheit einheiten unité unidad text string name date time";

/// Words that are typical of column names.
const NAME_WORDS: &str = "item product article customer user label id key code sku nr num number \
    name title description category type status city country colour color email count qty quantity \
    amount price cost value total sum net gross tax rate ratio share percent score rank age year \
    month day date time timestamp weight height width length depth size area volume speed temp \
    temperature pressure humidity min max mean avg average median std revenue sales profit balance \
    stock salary lat lon latitude longitude zip q1 q2 q3 q4 actual budget int integer float double \
    decimal anzahl menge preis betrag wert datum jahr prix montant quantité precio cantidad \
    importe fecha";

/// The aggregate functions that a table of statistics has below its headings.
const STATISTICS: &str = "min max mean avg average median std var sem sum prod count size nunique \
    first last 25% 50% 75%";

/// Words that people type in the place of a number.
const STATUS_WORDS: &str = "absent sick ill away excused pending unknown unavailable undefined \
    missing none not tbd tba tbc todo free sold out request call ask see error failed timeout \
    offline closed cancelled canceled withdrawn redacted hidden blank empty void dnf dns dsq dnp \
    nd trace varies unlimited yes true false";

/// The classification of the row below a header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Data,
    /// Probably data, but worth a warning.
    Unlikely,
    /// Neither reading is safe.
    Doubtful,
    Units,
    /// The column names, below headings that span several columns.
    Names,
}

fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|it| it == word)
}

fn has_word(list: &str, text: &str) -> bool {
    text.to_lowercase().split(|it: char| !it.is_alphanumeric()).any(|word| is_listed(list, word))
}

fn is_status(text: &str) -> bool {
    is_placeholder(text)
        || is_formula_error(text)
        || infinity(text).is_some()
        || has_word(STATUS_WORDS, text)
        || text.to_lowercase().starts_with("no ")
}

fn is_bracketed(text: &str) -> bool {
    text.starts_with(['(', '[']) && text.ends_with([')', ']'])
}

/// Whether a row of units leaves a column open with `text`.
fn is_blank(text: &str) -> bool {
    matches!(text.trim_matches(['(', ')', '[', ']']), "" | "-" | "–")
}

/// Whether `text` is a unit such as `kg`, `[m/s²]` or `degrees_C`, or the pattern of a date.
fn is_unit(text: &str) -> bool {
    let text = text.to_lowercase();
    let parts = text.split(|it: char| it.is_whitespace() || "()[]/*·^_-.".contains(it));
    let parts = parts.map(|part| part.trim_end_matches(char::is_numeric));
    let mut parts = parts.filter(|part| !part.is_empty()).peekable();
    // `Q1` and `A3` are no powers of a unit.
    let is_code = matches!(text.as_bytes(), [b'a'..=b'l' | b'n'..=b'z', b'0'..=b'9', ..]);
    let is_pattern = text.contains("yy") && text.contains("mm") || text.contains("hh:mm");
    is_pattern
        || !is_code
            && !is_placeholder(&text)
            && parts.peek().is_some()
            && parts.all(|part| is_listed(UNITS, part))
}

/// Whether `row` has nothing but units.
pub(super) fn has_only_units(row: &[String]) -> bool {
    row.iter().map(|cell| cell.trim()).all(|text| is_blank(text) || is_unit(text))
}

pub(super) fn is_statistic(text: &str) -> bool {
    STATISTICS.split(' ').any(|it| it.eq_ignore_ascii_case(text.trim()))
}

/// Whether a cell of `row` names an aggregate function.
pub(super) fn has_statistics(row: &[String]) -> bool {
    row.iter().any(|cell| is_statistic(cell) && !is_figure(cell))
}

/// Whether `row` names two or more aggregate functions after its first cell, and nothing else.
pub(super) fn names_statistics(row: &[String]) -> bool {
    let labels = || row.iter().skip(1).filter(|cell| !cell.trim().is_empty());
    has_statistics(row) && labels().count() > 1 && labels().all(|cell| is_statistic(cell))
}

/// Whether `text` is a word that says nothing about a missing number. Short codes such as `X` and
/// `XS` are usual among the numbers of chromosomes and sizes.
pub(super) fn is_unknown_word(text: &str) -> bool {
    let is_code = text.len() <= 3 && text.bytes().all(|byte| byte.is_ascii_uppercase());
    !is_code && !is_blank(text) && !is_status(text) && !text.contains(char::is_numeric)
}

/// Whether `row` may turn out to be a part of the header, judging by its words alone.
pub(super) fn has_header_words(row: &[String]) -> bool {
    row.iter().any(|cell| is_unit(cell.trim()) || has_word(NAME_WORDS, cell))
}

/// The first figure in the column `index` of `rows`, if most of its values are figures.
pub(super) fn figure_of(rows: &[Vec<String>], index: usize) -> Option<&str> {
    // A further header row says nothing about its columns.
    let start = rows.iter().take(3).position(|row| row.iter().any(|cell| is_figure(cell)));
    let cells = rows.iter().skip(start.unwrap_or(0)).filter_map(|row| row.get(index));
    let values = cells.map(|cell| cell.trim()).filter(|it| !it.is_empty() && !is_placeholder(it));
    let (figures, words): (Vec<&str>, Vec<&str>) = values.partition(|text| is_figure(text));
    figures.first().copied().filter(|_| figures.len() > words.len())
}

/// Whether a heading of `header` spans several columns of `row`.
pub(super) fn is_spanning(header: &[String], row: &[String]) -> bool {
    let first = header.iter().position(|name| !name.is_empty()).unwrap_or(0);
    (first + 1..header.len()).any(|index| {
        let has_value = row.get(index).is_some_and(|cell| !cell.trim().is_empty());
        has_value && (header[index].is_empty() || header[index] == header[index - 1])
    })
}

/// The kinds of figures. A header often has years or dates above numbers.
#[derive(PartialEq, Eq)]
pub(super) enum Shape {
    Year,
    Date,
    Number,
}

pub(super) fn shape(text: &str) -> Option<Shape> {
    let inner = text.trim_matches(|it: char| !it.is_ascii_digit());
    let is_date = inner.contains(['-', '/', ':']) && !inner.contains(['e', 'E'])
        || inner.matches('.').count() > 1;
    is_figure(text).then(|| match text.parse::<u16>() {
        Ok(1900..=2100) => Shape::Year,
        _ if is_date => Shape::Date,
        _ => Shape::Number,
    })
}

/// Judges `row`, which is below `header` and above the rows `ahead`.
pub(super) fn judge_second_row(
    header: &[String],
    row: &[String],
    ahead: &[Vec<String>],
) -> Verdict {
    let cells = || row.iter().map(|cell| cell.trim());
    if cells().all(|it| it.chars().all(|it| "-=:".contains(it))) && cells().any(|it| it.len() > 2) {
        return Verdict::Units;
    }

    if cells().next() == Some("") && names_statistics(row) && !has_only_units(row) {
        return Verdict::Names;
    }

    // The cells above figures, and those in the other columns.
    let is_spanning = is_spanning(header, row);
    let (mut labels, mut others, mut has_gap) = (Vec::new(), Vec::new(), false);
    for (index, text) in cells().enumerate() {
        let figure = figure_of(ahead, index);
        let is_heading = is_spanning
            && shape(text) == Some(Shape::Year)
            && figure.is_some_and(|it| shape(it) != Some(Shape::Year));
        let recurs = || ahead.iter().any(|row| row.get(index).is_some_and(|it| it.trim() == text));
        match figure {
            _ if is_figure(text) && !is_heading => return Verdict::Data,
            None => others.push(text),
            Some(_) if is_blank(text) => has_gap = true,
            Some(_) if recurs() => return Verdict::Data,
            Some(_) => labels.push(text),
        }
    }
    if labels.is_empty() {
        return judge_words(header, row, ahead.is_empty());
    }

    let is_open = |text: &&str| is_blank(text) || is_bracketed(text) && !is_status(text);
    let is_caption =
        |text: &&str| is_listed(UNIT_LABELS, text.to_lowercase().trim_end_matches(':'));
    // `unit,kg` is also a row in a table of settings.
    let is_bare = others.iter().all(|it| is_open(it) || row.len() > 2 && is_caption(it));
    // Grades and answers are single capitals too.
    let is_capital = |text: &&str| matches!(text.as_bytes(), [b'A'..=b'Z']);
    let has_units = labels.iter().all(|it| is_unit(it)) && !labels.iter().all(is_capital);
    if is_bare && has_units {
        return Verdict::Units;
    }

    let statuses = labels.iter().filter(|it| is_status(it)).count();
    let names = labels.iter().filter(|it| has_word(NAME_WORDS, it) && !is_status(it)).count();
    if statuses > 0 && statuses >= names {
        return Verdict::Data;
    }

    let are_distinct = labels.len() > 1 && BTreeSet::from_iter(&labels).len() == labels.len();
    let is_sparse = is_bare && (has_gap || !others.is_empty() || is_bracketed(labels[0]));
    let has_unit = labels.iter().any(|it| is_unit(it) && !is_capital(it));
    // One word alone, as in `admin,max`, needs the support of the other cells.
    let has_support = labels.len() > 1
        || others.is_empty()
        || others.iter().any(|it| is_open(it) || is_caption(it) || has_word(NAME_WORDS, it));
    let has_header_word = (names > 0 || has_unit) && has_support;

    if is_spanning && names > 0 && has_support && !has_gap {
        Verdict::Names
    } else if has_header_word || is_spanning || is_sparse || are_distinct && !has_gap {
        Verdict::Doubtful
    } else {
        Verdict::Unlikely
    }
}

/// Judges a row that has no word above figures.
fn judge_words(header: &[String], row: &[String], is_last: bool) -> Verdict {
    let letters = |text: &str| text.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "");
    let is_same =
        |(name, cell): &(&String, &String)| name.len() > 1 && letters(name) == letters(cell);
    let repeats_names = header.iter().zip(row).filter(is_same).count() * 2 > header.len();
    let names = row.iter().filter(|cell| has_word(NAME_WORDS, cell)).count();

    // An instrument writes its header long before its first values.
    let is_marked = |it: &String| is_blank(it) || is_bracketed(it) || it.contains(['°', '/']);
    let is_units = is_last
        && has_only_units(row)
        && row.iter().any(is_marked)
        && !row.iter().all(|cell| is_blank(cell));

    let is_names = repeats_names || names > 1 && is_spanning(header, row);
    if header.len() > 1 && (is_units || is_names) { Verdict::Doubtful } else { Verdict::Data }
}

/// Judges whether the first row, `header`, is data like the rows `ahead`. Returns
/// [`Verdict::Names`] if it is not.
pub(super) fn judge_first_row(header: &[String], ahead: &[Vec<String>]) -> Verdict {
    let mut figures = Vec::new();
    for (index, name) in header.iter().map(|name| name.trim()).enumerate() {
        match figure_of(ahead, index) {
            Some(figure) if shape(name) == shape(figure) => figures.push((index, name)),
            Some(_) if !is_placeholder(name) && (index == 0 || !name.is_empty()) => {
                return Verdict::Names;
            }
            _ => {}
        }
    }

    // pandas numbers its columns from 0, and a wide table may have sizes or days for names.
    let numbers: Vec<f64> = figures.iter().filter_map(|(_, name)| name.parse().ok()).collect();
    let is_counted =
        figures.len() > 1 && figures.iter().all(|(index, it)| it.parse() == Ok(*index));
    let is_ascending = numbers.len() > 1 && numbers.is_sorted_by(|one, next| one < next);
    match figures.first() {
        None => Verdict::Names,
        _ if is_counted => Verdict::Names,
        Some((1.., _)) if is_ascending => Verdict::Unlikely,
        _ => Verdict::Doubtful,
    }
}

/// Judges `row`, which is above the rows `ahead` and starts the file that succeeds a table with the
/// header `old`. Returns [`Verdict::Names`] if it has that table's names, and
/// [`Verdict::Doubtful`] if it starts another table.
pub(super) fn judge_successor(
    old: &[String],
    had_figures: bool,
    row: &[String],
    ahead: &[Vec<String>],
) -> Verdict {
    let cells = || row.iter().map(|cell| cell.trim());
    let known: BTreeSet<String> = old.iter().map(|name| name.to_lowercase()).collect();
    let shared = cells().filter(|it| !it.is_empty() && known.contains(&it.to_lowercase())).count();
    if shared * 2 >= row.len().min(old.len()) {
        return Verdict::Names;
    }
    if row.len() != old.len() {
        return Verdict::Doubtful;
    }
    if cells().any(is_figure) {
        return Verdict::Data;
    }

    let has_gap = cells().skip(1).any(|it| it.is_empty() || is_status(it));
    let has_figures = had_figures || (0..row.len()).any(|index| figure_of(ahead, index).is_some());
    let names = cells().filter(|it| has_word(NAME_WORDS, it)).count();
    let is_header = has_figures && !has_gap || (names + shared) * 2 > row.len();
    if is_header { Verdict::Doubtful } else { Verdict::Unlikely }
}
