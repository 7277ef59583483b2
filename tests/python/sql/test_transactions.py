"""CREATE and DROP in a transaction block: the server never reports a rollback that did not happen."""

import unittest

import psycopg
from support import Server, create, error


class Transactions(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.server = Server()
        cls.addClassCleanup(cls.server.close)
        create("numbers", [{"n": 1}, {"n": 2}])

    def setUp(self):
        self.execute = self.enterContext(self.server.connect()).execute

    def exists(self, name):
        with self.server.connect() as other:
            return name in dict(other.execute("show tables").fetchall())

    def fails(self, statements, message):
        with self.assertRaisesRegex(psycopg.Error, message):
            self.execute(statements)

    def test_changes_wait_for_the_commit(self):
        self.execute("begin; create view kept as select n from numbers; create view above as select * from kept")
        self.assertFalse(self.exists("kept"))
        self.execute("commit; begin; drop view kept; create view undone as select 1 as n; rollback")
        self.assertEqual([self.exists(it) for it in ("kept", "above", "undone")], [True, True, False])

    def test_a_failed_block_changes_nothing(self):
        self.execute("create view old as select 1 as n")
        for statement, message in [
            ("create view old as select typo from numbers", "typo"),
            ("select 1", "cannot read after a DROP"),
            ("rollback to start", "savepoint"),
            ("alter view old rename to new", "cannot be renamed"),
        ]:
            self.fails(f"begin; savepoint start; drop view old; {statement}", message)
            self.fails("commit", "changed nothing")
        self.fails("begin read only; drop view old", "read-only")
        self.fails("commit; begin; set transaction read only; drop view old", "read-only")
        self.execute("commit")
        self.assertTrue(self.exists("old"))

    def test_a_change_that_stays_is_named(self):
        self.execute("begin; create view seen as select sum(n) as n from numbers")
        self.assertEqual(self.execute("select n from seen where n > %s", [0]).fetchall(), [(3,)])
        self.fails("rollback", "not rolled back.*CREATE VIEW seen")
        self.fails("begin; drop view seen; drop view missing; commit", "stay in effect: DROP VIEW seen(\n|$)")
        self.assertIn("nothing was rolled back", error("begin; create view direct as select 1 as n; rollback"))

    def test_cascade_spares_the_view_of_a_topic_with_a_similar_name(self):
        create("Sales", [{"n": 1}])
        self.execute("""create view sales as select 2 as n; create view of_topic as select n from Sales;
            create view of_view as select n from SALES; drop view sales cascade""")
        self.assertEqual([self.exists(it) for it in ("of_topic", "of_view")], [True, False])

    def test_a_model_changes_its_kind_and_its_columns(self):
        self.execute("create view model as select 0 as n")
        for kind, column in ("table", "a"), ("table", "b"), ("view", "c"):
            self.execute(f"""begin; create {kind} keld.public.model__dbt_tmp as (select max(n) {column} from numbers);
                alter table model rename to model__dbt_backup; alter table model__dbt_tmp rename to model; commit;
                drop view if exists model__dbt_backup cascade""")
            self.assertEqual(self.execute(f"select {column} from model").fetchall(), [(2,)])
