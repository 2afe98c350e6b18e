//! The harness of the test programs that need other programs. It has libtest's arguments and output,
//! and can count a test as ignored when it finds out that a program is missing, which libtest cannot.
//!
//! Such a test program has `harness = false` in `Cargo.toml`, and these lines:
//!
//! ```text
//! #[macro_use]
//! extern crate test_attribute;
//! use support::harness::main;
//! ```
//!
//! # Invariant
//! A test that calls [`skip`] never counts as passed. It still fails if it panics.

use std::cell::RefCell;
use std::io::Write as _;
use std::process::ExitCode;

use libtest_mimic::{Arguments, Completion, Failed, Trial};

/// A function with `#[test]`.
pub struct Test {
    /// With the name of the program, and of each module.
    pub path: &'static str,
    pub function: fn(),
    pub is_ignored: bool,
}

inventory::collect!(Test);

/// What `#[test]` expands to.
#[allow(unused_macros, reason = "some programs use libtest")]
macro_rules! register {
    (@[$($kept:tt)*] $ignored:tt #[ignore $($reason:tt)*] $($rest:tt)*) => {
        crate::support::harness::register! { @[$($kept)*] true $($rest)* }
    };
    (@[$($kept:tt)*] $ignored:tt #$attribute:tt $($rest:tt)*) => {
        crate::support::harness::register! { @[$($kept)* #$attribute] $ignored $($rest)* }
    };
    (@[$($kept:tt)*] $ignored:tt fn $name:ident $($rest:tt)*) => {
        $($kept)* fn $name $($rest)*
        inventory::submit!(crate::support::harness::Test {
            path: concat!(module_path!(), "::", stringify!($name)),
            function: $name,
            is_ignored: $ignored,
        });
    };
    (@$($rest:tt)*) => {
        compile_error!("a test of this program is a plain `fn`");
    };
    ($($function:tt)*) => {
        crate::support::harness::register! { @[] false $($function)* }
    };
}
#[allow(unused_imports, reason = "some programs use libtest")]
pub(crate) use register;

thread_local! {
    /// Why the test on this thread is skipped. `None` on a thread that [`run`] has not started.
    static SKIPPED: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Makes the running test count as ignored.
pub fn skip(reason: &str) {
    SKIPPED.with_borrow_mut(|reasons| match reasons {
        Some(reasons) if reasons.iter().any(|known| known == reason) => {}
        Some(reasons) => reasons.push(reason.to_owned()),
        None => {
            // Not with `eprintln`, because libtest hides the output of tests that pass.
            let test = std::thread::current().name().unwrap_or("a test").to_string();
            let line = format!("SKIPPED: {test}: {reason}\n");
            std::io::stderr().lock().write_all(line.as_bytes()).expect("standard error");
        }
    });
}

/// Runs the tests that the arguments select.
pub fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    let threads = || std::env::var("RUST_TEST_THREADS").ok()?.parse().ok();
    arguments.test_threads = arguments.test_threads.or_else(threads);
    let trial = |test: &'static Test| {
        let name = test.path.split_once("::").map_or(test.path, |(_, name)| name);
        Trial::ignorable_test(name, || run(name, test.function)).with_ignored_flag(test.is_ignored)
    };
    let mut trials: Vec<Trial> = inventory::iter::<Test>().map(trial).collect();
    trials.sort_by(|a, b| a.name().cmp(b.name()));
    libtest_mimic::run(&arguments, trials).exit_code()
}

/// Runs a test on a thread of its own, so that the message of a panic has its name.
pub fn run(name: &str, function: fn()) -> Result<Completion, Failed> {
    let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        SKIPPED.set(Some(Vec::new()));
        function();
        SKIPPED.take().unwrap_or_default()
    });
    match thread?.join() {
        Ok(reasons) if reasons.is_empty() => Ok(Completion::Completed),
        Ok(reasons) => Ok(Completion::ignored_with(reasons.join("; "))),
        Err(panic) => std::panic::resume_unwind(panic),
    }
}
