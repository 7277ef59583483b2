// Dashboards: saved queries as live numbers, charts and tables. The viewer's session runs them.

import { look } from "./api.js";
import { edit, remove } from "./dashboard_forms.js";
import { h } from "./dom.js";
import { count, duration, time, visible } from "./format.js";
import { anchor, button, mainColumn, pager, quiet, remedy, table, tally, title, to } from "./parts.js";
import { query } from "./sql_query.js";
import { barChart, lineChart, resultTable } from "./sql_results.js";

/** @typedef {import("./sql_query.js").QueryResult} QueryResult */
/** @typedef {{ kind: string, title: string, query: string }} Panel */
/** @typedef {{ dueAt: number, at?: number, result?: QueryResult, error?: any }} PanelRun */

const LISTED_MAX = 100;

/** A panel rests this many times its query's duration, so that a slow one cannot occupy the node. */
const REST_FACTOR = 4;

const POLL_MS = 500;

/** Groups a number's whole digits, and keeps all of its others.
 * @param {string} text */
const grouped = (text) => text.replace(/\d+/, (digits) => count(digits));

/** @param {QueryResult} result */
const numbers = ({ columns, rows }) => {
  if (rows.length > 1) return "A number panel needs one row.";
  const values = rows[0].map((value, index) => {
    const { name, kind } = columns[index];
    const text = value !== null && kind === "number" ? grouped(value) : visible(value ?? "NULL");
    return h("p", h("b", text), columns.length > 1 && quiet(name));
  });
  return h("div.numbers", values);
};

/** @type {Record<string, (result: QueryResult) => Element | string>} */
const DRAWINGS = { number: numbers, line: lineChart, bar: barChart, table: resultTable };

/** A result that does not fit its kind is shown as a table, with the reason.
 * @param {string} kind
 * @param {QueryResult} result */
const drawing = (kind, result) => {
  if (result.rows.length === 0) return h("p.quiet", "No rows.");
  const truncation = `Only the first ${count(result.rows.length)} rows are shown.`;
  const drawn = result.isTruncated ? truncation : DRAWINGS[kind](result);
  return typeof drawn === "string" ? [h("p.problem", drawn), resultTable(result)] : drawn;
};

/** @param {Panel} panel
 * @param {Partial<PanelRun>} run */
const card = (panel, { at, result, error } = {}) =>
  h(
    `section.panel.is-${panel.kind}`,
    h(
      "header",
      h("h2", h("a", { href: to("sql", { q: panel.query }), title: "Open the query" }, visible(panel.title))),
      at && quiet(time(at).slice(11, 19)),
    ),
    error && [h("p.problem", error.message), error.hint && h("p.quiet", remedy(error.hint))],
    result && [drawing(panel.kind, result), result.notices.map((notice) => h("p.problem", notice))],
    !error && !result && h("p.quiet", "Running…"),
  );

/** @param {any} visit
 * @param {string} name */
const dashboard = (visit, name) => {
  /** @type {{ text: string, refresh_s: number, panels: Panel[] }} */
  let stored = { text: "", refresh_s: 0, panels: [] };
  /** @type {Map<string, PanelRun>} The last run of each query. */
  const runs = new Map();
  let isPaused = false;
  const dueAt = (/** @type {Panel} */ panel) => runs.get(panel.query)?.dueAt ?? 0;

  /** @param {string} statement */
  const run = async (statement) => {
    const at = Date.now();
    /** @type {Partial<PanelRun>} */
    const outcome = await query(statement, visit.signal).then(
      (result) => ({ at, result }),
      // While the node is busy, the last result stays, with its time.
      (error) => ({ ...(error.status === 429 && runs.get(statement)), error }),
    );
    const interval = outcome.error?.status === 429 ? 2000 : stored.refresh_s * 1000;
    runs.set(statement, { ...outcome, dueAt: Date.now() + Math.max(interval, (Date.now() - at) * REST_FACTOR) });
    visit.draw();
  };

  // One query at a time, because a node runs only a few for all of its users.
  const refresh = async () => {
    while (!visit.signal.aborted) {
      const [next] = [...stored.panels].sort((one, other) => dueAt(one) - dueAt(other));
      const isDue = dueAt(next) === 0 || (dueAt(next) <= Date.now() && !isPaused && !document.hidden);
      await (isDue ? run(next.query) : new Promise((resolve) => setTimeout(resolve, POLL_MS)));
    }
  };

  const togglePause = () => {
    isPaused = !isPaused;
    visit.draw();
  };

  return {
    title: name,
    command: "",
    every: 30_000,
    /** @param {AbortSignal} signal */
    async load(signal) {
      const { answer, command } = await look("dashboard", { name }, signal);
      const isFirst = stored.panels.length === 0;
      stored = answer;
      this.command = command;
      if (isFirst) refresh();
    },
    view: () => [
      h("p.crumbs", h("a", { href: to("dashboards") }, "Dashboards")),
      title(
        name,
        quiet(isPaused ? "Paused" : `Refreshes every ${duration(stored.refresh_s)}`),
        button(isPaused ? "Resume" : "Pause", togglePause),
        button("Edit…", () => edit(visit, { name, text: stored.text })),
        button("Delete", () => remove(visit, name), { class: "danger" }),
      ),
      h(
        "div.panels",
        stored.panels.map((panel) => card(panel, runs.get(panel.query))),
      ),
    ],
  };
};

/** @param {any} visit */
const list = (visit) => {
  let found = { answer: [], total: 0, command: "" };
  const columns = [
    mainColumn("Dashboard", (row) => [anchor("dashboards", row.name), row.problem && h("p.problem", row.problem)]),
    tally("Panels", "panels"),
  ];
  const empty = "No dashboards. Run a query on the SQL page, and choose “Add to dashboard”.";
  return {
    title: "Dashboards",
    command: "",
    /** @param {AbortSignal} signal */
    async load(signal) {
      found = await look("dashboards", { skip: visit.skip, limit: LISTED_MAX }, signal);
      this.command = found.command;
    },
    view: () => [
      title(
        "Dashboards",
        button("Create dashboard", () => edit(visit), { class: "primary" }),
      ),
      table(columns, found.answer, { label: "Dashboards", empty }),
      pager({ total: found.total, skip: visit.skip, limit: LISTED_MAX }, visit.turnPage),
    ],
  };
};

/** @param {any} visit */
export const page = (visit) => (visit.parts[1] ? dashboard(visit, visit.parts[1]) : list(visit));
