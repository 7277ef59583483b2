import { h } from './dom.js';
import { button, quiet } from './parts.js';
import { quoted, query as run } from './sql_query.js';

/** @typedef {string[][]} Rows Names, each with its kind or type. */

// Each lookup is a query, of which a node runs only a few at a time.
const DESCRIBED_TABLES_MAX = 5;

/** The name as a statement writes it.
 * @param {string} name */
export const identifier = (name) => (/^[a-z_][a-z0-9_]*$/.test(name) ? name : quoted(name));

/** @param {() => void} draw */
export const catalog = (draw) => {
  const leaving = new AbortController();
  /** @type {Rows | null} */
  let tables = null;
  let isTruncated = false;
  /** @type {Map<string, Rows>} */
  const columns = new Map();
  /** @type {string | null} The table whose columns are shown. */
  let opened = null;
  /** @type {string | null} */
  let problem = null;

  /** Resolves to the rows of a statement, or to null if it fails.
   * @param {string} statement */
  const query = async (statement) => {
    try {
      const { rows, isTruncated } = await run(statement, leaving.signal);
      problem = null;
      return { rows: /** @type {Rows} */ (rows), isTruncated };
    } catch (error) {
      problem = /** @type {Error} */ (error).message;
      return null;
    }
  };

  const loadTables = async () => {
    const result = await query('SHOW TABLES');
    tables = result?.rows ?? null;
    isTruncated = result?.isTruncated ?? false;
    columns.clear();
    draw();
  };

  /** @param {string} table */
  const loadColumns = async (table) => {
    if (columns.has(table)) return;
    const result = await query(`DESCRIBE ${quoted(table)}`);
    if (result) columns.set(table, result.rows);
    draw();
  };

  /** @param {string} table */
  const toggle = (table) => {
    opened = opened === table ? null : table;
    draw();
    return opened === null ? undefined : loadColumns(table);
  };

  /** @param {string[]} row */
  const item = ([table = '', kind]) =>
    h(
      'li',
      { 'data-key': table },
      button(table, () => toggle(table), { 'aria-expanded': String(opened === table) }),
      quiet(` ${kind}`),
      opened === table && h('ul', (columns.get(table) ?? []).map(([name, type]) => h('li', name, quiet(` ${type}`)))),
    );

  return {
    leave: () => leaving.abort(),

    /** The tables, and the columns of those in `statement`, that start with `prefix`.
     * @param {string} statement
     * @param {string} prefix */
    complete: async (statement, prefix) => {
      if (!tables) await loadTables();
      const names = (tables ?? []).map(([name = '']) => name);
      const words = new Set(statement.toLowerCase().split(/[^\w.-]+/));
      for (const table of names.filter((name) => words.has(name.toLowerCase())).slice(0, DESCRIBED_TABLES_MAX)) {
        await loadColumns(table);
        names.push(...(columns.get(table) ?? []).map(([name = '']) => name));
      }
      return [...new Set(names)].filter((name) => name.toLowerCase().startsWith(prefix.toLowerCase()));
    },

    view: () =>
      h(
        'div.sql-tables',
        button('List tables', loadTables),
        problem !== null && h('p.problem', problem),
        tables?.length === 0 && h('p.quiet', 'There is no table that you may describe.'),
        tables && h('ul', tables.map(item)),
        isTruncated && h('p.quiet', 'There are more tables. Export SHOW TABLES to see all.'),
      ),
  };
};
