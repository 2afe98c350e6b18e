//! The flags of a member, with etcd's names, syntax and defaults.
//!
//! Input is the arguments, the environment and the text of a configuration file; output is
//! [`NodeOptions`] or an error of one sentence. The module is pure: it reads no file, resolves no name
//! and prints nothing, so the same input always gives the same options.
//!
//! [`syntax`] separates flags and values like Go's `flag` package. [`groups`] defines the flags, a file
//! for each section of the help text. [`config_file`] maps the keys of etcd's YAML to flags. [`table`]
//! finds flags and writes the help text, [`values`] and [`urls`] parse single values, and [`options`]
//! combines the groups.
//!
//! Not checked here: whether a data directory exists (then the bootstrap flags have no effect), and
//! whether `--initial-cluster` matches this member, which `node` checks at bootstrap.

mod config_file;
#[cfg(test)]
mod document;
#[cfg(test)]
mod fuzz;
pub mod groups;
mod options;
pub mod proxies;
mod syntax;
mod table;
mod urls;
pub mod values;
mod yaml;

pub use groups::SECTIONS;
pub use groups::clustering::ClusterState;
pub use groups::logging::{LogFormat, LogLevel, LogOutput, LogRotation};
pub use options::NodeOptions;
pub use table::{Kind, Section, help};
pub use urls::HttpUrl;

/// The meaning of a command line.
#[derive(Debug, PartialEq, Eq)]
pub enum Request {
    /// Run a node.
    Run(Box<NodeOptions>),
    /// Print the flags and leave.
    Help,
    /// Print the version and leave.
    Version,
}

/// A command line that cannot be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FlagError {
    #[error("flag provided but not defined: -{flag}; --help lists all flags")]
    Unknown { flag: String },
    #[error("flag needs an argument: -{flag}")]
    MissingValue { flag: String },
    #[error("the word \"start\" is missing; {program} start --help lists the flags")]
    NoCommand { program: &'static str },
    #[error(
        "{word:?} is not a valid flag; flags start with --, and the value of a boolean follows ="
    )]
    NotAFlag { word: String },
    #[error("invalid value {value:?} for {origin}: {reason}")]
    InvalidValue { origin: String, value: String, reason: String, exit_code: u8 },
    #[error("configuration file {path}: {reason}")]
    ConfigFile { path: String, reason: String },
    /// Readable, but invalid as a whole; the texts are etcd's.
    #[error("{0}")]
    Configuration(String),
    #[error("--advertise-client-urls is required when --listen-client-urls is set explicitly")]
    AdvertiseMissing,
    #[error(
        "--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{heartbeat}ms]"
    )]
    ElectionTooShort { election: u64, heartbeat: u64 },
    #[error("--election-timeout[{election}ms] is too long, and should be set less than 50000ms")]
    ElectionTooLong { election: u64 },
}

impl FlagError {
    /// etcd's exit codes: 2 for arguments that cannot be parsed, 1 for an invalid configuration.
    pub fn exit_code(&self) -> u8 {
        match self {
            FlagError::Unknown { .. } | FlagError::MissingValue { .. } => 2,
            FlagError::InvalidValue { exit_code, .. } => *exit_code,
            _ => 1,
        }
    }
}

/// Parses the arguments after the program's name (or after `node`) and the environment. `read_file`
/// returns the text of a configuration file.
pub fn parse(
    words: &[String],
    environment: impl IntoIterator<Item = (String, String)>,
    read_file: impl FnOnce(&str) -> std::io::Result<String>,
) -> Result<Request, FlagError> {
    let mut settings = syntax::Settings::default();
    match syntax::read_words(words, &mut settings)? {
        syntax::Wanted::Help => return Ok(Request::Help),
        syntax::Wanted::Run => {}
    }
    // As in etcd, all arguments are parsed before `--version` has an effect.
    settings.check_all()?;
    if settings.boolean("version")? {
        return Ok(Request::Version);
    }
    syntax::read_environment(environment, &mut settings);
    if let Some(path) = Some(settings.text("config-file")).filter(|path| !path.is_empty()) {
        let text = read_file(path).map_err(|error| FlagError::ConfigFile {
            path: path.to_owned(),
            reason: error.to_string(),
        })?;
        settings = config_file::read(path, &text)?;
    }
    settings.check_all()?;
    groups::legacy::resolve(&mut settings)?;
    Ok(Request::Run(Box::new(options::build(&settings)?)))
}

#[cfg(test)]
pub mod testing {
    use super::{FlagError, NodeOptions, Request, parse};

    /// The options for these arguments without variables.
    pub fn options(words: &[&str]) -> Result<NodeOptions, FlagError> {
        let words: Vec<String> = words.iter().map(|word| word.to_string()).collect();
        match parse(&words, [], |_| panic!("no file was asked for"))? {
            Request::Run(options) => Ok(*options),
            other => panic!("{other:?}"),
        }
    }
}
