//! Finds the tables that a change can reach through foreign keys. The binlogs of MariaDB, and of
//! MySQL before 9.6, lack those changes.

use std::collections::{BTreeMap, BTreeSet};

use super::tokens::{Token, has, list, parenthesized, tokens};

/// A change of some rows. Column names are in lower case.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum RowEffect {
    Delete,
    Update(BTreeSet<String>),
    Unknown,
}

/// A database and a table, in lower case. Confusing two tables at worst costs a snapshot.
pub(super) type TableName = (String, String);

pub(super) fn table_name(database: &str, table: &str) -> TableName {
    (database.to_lowercase(), table.to_lowercase())
}

#[derive(Debug)]
struct ForeignKey {
    child: TableName,
    referenced: BTreeSet<String>,
    /// The effects on the child of a deleted parent, and of an update of a `referenced` column.
    on_delete: Option<RowEffect>,
    on_update: Option<RowEffect>,
}

/// The foreign keys of some tables.
#[derive(Debug, Default)]
pub struct ForeignKeys {
    /// The keys that have an action, by parent.
    cascading: BTreeMap<TableName, Vec<ForeignKey>>,
    /// The names of all constraints, with their tables.
    constraints: BTreeSet<(TableName, String)>,
    /// The parents in `cascading`, as the server spells them.
    parents: BTreeSet<(String, String)>,
    /// Those of them whose own keys are unknown.
    hidden: BTreeSet<TableName>,
}

fn names(tokens: &[Token]) -> BTreeSet<String> {
    tokens.iter().filter_map(Token::name).map(str::to_lowercase).collect()
}

impl ForeignKey {
    /// Parses a constraint of `child`. Returns its parent too, or `None` if it has no action.
    fn parse(child: (&str, &str), element: &[Token]) -> Option<((String, String), Self)> {
        let [_, columns, rest] = parenthesized(element).filter(|it| has(it[0], "FOREIGN"))?;
        let [parent, referenced, actions] = parenthesized(rest)?;
        let parent = match parent {
            [_, database, _, table] => (database.name()?.to_owned(), table.name()?.to_owned()),
            _ => (child.0.to_owned(), parent.last()?.name()?.to_owned()),
        };

        let does = |event: &str, action: &str| {
            actions.windows(2).any(|it| it[0].is(event) && it[1].is(action))
        };
        let update = || RowEffect::Update(names(columns));
        let on_delete = does("DELETE", "CASCADE").then_some(RowEffect::Delete);
        let on_delete = on_delete.or_else(|| does("DELETE", "SET").then(update));
        let on_update = does("UPDATE", "CASCADE SET").then(update);
        let child = table_name(child.0, child.1);
        let key = Self { child, referenced: names(referenced), on_delete, on_update };
        (key.on_delete.is_some() || key.on_update.is_some()).then_some((parent, key))
    }
}

impl ForeignKeys {
    /// Adds the keys in `statement`, which is the result of `SHOW CREATE TABLE`.
    pub fn add(&mut self, (database, table): (&str, &str), statement: &str) {
        let child = table_name(database, table);
        let tokens = tokens(statement);
        let [_, elements, _] = parenthesized(&tokens).unwrap_or_default();
        for element in list(elements).filter(|it| has(it, "CONSTRAINT")) {
            let name = element.get(1).and_then(Token::name).unwrap_or_default();
            self.constraints.insert((child.clone(), name.to_lowercase()));
            if let Some((parent, key)) = ForeignKey::parse((database, table), element) {
                self.cascading.entry(table_name(&parent.0, &parent.1)).or_default().push(key);
                self.parents.insert(parent);
            }
        }
    }

    /// Whether a foreign key can change the rows of a table.
    pub fn can_change(&self, database: &str, table: &str) -> bool {
        let name = table_name(database, table);
        self.cascading.values().flatten().any(|key| key.child == name)
    }

    /// The database and the name of each table whose changes can cascade.
    pub fn parents(&self) -> impl Iterator<Item = &(String, String)> {
        self.parents.iter()
    }

    /// Notes that the keys of a parent cannot be read, so that any change may cascade through it.
    pub fn hide(&mut self, database: &str, table: &str) {
        self.hidden.insert(table_name(database, table));
    }

