//! Why the registry does not do what it was asked, in the codes that its clients know.

use std::fmt;

/// A reason, by what the client does next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// The request cannot be read.
    BadRequest,
    /// It comes from a page of another site.
    ForeignPage,
    /// There is no such path.
    NoSuchPath,
    /// No version of the subject, not even a deleted one.
    NoSubject,
    /// The subject lacks the version.
    NoVersion,
    /// The schema is not there.
    NoSchema,
    /// The subject was deleted before, and only so.
    SubjectDeleted,
    /// The subject must be deleted before it is deleted for good.
    SubjectNotDeleted,
    /// The version was deleted before, and only so.
    VersionDeleted,
    /// The version must be deleted before it is deleted for good.
    VersionNotDeleted,
    /// The subject has no configuration of its own.
    NoConfig,
    /// The subject has no mode of its own.
    NoMode,
    /// The schema may not follow the earlier ones.
    Incompatible,
    /// The text is no schema, or what it refers to is not there.
    InvalidSchema,
    /// The version is no number from 1 and not `latest`.
    InvalidVersion,
    /// No such compatibility level or policy.
    InvalidCompatibility,
    /// No such mode.
    InvalidMode,
    /// The mode does not allow it.
    NotPermitted,
    /// Others refer to the schema.
    Referenced,
    /// The subject's name cannot be one.
    InvalidSubject,
    /// The record would be larger than the topic takes.
    TooLarge,
    /// The rules are none.
    InvalidRules,
    /// Something is in the context.
    ContextNotEmpty,
    /// The log cannot be written or read.
    Store,
    /// The log did not answer in time: the change may have been made.
    Timeout,
}

impl Reason {
    /// The code in the answer; its first three digits are the status.
    pub fn code(self) -> u32 {
        match self {
            Self::BadRequest => 400,
            Self::ForeignPage => 403,
            Self::NoSuchPath => 404,
            Self::NoSubject => 40401,
            Self::NoVersion => 40402,
            Self::NoSchema => 40403,
            Self::SubjectDeleted => 40404,
            Self::SubjectNotDeleted => 40405,
            Self::VersionDeleted => 40406,
            Self::VersionNotDeleted => 40407,
            Self::NoConfig => 40408,
            Self::NoMode => 40409,
            // Older servers and some clients know no other.
            Self::Incompatible => 409,
            Self::InvalidSchema => 42201,
            Self::InvalidVersion => 42202,
            Self::InvalidCompatibility => 42203,
            Self::InvalidMode => 42204,
            Self::NotPermitted => 42205,
            Self::Referenced => 42206,
            Self::InvalidSubject => 42208,
            Self::TooLarge => 42209,
            Self::InvalidRules => 42210,
            Self::ContextNotEmpty => 42211,
            Self::Store => 50001,
            Self::Timeout => 50002,
        }
    }

    /// Whether another state could have said yes.
    pub(crate) fn depends_on_state(self) -> bool {
        !matches!(
            self,
            Self::BadRequest
                | Self::ForeignPage
                | Self::NoSuchPath
                | Self::InvalidVersion
                | Self::InvalidCompatibility
                | Self::InvalidMode
                | Self::InvalidSubject
                | Self::InvalidRules
        )
    }

    /// The status of the answer.
    pub fn status(self) -> u16 {
        let code = self.code();
        let status = if code < 1000 { code } else { code / 100 };
        u16::try_from(status).unwrap_or(500)
    }
}

/// A refusal with what is to be said about it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// The reason.
    pub reason: Reason,
    /// For people.
    pub message: String,
}

impl Refusal {
    pub(crate) fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Refusal {}
