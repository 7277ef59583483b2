//! The options `bad_records` and `lost_records`, with which a view continues where it would fail.
//!
//! They change no state, so `ALTER … SET` needs no rebuild.

use std::collections::BTreeMap;

use keld_sql_engine::statement::{CreateView, Name, TOLERANCE_OPTIONS};
use keld_sql_engine::{Result, Settings, StatementContext};

use super::find_view;
use super::show_create::implied_options;
use super::stored::Stored;

/// Runs `ALTER … SET`. Accepting lost records also accepts a restore that has stopped the view.
pub async fn set_options(
    context: &StatementContext,
    kind: &str,
    name: &Name,
    options: &BTreeMap<String, String>,
) -> Result<()> {
    let given = settings(options)?;
    let (name, _) = find_view(context, kind, name).await?;
    let mut current = Stored::read(context, name).await?;

    let view = &mut current.view;
    if view.options.is_empty() {
        view.options = implied_options(view);
    }
    view.options.extend(options.clone());
    view.is_restored &= !given.accepts_lost_records;
    if view.refresh_ms.is_some() {
        copy_to_settings(options, &mut view.settings);
    }
    current.write(context).await
}

/// `create` with the tolerance of the `session` where it names none itself.
pub(super) fn with_session(create: &CreateView, session: &Settings) -> Result<CreateView> {
    let mut create = create.clone();
    for option in TOLERANCE_OPTIONS {
        let value = session.show(option)?;
        if value != Settings::default().show(option)? {
            create.options.entry(option.to_owned()).or_insert(value);
        }
    }
    settings(&create.options)?;
    Ok(create)
}

/// Gives the `settings` of a scheduled view's query the tolerance of its `options`.
pub(super) fn copy_to_settings(
    options: &BTreeMap<String, String>,
    settings: &mut BTreeMap<String, String>,
) {
    let own = options.iter().filter(|(option, _)| TOLERANCE_OPTIONS.contains(&option.as_str()));
    settings.extend(own.map(|(option, value)| (option.clone(), value.clone())));
}

/// Fails if a value is invalid.
fn settings(options: &BTreeMap<String, String>) -> Result<Settings> {
    let mut settings = Settings::default();
    for option in TOLERANCE_OPTIONS {
        settings.set(option, options.get(option).map(String::as_str))?;
    }
    Ok(settings)
}
