//! Reads `xtask/test-plan.txt`, which assigns tests to tiers and limits what runs beside them.

use anyhow::{Context, Result, bail, ensure};

use super::executables::Test;
use crate::features::EXTENDED_CRATES;

const FILE: &str = "xtask/test-plan.txt";

/// The crates whose tests `cargo xtask scenarios` builds.
const SCENARIO_CRATES: [&str; 4] = ["keld-endurance", "keld-sql", "keld-streams", "keld-testkit"];

/// The commands that run a test. The file's header explains each tier.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(super) enum Tier {
    #[default]
    Default,
    Slow,
    Extended,
    Scenario,
}

/// What the plan says about one test. The file's header explains each mark.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Marks {
    pub(super) tier: Tier,
    pub(super) is_simulation: bool,
    pub(super) is_serial: bool,
    pub(super) is_alone: bool,
    pub(super) starts_sql: bool,
}

#[derive(Default, Debug)]
pub(super) struct Plan(Vec<Rule>);

#[derive(Debug)]
struct Rule {
    mark: fn(&mut Marks),
    package: String,
    prefix: String,
}

impl Plan {
    pub(super) fn read() -> Result<Self> {
        Self::parse(&std::fs::read_to_string(FILE).with_context(|| format!("read {FILE}"))?)
    }

    fn parse(text: &str) -> Result<Self> {
        let mut rules = Vec::new();
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let [mark, package, prefix] = line.split_whitespace().collect::<Vec<_>>()[..] else {
                bail!("{FILE}: `{line}` is not a mark, a crate and the start of a test name");
            };
            ensure!(
                mark != "scenario" || SCENARIO_CRATES.contains(&package),
                "{FILE}: `{line}`: only tests of {} can be scenarios",
                SCENARIO_CRATES.join(", ")
            );

            let mark: fn(&mut Marks) = match mark {
                "default" => |marks| marks.tier = Tier::Default,
                "slow" => |marks| marks.tier = Tier::Slow,
                "extended" => |marks| marks.tier = Tier::Extended,
                "scenario" => |marks| marks.tier = Tier::Scenario,
                "simulation" => |marks| marks.is_simulation = true,
                "serial" => |marks| marks.is_serial = true,
                "alone" => |marks| marks.is_alone = true,
                "sql" => |marks| marks.starts_sql = true,
                _ => bail!("{FILE}: unknown mark `{mark}`; the top of the file lists the marks"),
            };
            rules.push(Rule { mark, package: package.to_owned(), prefix: prefix.to_owned() });
        }
        Ok(Self(rules))
    }

    pub(super) fn marks(&self, test: &Test<'_>) -> Marks {
        let mut marks = Marks::default();
        for rule in self.0.iter().filter(|rule| rule.matches(test)) {
            (rule.mark)(&mut marks);
        }

        // No rule can put a test in the default tier that this tier does not compile.
        if marks.starts_sql || EXTENDED_CRATES.contains(&test.executable.package.as_str()) {
            marks.tier = marks.tier.max(Tier::Slow);
        }
        marks
    }

    /// Fails if a rule matches none of `tests`, as after a rename. The crates in `excluded` were
    /// not compiled.
    pub(super) fn check_against(&self, tests: &[Test<'_>], excluded: &[&str]) -> Result<()> {
        let rules = self.0.iter().filter(|rule| !excluded.contains(&rule.package.as_str()));
        let unused = rules.filter(|rule| !tests.iter().any(|test| rule.matches(test)));
        let unused: Vec<_> =
            unused.map(|rule| format!("{} {}", rule.package, rule.prefix)).collect();
        ensure!(unused.is_empty(), "{FILE}: no test matches {}", unused.join(", "));
        Ok(())
    }
}

impl Rule {
    fn matches(&self, test: &Test<'_>) -> bool {
        test.executable.package == self.package
            && (self.prefix == "*" || test.name.starts_with(&self.prefix))
    }
}

#[cfg(test)]
mod tests {
    use super::super::executables::Executable;
    use super::*;

    #[test]
    fn marks_add_up_and_a_rule_without_a_test_is_an_error() {
        let executable = Executable { package: "a".to_owned(), ..Executable::default() };
        let test = |name: &str| Test { executable: &executable, name: name.to_owned() };
        let text = "# x\n\nextended a b::\nserial a b::c\nalone z b::\ndefault a b::d\n";
        let plan = Plan::parse(text).unwrap();

        let both = Marks { tier: Tier::Extended, is_serial: true, ..Marks::default() };
        assert_eq!(plan.marks(&test("b::c")), both);
        assert_eq!(plan.marks(&test("b::d")), Marks::default());
        assert_eq!(plan.marks(&test("x::b::c")), Marks::default());

        let error = plan.check_against(&[test("b::c"), test("b::d")], &[]).unwrap_err();
        assert_eq!(error.to_string(), "xtask/test-plan.txt: no test matches z b::");
    }

    #[test]
    fn the_default_tier_has_no_test_that_needs_sql() {
        let plan = Plan::parse("sql a x\ndefault a *\ndefault keld-sql *\n").unwrap();
        for (package, name, tier) in
            [("a", "x", Tier::Slow), ("a", "y", Tier::Default), ("keld-sql", "y", Tier::Slow)]
        {
            let executable = Executable { package: package.to_owned(), ..Executable::default() };
            let test = Test { executable: &executable, name: name.to_owned() };
            assert_eq!(plan.marks(&test).tier, tier, "{package} {name}");
        }
    }

    #[test]
    fn the_projects_plan_is_valid() {
        Plan::parse(include_str!("../../test-plan.txt")).unwrap();
    }

    #[test]
    fn malformed_rules_are_refused() {
        for text in ["extended a", "extended a b c", "quick a b", "scenario a b"] {
            assert!(Plan::parse(text).is_err(), "{text}");
        }
    }
}
