//! Generates random PostgreSQL tables and DML. `KELD_SEED` repeats a run.

use super::postgres_types::{ColumnType, KEYS, TOASTED, TYPES};
use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};

/// The number of distinct keys in a table. It is small, so that keys are reused.
const KEY_COUNT: usize = 24;

/// A SplitMix64 generator.
pub(super) struct Random(u64);

impl Random {
    pub(super) fn seeded() -> Self {
        let given = std::env::var("KELD_SEED").ok().map(|seed| seed.parse().expect("a number"));
        let seed = given.unwrap_or_else(|| RandomState::new().hash_one(0));
        println!("KELD_SEED={seed}");
        Self(seed)
    }

    pub(super) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound as u64) as usize
    }

    fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.below(choices.len())]
    }
}

/// A generated table. Its key columns are `k0` and so on, and its other columns `c0` and so on.
/// `c0` holds TOAST values.
pub(super) struct Table {
    pub(super) name: String,
    keys: Vec<&'static ColumnType>,
    values: Vec<&'static ColumnType>,
    is_partitioned: bool,
    pub(super) has_full_identity: bool,
    /// Whether the random SQL statements generated for this table may include `TRUNCATE`.
    pub(super) is_truncated: bool,
    /// The rows that the table currently has. Each is identified by the number from which its
    /// primary key values are generated.
    rows: BTreeSet<usize>,
}

/// Generates `count` tables that together have a column of every type that `is_wanted` accepts.
pub(super) fn tables(
    random: &mut Random,
    count: usize,
    is_wanted: fn(&ColumnType) -> bool,
) -> Vec<Table> {
    let [keys, toasted, types] = [KEYS, TOASTED, TYPES]
        .map(|types| types.iter().filter(|of| is_wanted(of)).collect::<Vec<_>>());
    let mut tables: Vec<Table> = (0..count)
        .map(|number| Table {
            name: format!("t{number}"),
            keys: (0..=random.below(2)).map(|_| *random.pick(&keys)).collect(),
            values: [*random.pick(&toasted), *random.pick(&types), *random.pick(&types)].into(),
            is_partitioned: number % 4 == 3,
            has_full_identity: number >= 2 && random.below(3) == 0,
            is_truncated: false,
            rows: BTreeSet::new(),
        })
        .collect();
    for table in &mut tables {
        // Two long keys would exceed the size limit of an index entry.
        table.keys.dedup_by_key(|of| of.sql);
    }
    for of in types {
        tables[random.below(count)].values.push(of);
    }
    tables
}

impl Table {
    /// Returns the names of the physical tables that hold this table's rows: its partitions if it
    /// is partitioned, or else the table itself. Each has its own topic.
    pub(super) fn leaves(&self) -> Vec<String> {
        match self.is_partitioned {
            true => (0..2).map(|part| format!("{}_{part}", self.name)).collect(),
            false => vec![self.name.clone()],
        }
    }

    /// The name and type of each column.
    pub(super) fn columns(&self) -> Vec<(String, &'static ColumnType)> {
        let keys = self.keys.iter().enumerate().map(|(at, of)| (format!("k{at}"), *of));
        keys.chain(self.values.iter().enumerate().map(|(at, of)| (format!("c{at}"), *of))).collect()
    }

    fn key_names(&self) -> String {
        (0..self.keys.len()).map(|at| format!("k{at}")).collect::<Vec<_>>().join(", ")
    }

    /// The statements that create the table.
    pub(super) fn ddl(&self) -> String {
        let name = &self.name;
        let columns = self.columns().into_iter().map(|(name, of)| format!("{name} {}, ", of.sql));
        let partitioning = if self.is_partitioned { " PARTITION BY HASH (k0)" } else { "" };
        let mut ddl = format!(
            "CREATE TABLE {name} ({}PRIMARY KEY ({})){partitioning};\n",
            columns.collect::<String>(),
            self.key_names()
        );
        for (part, leaf) in self.leaves().iter().enumerate() {
            if self.is_partitioned {
                ddl += &format!(
                    "CREATE TABLE {leaf} PARTITION OF {name} FOR VALUES WITH (MODULUS 2, REMAINDER {part});\n"
                );
            }
            if self.has_full_identity {
                ddl += &format!("ALTER TABLE {leaf} REPLICA IDENTITY FULL;\n");
            }
        }
        ddl
    }