    /// A hidden parent, as `DATABASE.TABLE`, through which a cascade can reach a table.
    pub fn hidden_ancestor(&self, database: &str, table: &str) -> Option<String> {
        let name = table_name(database, table);
        let reaches = |parent: &&TableName| {
            let reached = self.reach((*parent).clone(), RowEffect::Unknown, |_| false);
            reached.iter().any(|(child, _)| *child == name)
        };
        self.hidden.iter().find(reaches).map(|(database, table)| format!("{database}.{table}"))
    }

    pub(super) fn is_parent(&self, table: &TableName) -> bool {
        self.cascading.contains_key(table)
    }

    pub(super) fn cascades_updates(&self, parent: &TableName) -> bool {
        self.cascading.get(parent).into_iter().flatten().any(|key| key.on_update.is_some())
    }

    /// Whether the `clauses` of an `ALTER TABLE` drop a constraint that is not among these. The
    /// catalog was then read after that statement, and the key's cascades went unnoticed.
    pub(super) fn lacks_dropped(&self, table: &TableName, clauses: &[Token]) -> bool {
        list(clauses).any(|clause| {
            let [verb, kind, .., name] = clause else { return false };
            let constraint = (table.clone(), name.name().unwrap_or_default().to_lowercase());
            verb.is("DROP")
                && kind.is("FOREIGN CONSTRAINT")
                && !self.constraints.contains(&constraint)
        })
    }

    /// The possible results of `effect` on `parent`, at any depth. No cascade passes through a table
    /// that `is_empty`.
    pub(super) fn reach(
        &self,
        parent: TableName,
        effect: RowEffect,
        is_empty: impl Fn(&TableName) -> bool,
    ) -> BTreeSet<(TableName, RowEffect)> {
        let mut reached = BTreeSet::new();
        let mut pending = vec![(parent, effect)];
        while let Some((table, effect)) = pending.pop() {
            for key in self.cascading.get(&table).into_iter().flatten() {
                let results = match &effect {
                    _ if is_empty(&key.child) => continue,
                    RowEffect::Delete => [key.on_delete.as_ref(), None],
                    RowEffect::Update(columns) if columns.is_disjoint(&key.referenced) => continue,
                    RowEffect::Update(_) => [None, key.on_update.as_ref()],
                    RowEffect::Unknown => [key.on_delete.as_ref(), key.on_update.as_ref()],
                };
                let results =
                    results.into_iter().flatten().map(|it| (key.child.clone(), it.clone()));
                pending.extend(results.filter(|result| reached.insert(result.clone())));
            }
        }
        reached
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_reaches_only_the_tables_with_an_action_for_it() {
        let mut keys = ForeignKeys::default();
        for (table, reference) in [
            ("items", "`other`.`hosts` (`id`) ON DELETE CASCADE"),
            ("tags", "`items` (`id`) ON DELETE SET NULL ON UPDATE CASCADE"),
            ("notes", "`tags` (`id`) ON DELETE CASCADE ON UPDATE CASCADE"),
            ("bills", "`items` (`id`) ON DELETE NO ACTION"),
            ("tree", "`tree` (`id`) ON DELETE CASCADE"),
        ] {
            let key = format!("CONSTRAINT `k` FOREIGN KEY (`of`) REFERENCES {reference}");
            keys.add(("shop", table), &format!("CREATE TABLE `{table}` (`of` int(11), {key})"));
        }

        keys.hide("other", "Hosts");
        let hidden = ["tags", "bills"].map(|table| keys.hidden_ancestor("shop", table));
        assert_eq!(hidden, [Some("other.hosts".to_owned()), None]);

        let update = |column: &str| RowEffect::Update([column.to_owned()].into());
        for (database, table, effect, empty, expected) in [
            ("other", "Hosts", RowEffect::Delete, "", "items tags"),
            ("other", "hosts", RowEffect::Delete, "items", ""),
            ("shop", "items", update("id"), "", "tags"),
            ("shop", "items", update("name"), "", ""),
            ("shop", "tree", RowEffect::Unknown, "", "tree"),
        ] {
            let reached = keys.reach(table_name(database, table), effect, |it| it.1 == empty);
            let names: Vec<String> = reached.into_iter().map(|((_, name), _)| name).collect();
            assert_eq!(names.join(" "), expected, "{table}");
        }
    }
}
