//! Which drills `drill run` runs, and with which settings of `etcd-tui.toml`.
//!
//! Invariant: a file that `--file` does not name starts no command.

use drills::{Drill, catalogue};

use super::arguments::Run;
use super::options::usage;
use crate::commands::new_cluster::drill_settings::{DrillSettings, Suite};
use crate::commands::new_cluster::file::{ClusterFile, NAME};

pub fn of_suite(suite: Suite) -> anyhow::Result<Vec<Drill>> {
    let mut drills = catalogue::client_suite()?;
    if suite == Suite::Client {
        drills.truncate(catalogue::CLIENT_SUITE_LENGTH);
    }
    Ok(drills)
}

/// The drills in the order of their start, and the settings of command line and file together.
pub fn of(arguments: &Run) -> anyhow::Result<(Vec<Drill>, DrillSettings)> {
    let named = arguments.drills.iter().map(|name| Ok(super::find(name)?.0));
    let named: Vec<Drill> = named.collect::<anyhow::Result<_>>()?;
    let settings = arguments.settings.clone().or(of_file(arguments, &named)?);
    let mut drills = match (arguments.all, settings.suite) {
        (true, _) => catalogue::all()?,
        (_, Some(suite)) => of_suite(suite)?,
        _ => named,
    };
    let has = |drills: &[Drill], name: &str| drills.iter().any(|it| it.id == name);
    if let Some(name) = settings
        .skip
        .iter()
        .chain(&settings.require)
        .find(|it| !has(&drills, it) && catalogue::text(it).is_none())
    {
        return Err(usage(&format!(
            "unknown drill {name:?} to skip or require: {} shows all",
            advice::drill_list()
        )));
    }
    drills.retain(|it| !settings.skip.contains(&it.id));
    if let Some(name) = settings.require.iter().find(|it| !has(&drills, it)) {
        return Err(usage(&format!(
            "{name} is required, but is not among the drills that run: add it, or do not require it"
        )));
    }
    if drills.is_empty() {
        return Err(usage(
            "there is no drill to run: name one, or use --all, --suite or --file etcd-tui.toml",
        ));
    }
    if settings.command.is_empty() {
        let flag = settings
            .program_arguments()
            .pop()
            .or(settings.require.first().map(|_| "--require".to_owned()));
        let judge = drills.iter().find(|it| it.program).map(|it| format!("{} judges", it.id));
        if let Some(what) = judge.or(flag.map(|it| format!("{it} is for"))) {
            return Err(usage(&format!(
                "{what} your program: name it after --, as in -- ./my-service {{endpoints}}"
            )));
        }
    }
    if settings.suite.is_some() && settings.jobs > Some(1) {
        // The lasting faults take longest.
        drills.reverse();
    }
    Ok((drills, settings))
}

fn of_file(arguments: &Run, named: &[Drill]) -> anyhow::Result<DrillSettings> {
    let (typed, path) = (&arguments.settings, arguments.like.file.as_deref());
    let has_program =
        typed.suite.is_some() || !typed.command.is_empty() || named.iter().any(|it| it.program);
    if arguments.cluster.is_some()
        || arguments.context.is_some()
        || (path.is_none() && !has_program)
    {
        return Ok(DrillSettings::default());
    }
    let mut settings = ClusterFile::load(path)?.unwrap_or_default().drill;
    if path.is_none() && settings.start_something() {
        return Err(usage(&format!(
            "{NAME}: [drill] names a command or a template: if you trust the file, add --file {NAME}"
        )));
    }
    // The command line has chosen other drills than the file.
    let chosen = match typed.suite {
        Some(suite) if settings.suite.is_some_and(|it| it != suite) => of_suite(suite)?,
        None if arguments.all => catalogue::all()?,
        _ => named.to_vec(),
    };
    if !chosen.is_empty() {
        settings.suite = None;
        settings.require.retain(|name| chosen.iter().any(|it| it.id == *name));
        settings.skip.retain(|name| named.iter().all(|it| it.id != *name));
    }
    Ok(settings)
}
