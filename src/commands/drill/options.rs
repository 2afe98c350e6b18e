//! The options of `drill run` that are the same for all its drills.

use std::{path::PathBuf, sync::Arc};

use drills::program::{PATIENCE, ProgramOptions, Template};
use drills::run::{Extras, Fill, RunOptions, Supervisor};
use playground::spec::{ClusterSpec, Failover};
use playground::{Home, PlaygroundError};

use super::{arguments::Run, staging};
use crate::commands::edits;
use crate::commands::new_cluster::drill_settings::DrillSettings;
use crate::commands::new_cluster::{LikeProduction, NewCluster, Order};
use crate::commands::target::{Fallback, Named, Target};
use crate::output;

pub fn usage(why: &str) -> anyhow::Error {
    PlaygroundError::Usage(why.to_owned()).into()
}

/// The options, and the failover that the command line or the cluster's file asks for.
pub async fn of(
    home: &Home,
    arguments: &Run,
    settings: &DrillSettings,
) -> anyhow::Result<(RunOptions, Option<Failover>)> {
    let (numbers, files): (Vec<_>, Vec<_>) =
        arguments.seed.iter().partition(|it| it.parse::<u64>().is_ok());
    if numbers.len() > 1 || files.len() > 1 {
        return Err(usage("--seed takes one number and one file: leave the others out"));
    }
    let file = files.first().map(PathBuf::from);
    if let Some(file) = file.as_ref().filter(|file| !file.exists()) {
        return Err(usage(&format!("--seed {} is neither a number nor a file", file.display())));
    }
    let cluster = arguments.cluster.clone().or(arguments.context.clone());
    let is_plain = arguments.like == LikeProduction::default() && file.is_none();
    let order = match &cluster {
        Some(_) if arguments.engine.choice()? != Default::default() => {
            return Err(usage(
                "--engine, --etcd-bin and --node-bin are for a temporary cluster: omit --cluster and --context",
            ));
        }
        Some(_) if !is_plain => {
            return Err(usage(
                "the options of a new cluster need a temporary one: omit --cluster and --context",
            ));
        }
        Some(_) => Order::default(),
        None => {
            let (like, engine) = (arguments.like.clone(), arguments.engine.clone());
            NewCluster { like, engine, seed: file, ..NewCluster::default() }.order("")?
        }
    };
    order.request.access.check()?;
    let remote = if cluster.is_some() { remote(arguments).await? } else { None };
    let extras = Extras {
        user_program: (!settings.command.is_empty()).then(|| program(settings)).transpose()?,
        check: settings.check.clone(),
        access: order.request.access,
        flags: order.request.flags,
        users: order.users,
        fill: order.keys.map(|file| fill(home, file)),
        arguments: repeated(arguments, files.first().copied()),
    };
    let options = RunOptions {
        home: home.clone(),
        program: std::env::current_exe()?,
        version: env!("CARGO_PKG_VERSION").to_string(),
        cluster,
        remote,
        engine: order.request.engine,
        seed: numbers.first().map_or(Ok(1), |number| number.parse())?,
        application: arguments.application,
        detours: Default::default(),
        extras,
    };
    Ok((options, arguments.failover.map(Into::into).or(order.request.settings.failover)))
}

fn program(settings: &DrillSettings) -> anyhow::Result<ProgramOptions> {
    let template = |path: &PathBuf| {
        if !settings.command.iter().any(|word| word.to_string_lossy().contains("{config}")) {
            return Err(usage(
                "your program would not get the template: put {config} where it expects the path of that file",
            ));
        }
        let text = text::encoding::read_file(path).map_err(|error| {
            usage(&format!("cannot read the template {}: {error}", path.display()))
        })?;
        Ok(Template { name: path.file_name().unwrap_or_default().to_owned(), text })
    };
    Ok(ProgramOptions {
        command: settings.command.clone(),
        instances: settings.instances.unwrap_or(1),
        restart: settings.restart,
        patience: settings.patience.unwrap_or(PATIENCE),
        ready: settings.ready.clone(),
        load: settings.load.clone(),
        template: settings.template.as_ref().map(template).transpose()?,
        required: settings.require.clone(),
        has_check: settings.check.is_some(),
        record_dir: std::env::var_os("ETCD_TUI_RECORD_DIR")
            .filter(|path| !path.is_empty())
            .map(PathBuf::from),
    })
}

/// The named cluster, unless it is local.
async fn remote(arguments: &Run) -> anyhow::Result<Option<Arc<dyn Supervisor>>> {
    let target = Target::of_names(arguments.cluster.clone(), arguments.context.clone());
    match target.resolve(None, Fallback::Local)? {
        Named::Local(name) => Ok(ClusterSpec::check_name(name).map(|()| None)?),
        Named::Context(_)
            if arguments.settings.check.is_some() || !arguments.settings.command.is_empty() =>
        {
            Err(usage("--check and your own program need a local cluster"))
        }
        Named::Context(name) => {
            staging::open(name, arguments.write, arguments.same_cluster).await.map(Some)
        }
        Named::Endpoints(_) => Err(usage(crate::help::DRILLS_NEED_A_CONTEXT)),
    }
}

fn fill(home: &Home, file: PathBuf) -> Fill {
    let home = home.clone();
    Arc::new(move |view| {
        let (home, file) = (home.clone(), file.clone());
        Box::pin(async move {
            edits::seed(&home, &view, &file).await.map_err(|error| output::sentence(&error))
        })
    })
}

/// The arguments that a report adds to its command.
fn repeated(arguments: &Run, file: Option<&String>) -> Vec<String> {
    let mut words = arguments.like.arguments();
    words.extend(file.map(|file| format!("--seed={file}")));
    words.extend(
        arguments.settings.check.iter().flat_map(|line| ["--check".to_owned(), line.clone()]),
    );
    words.extend(arguments.settings.program_arguments());
    words.extend((!arguments.settings.command.is_empty()).then(|| "--".to_owned()));
    words.extend(arguments.settings.command.iter().map(|word| word.to_string_lossy().into_owned()));
    words
}
