//! The test harness. It has libtest's arguments and output. Unlike libtest, it can count a test as
//! ignored when a program turns out to be missing, and it starts tests as [`admission`] allows.
//!
//! # Invariant
//! A test that calls [`skip`] never counts as passed. It still fails if it panics.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::process::ExitCode;
use std::sync::LazyLock;
use std::time::Instant;

use libtest_mimic::{Arguments, Completion, Failed, Trial};

use super::admission::{self, Group};

/// The argument of `#[test(…)]`. Kinds run in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The default.
    Product,
    /// Only real etcd runs, so it checks the scenario and not the product.
    Reference,
    /// The product judges durations in it, so it needs a machine with time to spare.
    Timed,
    /// A drill of the catalogue, which is timed too.
    Drill,
    /// It boots a real machine: `just hosts`.
    Hosts,
    /// It runs an API server and its controllers: `just kubernetes`.
    Kubernetes,
    /// It prints figures, and takes minutes.
    Measurement,
}

impl Kind {
    /// The name in `ETCD_TUI_SUITES` that selects the test of this kind with this name.
    pub fn suite(self, name: &str) -> &'static str {
        match self {
            Self::Product | Self::Timed => super::suites::of(name),
            Self::Reference => "reference",
            Self::Hosts => "hosts",
            Self::Kubernetes => "kubernetes",
            Self::Drill => "drills",
            Self::Measurement => "measurements",
        }
    }
}

/// A function with `#[test]`.
pub struct Test {
    /// With the name of the program, and of each module.
    pub path: &'static str,
    pub function: fn(),
    pub kind: Kind,
}

impl Test {
    pub fn name(&self) -> &'static str {
        self.path.trim_start_matches("it::")
    }
}

inventory::collect!(Test);

/// What `#[test]` expands to.
macro_rules! register {
    ($kind:ident $(#[doc = $doc:literal])* fn $name:ident() $body:block) => {
        fn $name() $body
        inventory::submit!(crate::support::harness::Test {
            path: concat!(module_path!(), "::", stringify!($name)),
            function: $name,
            kind: crate::support::harness::Kind::$kind,
        });
    };
}
pub(crate) use register;

/// Modules with long tests start first, so that short tests fill their waits.
const LONG: &[&str] = &[
    "plans::crashes",
    "hosts",
    "clients::patroni",
    "drills::a_recovery",
    "programs::drills::the_correct",
    "backups",
    "links",
    "faults",
    "scripts",
    "terminal",
    "tls::peers",
];

thread_local! {
    /// Why the test on this thread is skipped. `None` on a thread that [`run`] has not started.
    static SKIPPED: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
    /// Whether the test on this thread is timed, and others may overlap it.
    static MAY_OVERLAP: Cell<bool> = const { Cell::new(false) };
    static IS_REPETITION: Cell<bool> = const { Cell::new(false) };
}

struct Inconclusive {
    cause: String,
}

/// For a drill that reached no verdict because the machine was too busy. If other tests may be the
/// cause, the running test ends here and is repeated once, alone.
pub fn repeat_alone(cause: String) {
    if MAY_OVERLAP.get() {
        resume_unwind(Box::new(Inconclusive { cause }));
    }
}

/// Whether the running test is being repeated after [`repeat_alone`].
pub fn is_repetition() -> bool {
    IS_REPETITION.get()
}

/// Makes the running test count as ignored.
pub fn skip(reason: &str) {
    SKIPPED.with_borrow_mut(|reasons| {
        let reasons = reasons.as_mut().expect("only the thread of a test can skip it");
        if !reasons.iter().any(|known| known == reason) {
            reasons.push(reason.to_owned());
        }
    });
}

/// Runs the tests that the arguments select.
pub fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    let threads = || std::env::var("RUST_TEST_THREADS").ok()?.parse().ok();
    arguments.test_threads = arguments.test_threads.or_else(threads).or(Some(admission::TESTS_MAX));
    let functions =
        inventory::iter::<Test>().map(|test| trial(test.kind, test.name().into(), test.function));
    let drills = crate::drills::catalogue::ids().map(|id| {
        trial(Kind::Drill, format!("drills::catalogue::{id}"), move || {
            crate::drills::catalogue::passes(&id)
        })
    });
    let mut trials: Vec<_> = functions.chain(drills).collect();
    // A test that is asked for by name runs in whichever tier it is.
    let default = if arguments.filter.is_some() { super::suites::OF_PRODUCT } else { "quick" };
    let suites = std::env::var("ETCD_TUI_SUITES").unwrap_or_else(|_| default.into());
    for suite in suites.split(',') {
        assert!(
            trials.iter().any(|(kind, trial)| kind.suite(trial.name()) == suite),
            "no suite {suite:?}: see docs/testing.md"
        );
    }
    trials.retain(|(kind, trial)| suites.split(',').any(|suite| suite == kind.suite(trial.name())));
    trials.sort_by_cached_key(|(kind, trial)| {
        let rank = LONG.iter().position(|module| trial.name().starts_with(module));
        (group(*kind, trial.name()), *kind, rank.unwrap_or(LONG.len()), trial.name().to_owned())
    });
    libtest_mimic::run(&arguments, trials.into_iter().map(|(_, trial)| trial).collect()).exit_code()
}

