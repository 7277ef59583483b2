//! Development commands: `cargo xtask COMMAND`. Each command has its own module.

mod bench;
mod cargo;
mod check;
mod clippy;
mod codegen;
mod cross;
mod docs;
mod endurance;
mod features;
mod fuzz;
mod guard;
mod import_schemas;
mod imports;
mod layers;
mod licenses;
mod lint;
mod message_schema_format;
mod package;
mod processes;
mod profile;
#[path = "../../crates/testing/testkit/src/setup.rs"]
#[allow(dead_code, unreachable_pub, reason = "the suites use more of it")]
mod setup;
mod test;
mod tidy;

use anyhow::bail;

fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let verb = arguments.next().unwrap_or_default();
    let rest: Vec<String> = arguments.collect();
    match verb.as_str() {
        "bench" => bench::run(&rest),
        "check" => check::run(&rest),
        "import-schemas" => import_schemas::run(&rest),
        "codegen" => codegen::run(&rest),
        "cross" => cross::run(&rest),
        "docs" => docs::run(&rest),
        "endurance" => endurance::run(&rest),
        "fuzz" => fuzz::run(&rest),
        "guard" => guard::run(&rest),
        "layers" => layers::run(),
        "lint" => lint::run(),
        "package" => package::run(&rest),
        "imports" | "rooms" => imports::run(),
        "scenarios" => test::scenarios::run(&rest),
        "test" => test::run(&rest),
        "tidy" => tidy::run(),
        _ => bail!(
            "unknown command `{verb}`: one of bench, check, codegen, cross, docs, endurance, fuzz, guard, import-schemas, layers, lint, package, imports, scenarios, test, tidy"
        ),
    }
}
