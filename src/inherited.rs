//! etcdctl's variables, which a shell often exports for other commands than ours.
//!
//! Invariant: a value that cannot be read is a warning if it is inherited, and an error only if it is typed.
//! What replaces it never selects another cluster, and never weakens TLS.

use std::ffi::OsStr;

use clap::builder::{StringValueParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{Arg, Command};

use crate::etcd_flags::values;
use crate::output;

/// `None` if it is empty.
pub fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

/// It never shows the value, which may be a secret.
pub fn warn(name: &str, flaw: &str) {
    output::print_error(&format!("warning: {name} {flaw}"));
}

pub const NO_BOOLEAN: &str = "is neither true nor false, and counts as false";

#[derive(Clone, Copy)]
enum Kind {
    Boolean,
    Duration,
    Text,
}

/// Parses a flag that has a variable.
#[derive(Clone)]
struct Lenient<P>(Kind, P);

/// An empty variable means `default`.
pub fn boolean(default: bool) -> impl TypedValueParser<Value = bool> {
    let parse = move |text: &str| if text.is_empty() { Ok(default) } else { values::boolean(text) };
    Lenient(Kind::Boolean, parse)
}

pub fn duration() -> impl TypedValueParser<Value = String> {
    Lenient(Kind::Duration, StringValueParser::new())
}

pub fn string() -> impl TypedValueParser<Value = String> {
    Lenient(Kind::Text, StringValueParser::new())
}

impl<P: TypedValueParser> TypedValueParser for Lenient<P> {
    type Value = P::Value;

    fn parse_ref(
        &self,
        command: &Command,
        flag: Option<&Arg>,
        value: &OsStr,
    ) -> Result<P::Value, clap::Error> {
        self.1.parse_ref(command, flag, value)
    }

    fn parse_ref_(
        &self,
        command: &Command,
        flag: Option<&Arg>,
        value: &OsStr,
        source: ValueSource,
    ) -> Result<P::Value, clap::Error> {
        if source != ValueSource::EnvVariable || value.is_empty() {
            return self.parse_ref(command, flag, value);
        }
        let readable = value.to_string_lossy();
        let (replacement, flaw) = match self.0 {
            // Each of these flags begins with `insecure`.
            Kind::Boolean if values::boolean(&readable).is_err() => ("false", NO_BOOLEAN),
            Kind::Duration if text::parse::duration(&readable).is_err() => {
                ("", "is not a duration like 5s, and is ignored")
            }
            // Nothing could succeed in no time.
            Kind::Duration if text::parse::duration(&readable).is_ok_and(|time| time.is_zero()) => {
                return self.parse_ref(command, flag, OsStr::new(""));
            }
            Kind::Text if value.to_str().is_none() => {
                (&*readable, "is not UTF-8, and will not work")
            }
            _ => return self.parse_ref(command, flag, value),
        };
        warn(&flag.and_then(Arg::get_env).unwrap_or_default().to_string_lossy(), flaw);
        self.parse_ref(command, flag, OsStr::new(replacement))
    }
}
