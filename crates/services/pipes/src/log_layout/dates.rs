//! Completes a written time that lacks a year, a date or a zone, or whose date has no clear order.

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

use crate::timestamps;

/// How far ahead a date may be. It allows for a log whose zone is not configured.
const DATE_AHEAD: SignedDuration = SignedDuration::from_hours(24);

/// How far ahead a time without a date may be, before it is taken to be yesterday's.
const CLOCK_AHEAD: SignedDuration = SignedDuration::from_hours(1);

/// A reading of an ambiguous date that is this close to the present wins over the others.
const RECENT: SignedDuration = SignedDuration::from_hours(48);

/// How far a line's time may precede that of the line above it, as when threads share a log.
const DISORDER: SignedDuration = SignedDuration::from_mins(2);

/// How close to the present the time of a line is that has just been written.
const JUST_WRITTEN: SignedDuration = SignedDuration::from_secs(30);

/// The longest gap between two years that have February 29.
const LEAP_YEARS_APART: i16 = 8;

/// A date as a log writes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WrittenDate {
    Full(Date),
    NoYear {
        month: i8,
        day: i8,
    },
    /// The readings of a date such as `03/04/25`, the usual one first. `None` is no valid date.
    Ambiguous([Option<Date>; 3]),
    Missing,
}

/// A time as a log writes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct WrittenTime {
    pub(crate) date: WrittenDate,
    pub(crate) clock: Time,
    pub(crate) offset: Option<Offset>,
    /// The other possible offset, if the line names a zone whose clock shows this time twice.
    pub(crate) later_offset: Option<Offset>,
    /// The offsets in minutes for which the line's abbreviation can stand, as `CST` does for three.
    pub(crate) possible_offsets: &'static [i16],
}

/// For each reading of [`WrittenDate::Ambiguous`], whether a line of the file has ruled it out.
pub(crate) type RuledOut = [bool; 3];

/// The time zone of log times that name none. The default is UTC.
#[derive(Clone, Debug)]
pub struct LogZone {
    pub(crate) zone: TimeZone,
    /// The time of the previous line. It decides between the two passes of a repeated hour.
    pub(crate) previous_ns: Option<i64>,
}

/// A time zone that is misspelt, or is missing from this machine's time zone database.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "unknown time zone `{0}`: write an offset such as +02:00, or an installed zone such as Europe/Berlin"
)]
pub struct UnknownZone(String);

impl Default for LogZone {
    fn default() -> Self {
        Self { zone: TimeZone::UTC, previous_ns: None }
    }
}

impl LogZone {
    /// Parses `UTC`, an offset, an IANA name, or `local` for the zone of this machine.
    pub fn parse(text: &str) -> Result<Self, UnknownZone> {
        let zone = match timestamps::zone(text) {
            _ if text.eq_ignore_ascii_case("utc") => Some(TimeZone::UTC),
            _ if text.eq_ignore_ascii_case("local") => Some(TimeZone::system()),
            (seconds, "") => offset(seconds).map(TimeZone::fixed),
            _ => TimeZone::get(text).ok(),
        };
        Ok(Self { zone: zone.ok_or_else(|| UnknownZone(text.to_owned()))?, previous_ns: None })
    }

    /// Whether the abbreviation with these `offsets` can stand for this zone at `time_ns`.
    fn is_called(&self, offsets: &[i16], time_ns: i64) -> bool {
        let Ok(time) = Timestamp::from_nanosecond(time_ns.into()) else { return false };
        let info = self.zone.to_offset_info(time);
        // Berlin's summer time has an offset of `IST`, but another name.
        let name = info.abbreviation();
        (name.starts_with(['+', '-']) || zone_offsets(name) == offsets)
            && offsets.iter().any(|minutes| i32::from(*minutes) * 60 == info.offset().seconds())
    }

    /// Whether a time at the end of summer time is `later` and not `earlier`.
    fn is_second_pass(&self, earlier: Timestamp, later: Timestamp, now: Timestamp) -> bool {
        let previous = self.previous_ns.and_then(|ns| Timestamp::from_nanosecond(ns.into()).ok());
        let step_back = |time| previous.map(|previous| previous.duration_since(time));
        let is_ahead = |time: Timestamp| time.duration_since(now) > DISORDER;
        if is_ahead(later) && !is_ahead(earlier) {
            return false;
        }

        match step_back(earlier) {
            Some(step) if step > DISORDER => step_back(later) <= Some(DISORDER),
            Some(step) if step > -JUST_WRITTEN && !step.is_zero() => false,
            _ => later.duration_since(now).abs() <= JUST_WRITTEN,
        }
    }
}

/// The offset during the second pass of a repeated hour.
pub(super) fn later_offset(offset: AmbiguousOffset) -> Option<Offset> {
    match offset {
        AmbiguousOffset::Fold { after, .. } => Some(after),
        _ => None,
    }
}