    fn key_values(&self, row: usize) -> String {
        let value = |of: &&ColumnType| {
            format!("({})::{}", of.samples[0].replace("$n", &row.to_string()), of.sql)
        };
        self.keys.iter().map(value).collect::<Vec<_>>().join(", ")
    }

    fn is_row(&self, row: usize) -> String {
        format!("({}) = ({})", self.key_names(), self.key_values(row))
    }

    /// Returns an `INSERT` of a new row, or nothing if all keys are in use.
    pub(super) fn insert(&mut self, random: &mut Random) -> String {
        let Some(row) = self.some_key(random, false) else { return String::new() };
        self.rows.insert(row);
        let values = self.values.iter().map(|of| format!(", {}", value(random, of)));
        let values: String = values.collect();
        format!("INSERT INTO {} VALUES ({}{values});\n", self.name, self.key_values(row))
    }

    fn some_key(&self, random: &mut Random, is_used: bool) -> Option<usize> {
        let keys: Vec<usize> =
            (0..KEY_COUNT).filter(|it| self.rows.contains(it) == is_used).collect();
        (!keys.is_empty()).then(|| *random.pick(&keys))
    }

    /// Returns an `UPDATE` that gives the row `old` the unused key `new`.
    fn move_row(&mut self, old: usize, new: usize) -> String {
        self.rows.remove(&old);
        self.rows.insert(new);
        let (keys, values) = (self.key_names(), self.key_values(new));
        format!("UPDATE {} SET ({keys}) = ROW({values}) WHERE {};\n", self.name, self.is_row(old))
    }

    fn change(&mut self, random: &mut Random) -> String {
        let name = self.name.clone();
        let (Some(row), Some(free)) = (self.some_key(random, true), self.some_key(random, false))
        else {
            return self.insert(random);
        };
        let column = random.below(self.values.len());
        let set = format!("UPDATE {name} SET c{column} = {}", value(random, self.values[column]));
        match random.below(40) {
            0..12 if self.rows.len() < KEY_COUNT - 2 => self.insert(random),
            0..18 => {
                self.rows.remove(&row);
                format!("DELETE FROM {name} WHERE {};\n", self.is_row(row))
            }
            18..21 => self.move_row(row, free),
            // The key changes twice, and another row takes each key that it gives up.
            21..23 => {
                let mut sql = self.move_row(row, free) + &self.move_row(free, row);
                sql += &self.move_row(row, free);
                let other = self.some_key(random, true).expect("the moved row");
                sql + &self.move_row(other, row)
            }
            23 if self.is_truncated => {
                self.rows.clear();
                format!("TRUNCATE {name};\n")
            }
            23..26 => format!("{set};\n"),
            _ => format!("{set} WHERE {};\n", self.is_row(row)),
        }
    }
}

/// Generates `count` transactions that each change some of `tables`. Some are rolled back.
pub(super) fn transactions(random: &mut Random, tables: &mut [Table], count: usize) -> String {
    let mut sql = String::new();
    for _ in 0..count {
        let before: Vec<_> = tables.iter().map(|table| table.rows.clone()).collect();
        sql += "BEGIN;\n";
        for _ in 0..=random.below(5) {
            let table = random.below(tables.len());
            sql += &tables[table].change(random);
        }
        if random.below(10) > 0 {
            sql += "COMMIT;\n";
            continue;
        }
        sql += "ROLLBACK;\n";
        tables.iter_mut().zip(before).for_each(|(table, rows)| table.rows = rows);
    }
    sql
}

/// Returns an SQL expression for a random value of the type `of`.
fn value(random: &mut Random, of: &ColumnType) -> String {
    if of.is_nullable && random.below(8) == 0 {
        return "NULL".to_owned();
    }
    let double = Some(f64::from_bits(random.next())).filter(|it| it.is_finite()).unwrap_or(0.1);
    let sample = random
        .pick(of.samples)
        .replace("$n", &random.below(1_000_000).to_string())
        .replace("$long", &random.next().cast_signed().to_string())
        .replace("$double", &format!("{double:e}"));
    format!("({sample})::{}", of.sql)
}