fn group(kind: Kind, name: &str) -> Group {
    match name.split("::").next() {
        _ if kind >= Kind::Timed => Group::Timed,
        Some("hosts" | "plans") => Group::Inspecting,
        _ => Group::Ordinary,
    }
}

fn trial(
    kind: Kind,
    name: String,
    function: impl FnOnce() + Clone + Send + 'static,
) -> (Kind, Trial) {
    static TIMES: LazyLock<(Instant, File)> = LazyLock::new(|| {
        (Instant::now(), File::create(concat!(env!("CARGO_TARGET_TMPDIR"), "/times.txt")).unwrap())
    });
    let trial = Trial::ignorable_test(name.clone(), move || {
        let mut group = group(kind, &name);
        loop {
            let is_timed = matches!(kind, Kind::Timed | Kind::Drill);
            let may_overlap = is_timed && group != Group::Alone;
            // A real machine takes one processor, so the number of threads limits those.
            let _admitted = (kind != Kind::Hosts).then(|| admission::wait(group));
            let seconds = || TIMES.0.elapsed().as_secs_f32();
            let (began, function) = (seconds(), function.clone());
            let attempt = move || {
                MAY_OVERLAP.set(may_overlap);
                IS_REPETITION.set(group == Group::Alone);
                function()
            };
            let completion = catch_unwind(AssertUnwindSafe(|| run(&name, attempt)));
            (&TIMES.1).write_all(
                format!("{:.1} s from {began:.1} s: {name}\n", seconds() - began).as_bytes(),
            )?;
            match completion {
                Ok(completion) => return completion,
                Err(panic) => match panic.downcast::<Inconclusive>() {
                    Ok(inconclusive) => {
                        eprintln!("repeated alone: {name}: {}", inconclusive.cause);
                        group = Group::Alone;
                    }
                    Err(panic) => resume_unwind(panic),
                },
            }
        }
    });
    (kind, trial)
}

/// Runs a test on a thread of its own, so that the message of a panic has its name.
pub fn run(name: &str, function: impl FnOnce() + Send + 'static) -> Result<Completion, Failed> {
    let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        SKIPPED.set(Some(Vec::new()));
        function();
        SKIPPED.take().unwrap_or_default()
    });
    match thread?.join() {
        Ok(reasons) if reasons.is_empty() => Ok(Completion::Completed),
        Ok(reasons) => Ok(Completion::ignored_with(reasons.join("; "))),
        Err(panic) => resume_unwind(panic),
    }
}