pub(super) fn offset(seconds: i64) -> Option<Offset> {
    Offset::from_seconds(i32::try_from(seconds).ok()?).ok()
}

/// The offsets in minutes for which a zone's abbreviation can stand.
pub(crate) fn zone_offsets(name: &str) -> &'static [i16] {
    match name {
        "UTC" | "GMT" | "WET" => &[0],
        "CET" | "MEZ" | "WEST" | "WAT" => &[60],
        "CEST" | "MESZ" | "EET" | "SAST" | "CAT" => &[120],
        "EEST" | "MSK" | "EAT" | "IDT" | "TRT" => &[180],
        "PKT" => &[300],
        "NPT" => &[345],
        "WIB" | "ICT" => &[420],
        "WITA" | "HKT" | "SGT" | "AWST" | "MYT" | "PHT" => &[480],
        "JST" | "KST" | "WIT" => &[540],
        "ACST" => &[570],
        "AEST" | "ChST" => &[600],
        "ACDT" => &[630],
        "AEDT" => &[660],
        "NZST" => &[720],
        "NZDT" => &[780],
        "NDT" => &[-150],
        "ADT" | "BRT" => &[-180],
        "NST" => &[-210],
        "EDT" => &[-240],
        "EST" | "CDT" => &[-300],
        "MDT" => &[-360],
        "MST" | "PDT" => &[-420],
        "PST" | "AKDT" => &[-480],
        "AKST" | "HDT" => &[-540],
        "HST" => &[-600],
        "AST" => &[-240, 180],
        "BST" => &[60, 360],
        "CST" => &[-360, 480, -300],
        "IST" => &[330, 120, 60],
        _ => &[],
    }
}

impl WrittenTime {
    /// The time in nanoseconds since the epoch, for a line that is read at `now_ns`. Returns `None`
    /// for an abbreviation with several meanings, unless `zone` is one of them.
    pub(crate) fn resolve(&self, zone: &LogZone, now_ns: i64, ruled_out: RuledOut) -> Option<i64> {
        if let (WrittenDate::Full(date), Some(offset), None) =
            (self.date, self.offset, self.later_offset)
        {
            let time = offset.to_timestamp(date.to_datetime(self.clock)).ok()?;
            return i64::try_from(time.as_nanosecond()).ok();
        }

        if self.offset.is_none() && !self.possible_offsets.is_empty() {
            let local = Self { possible_offsets: &[], ..*self }.resolve(zone, now_ns, ruled_out)?;
            return zone.is_called(self.possible_offsets, local).then_some(local);
        }

        let now = Timestamp::from_nanosecond(now_ns.into()).ok()?;
        let order = zone;
        let zone = self.offset.map_or_else(|| order.zone.clone(), TimeZone::fixed);
        let on = |date: Date| {
            let written = date.to_datetime(self.clock);
            let (time, later) = self.readings(&zone, written)?;
            Some(later.filter(|later| order.is_second_pass(time, *later, now)).unwrap_or(time))
        };
        let is_past = |time: &Timestamp| time.duration_since(now) <= DATE_AHEAD;

        let time = match self.date {
            WrittenDate::Full(date) => on(date)?,
            WrittenDate::NoYear { month, day } => {
                let year = zone.to_datetime(now).year();
                let years = (year - LEAP_YEARS_APART..=year + 1).rev();
                years.filter_map(|year| on(Date::new(year, month, day).ok()?)).find(is_past)?
            }
            WrittenDate::Ambiguous(readings) => {
                let times = readings.into_iter().zip(ruled_out);
                let times = times.filter_map(|(date, is_out)| Some((on(date?)?, is_out)));
                let rank = |(time, is_out): &(Timestamp, bool)| {
                    (*is_out, !is_past(time), now.duration_since(*time) > RECENT)
                };
                times.min_by_key(rank)?.0
            }
            WrittenDate::Missing => {
                let today = zone.to_datetime(now).date();
                let days = [today.tomorrow().ok()?, today, today.yesterday().ok()?];
                days.into_iter().filter_map(on).find(|it| it.duration_since(now) <= CLOCK_AHEAD)?
            }
        };
        i64::try_from(time.as_nanosecond()).ok()
    }

    /// The first time at which the clock shows `written`, and the second if there is one.
    fn readings(
        &self,
        zone: &TimeZone,
        written: DateTime,
    ) -> Option<(Timestamp, Option<Timestamp>)> {
        let time = zone.to_ambiguous_timestamp(written);
        let later = self.later_offset.or(later_offset(time.offset()));
        Some((time.compatible().ok()?, later.and_then(|it| it.to_timestamp(written).ok())))
    }
}
