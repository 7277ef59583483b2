//! `keld profile`: clusters by name.

use clap::Subcommand;
use keld_config::Properties;
use serde_json::json;

use super::Shown;
use crate::console::Console;
use crate::failure::{Failure, Outcome};
use crate::files::properties;
use crate::output::Rows;
use crate::profiles::{self, PRODUCTION};
use crate::shared::add_pairs;

/// In the names of secrets, as Java's clients and librdkafka have them.
const SECRET_WORDS: [&str; 7] =
    ["password", "passphrase", "jaas", "secret", "keystore.key", "key.pem", "user.info"];

pub(super) const EXAMPLES: &str = "\
Examples:
  keld profile add prod -b broker-1:9092,broker-2:9092 --production
  keld profile add test --from client.properties
  keld topic list -P prod
  KELD_PROFILE=test keld consume orders

A profile is a file of Kafka's client properties in ~/.config/keld/profiles. On a cluster marked as
production its name is asked for before anything that loses records, groups or topics.";

#[derive(Debug, Subcommand)]
pub(super) enum Profile {
    /// Keep a cluster's address and settings under a name.
    Add {
        /// The name.
        name: String,
        /// Brokers to ask first, host:port, comma separated.
        #[arg(short, long)]
        bootstrap_server: Option<String>,
        /// A client setting by Kafka's name; may stand several times.
        #[arg(short = 'X', value_name = "KEY=VALUE")]
        setting: Vec<String>,
        /// Take the settings of this properties file.
        #[arg(long, value_name = "FILE")]
        from: Option<String>,
        /// Ask before anything destructive.
        #[arg(long)]
        production: bool,
        /// Write it anew if it is there.
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        shown: Shown,
    },
    /// List all profiles.
    List {
        #[command(flatten)]
        shown: Shown,
    },
    /// Show the settings of one; passwords are left out.
    Show {
        /// The name.
        name: String,
        #[command(flatten)]
        shown: Shown,
    },
    /// Forget one.
    Remove {
        /// The name.
        name: String,
        #[command(flatten)]
        shown: Shown,
    },
}

pub(super) fn run(console: &mut Console, verb: Profile) -> Outcome {
    let folder = profiles::folder()?;
    match verb {
        Profile::Add { name, bootstrap_server, setting, from, production, replace, shown } => {
            let mut settings = properties(from.as_deref())?;
            add_pairs(&mut settings, &setting);
            if let Some(servers) = bootstrap_server {
                settings.set("bootstrap.servers", servers);
            }
            if production {
                settings.set(PRODUCTION, "true");
            }
            if !settings.contains("bootstrap.servers") {
                return Err(Failure::usage("a profile needs an address: -b HOST:PORT"));
            }
            profiles::write(&folder, &name, &settings, replace)?;
            let done = format!("kept {name}; use it with -P {name} or KELD_PROFILE={name}");
            shown.done(console, &done);
            Ok(())
        }
        Profile::List { shown } => {
            let mut rows = Rows::new(&["profile", "bootstrap_servers", "production"]);
            for name in profiles::names(&folder)? {
                let settings = profiles::read(&folder, &name)?;
                let is_production = settings.get(PRODUCTION) == Some("true");
                let servers = settings.get("bootstrap.servers");
                rows.push(vec![json!(name), json!(servers), json!(is_production)]);
            }
            rows.print(console, shown.form());
            Ok(())
        }
        Profile::Show { name, shown } => {
            let settings: Properties = profiles::read(&folder, &name)?;
            let mut rows = Rows::new(&["name", "value"]);
            for (name, value) in settings.iter() {
                let is_secret = SECRET_WORDS.iter().any(|word| name.contains(word));
                rows.push(vec![json!(name), json!(if is_secret { "(hidden)" } else { value })]);
            }
            rows.print(console, shown.form());
            Ok(())
        }
        Profile::Remove { name, shown } => {
            profiles::remove(&folder, &name)?;
            shown.done(console, &format!("removed profile {name}"));
            Ok(())
        }
    }
}
