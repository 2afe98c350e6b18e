//! `config`: prints the settings of the terminal UI, with where each comes from.

use std::process::ExitCode;

use crate::{contexts::Contexts, output, settings, state_dir};

pub fn run(as_json: bool) -> anyhow::Result<ExitCode> {
    let settings = settings::load()?;
    if as_json {
        let all = settings.all.iter().map(|it| serde_json::json!({ "name": it.name, "value": it.value, "from": it.source.to_string() }));
        return output::print_json(&all.collect::<Vec<_>>()).map(|()| ExitCode::SUCCESS);
    }
    let heading = ["SETTING", "VALUE", "FROM", "MEANING"].map(str::to_owned).to_vec();
    let rows = settings.all.iter().map(|setting| {
        let value = if setting.value.is_empty() { "-" } else { &setting.value };
        vec![
            setting.name.to_owned(),
            value.to_owned(),
            setting.source.to_string(),
            setting.about.to_owned(),
        ]
    });
    output::print(&text::table(&[heading].into_iter().chain(rows).collect::<Vec<_>>()))?;
    let state = state_dir::open().map(|home| home.path().display().to_string());
    let places = [
        ("settings", settings::file()?.display().to_string()),
        ("contexts", Contexts::open()?.directory().display().to_string()),
        ("state", state.unwrap_or_else(|error| output::sentence(&error))),
    ];
    let places = places.map(|(what, path)| vec![what.to_owned(), path]);
    output::print(&format!(
        "\nExample line: theme = \"dark\". --theme dark and ETCD_TUI_THEME=dark take precedence.\n\n{}",
        text::table(&places)
    ))?;
    Ok(ExitCode::SUCCESS)
}
