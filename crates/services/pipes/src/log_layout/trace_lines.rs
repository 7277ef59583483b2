//! Recognises the lines of stack traces, each by itself.

use std::sync::LazyLock;

use regex::bytes::{RegexSet, RegexSetBuilder};

/// The role that a line can have in a stack trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TraceLine {
    Blank,
    /// The first line that a runtime prints for an error which the program has not caught.
    Crash,
    /// The file and line with which Node.js starts such a report. The source line follows.
    SourceLocation,
    /// Ruby's first line of an uncaught exception, or of its cause.
    RubyError,
    /// Python's `Traceback (most recent call last):`.
    Traceback,
    /// Python's sentence between an exception and the one that it caused.
    Chain,
    PythonFrame,
    /// The title of a thread's frames in the output of Python's `faulthandler`.
    PythonThread,
    /// The first line of a warning that Python or Node.js prints.
    Warning,
    /// A line that a database driver or the runtime adds to the message of an exception.
    Detail,
    Goroutine,
    GoFrame,
    /// A frame of any other language, or another line that only a trace has.
    Frame,
    /// The start of a further exception in the same trace.
    Cause,
    /// A title above the frames.
    Title,
    /// An exception's class, with or without a message.
    Exception,
    Indented,
    Text,
}

/// The first pattern that matches gives the role.
const PATTERNS: [(TraceLine, &str); 38] = [
    (TraceLine::Crash, r"^Exception (?:in thread |ignored )"),
    (TraceLine::Crash, r"^(?:panic: |fatal error: |SIG[A-Z]{3,4}: [a-z])"),
    (TraceLine::Crash, r"^thread '.*' (?:\(\d+\) )?(?:panicked at |has overflowed)"),
    (TraceLine::Crash, r"^(?:Unhandled [Ee]xception[.:]|Stack overflow\.$)"),
    (TraceLine::Crash, r"^(?:PHP )?Fatal error: +Uncaught "),
    (TraceLine::Crash, r"^#<Thread:.*> terminated with exception"),
    (TraceLine::Crash, r"^(?:Fatal Python error: |Windows fatal exception: )"),
    (TraceLine::Crash, r"^(?:Timeout \(\d+:[\d:.]+\)!|<--- Last few GCs --->)$"),
    (
        TraceLine::PythonThread,
        r"^(?:Current thread|Thread 0x|Stack ).*\(most recent call first\):$",
    ),
    (
        TraceLine::Warning,
        r"^(?:[^\s:]+|<.*>|(?:/|[A-Z]:\\)[^:]*\.py):\d+: \w*(?:Warning|Deprecat\w*): ",
    ),
    (TraceLine::Warning, r"^\(node:\d+\) (?:\[\w+\] )?\w*Warning: "),
    // `faulthandler` has no comma before a function's name.
    (TraceLine::Frame, r#"^  (?:File ".*", line [\d?]+ in |Binary file "|<no Python frame>)"#),
    (TraceLine::Frame, r"^Extension modules: .*\(total: \d+\)$"),
    (TraceLine::SourceLocation, r"^(?:node:\S+|\S+\.[cm]?[jt]sx?|\[eval\]|\[stdin\]):\d+$"),
    (TraceLine::RubyError, r"^\S+:\d+:in [`'][^']*': "),
    (TraceLine::Traceback, r"^(?:  \+ Exception Group )?Traceback \(most recent call last\):"),
    (TraceLine::Chain, r"^(?:During handling of the above|The above exception was the direct)"),
    (TraceLine::PythonFrame, r#"^[ >] File ".*", line \d+"#),
    (TraceLine::Detail, r"^(?:\[SQL: |\[parameters: |\(Background on this |LINE \d+: )"),
    (TraceLine::Detail, r"^(?:(?:DETAIL|HINT|CONTEXT):  |Stack \(most recent call last\):)"),
    (TraceLine::Detail, r"^\[\d+:(?:0x)?[0-9a-fA-F]+\] +\d+ ms: "),
    (TraceLine::Goroutine, r"^goroutine \d+ .*\[.*\].*:$"),
    (TraceLine::GoFrame, r"^\s+\S+\.(?:go|s):\d+(?: .*)?$"),
    // Java and .NET, then Node.js.
    (TraceLine::Frame, r"^\s+at (?:[^\s(]+\(.*\)|.*[^\d\s]:\d+:\d+|.*<anonymous>|.*\(index \d)"),
    (TraceLine::Frame, r"^(?:\s*--- End of .*---|Node\.js v\d+\.\d+\.\d+$|Did you mean\?  )"),
    (TraceLine::Frame, r"^(?:\(Use `node --trace-| ?\d+: 0x[0-9a-f]{6,} )"),
    // Ruby, with the tags and the names of gems that Rails adds.
    (TraceLine::Frame, r"^(?:\[.*\] )?\s*(?:from |\S+ \(\S+\) )?\S+:\d+:in [`'][^']*'$"),
    // PHP, and the end of Laravel's context.
    (
        TraceLine::Frame,
        r#"^(?:#\d+ (?:\{main\}|\[internal function\]|\S.*\(\d+\): )|"\}+ *[\[\] ]*$)"#,
    ),
    (TraceLine::Frame, r"^(?:[Ss]tack backtrace:$|note: .*`RUST_BACKTRACE=)"),
    (TraceLine::Frame, r"^thread caused non-unwinding panic"),
    (TraceLine::Cause, r"^\s*(?:Caused by:|Suppressed: |---> )"),
    (
        TraceLine::Cause,
        r"^(?:Next [\w\\]+: |\[previous exception\] |Causes:$|Information for cause: )",
    ),
    (TraceLine::Cause, r"^(?:Emitted 'error' event |Original Stack Trace:$)"),
    (TraceLine::Title, r"^(?:Stack trace:|\[stacktrace\])$"),
    (TraceLine::Title, r"^----- (?:Native|JavaScript) stack trace -----$"),
    (TraceLine::Exception, r"^(?:fatal runtime error: |FATAL ERROR: .* out of memory$)"),
    (
        TraceLine::Exception,
        r"^(?:Uncaught )?(?:[\w$]+(?:\.|::|\\))*[\w$]*(?:Exception|Error|Throwable)(?:$|:| \(| \[)",
    ),
    (TraceLine::Indented, r"^[ \t]"),
];

static PATTERN_SET: LazyLock<RegexSet> = LazyLock::new(|| {
    let patterns = PATTERNS.map(|(_, pattern)| pattern);
    RegexSetBuilder::new(patterns).unicode(false).build().expect("valid patterns")
});

impl TraceLine {
    /// The role of the first line of the event `text`.
    pub(crate) fn of_first(text: &str) -> Self {
        Self::of(text.lines().next().unwrap_or_default())
    }

    /// Whether an event that starts with this line is an exception or a crash without a log header.
    pub(crate) fn starts_error(self) -> bool {
        use TraceLine::{Crash, Exception, RubyError, SourceLocation, Traceback};
        matches!(self, Crash | Exception | RubyError | SourceLocation | Traceback)
    }

    pub(crate) fn of(line: &str) -> Self {
        if line.trim_ascii().is_empty() {
            return Self::Blank;
        }
        let first = PATTERN_SET.matches(line.as_bytes()).into_iter().next();
        first.and_then(|index| PATTERNS.get(index)).map_or(Self::Text, |(role, _)| *role)
    }
}

/// Whether the event `text` has a stack trace.
pub(crate) fn has_trace(text: &str) -> bool {
    use TraceLine::{Crash, Frame, GoFrame, PythonFrame, RubyError, Traceback};
    text.contains('\n')
        && text.lines().any(|line| {
            matches!(
                TraceLine::of(line),
                Crash | RubyError | Traceback | PythonFrame | GoFrame | Frame
            )
        })
}
