// The streams and materialized views of `SHOW VIEWS`, and each one's statement and rows.

import { Trouble } from "./api.js";
import { h } from "./dom.js";
import { bytes, count, duration } from "./format.js";
import { anchor, badge, button, mainColumn, numeric, quiet, table, tally, tile, title, to } from "./parts.js";
import { query, quoted } from "./sql_query.js";
import { resultTable } from "./sql_results.js";

/** @typedef {Record<string, string | null>} ViewRow */

const REFRESH_MS = 10_000;
const SAMPLE_ROWS = 50;

/** @type {Record<string, string>} */
const LEVELS = { running: "good", suspended: "quiet", failed: "critical" };

/** @param {ViewRow} view */
const state = (view) => badge(LEVELS[view.state ?? ""] ?? "warning", view.state);

/** @param {string[]} notices */
const warnings = (notices) => notices.map((notice) => h("p.problem", notice));

/** @param {AbortSignal} signal */
const showViews = async (signal) => {
  const { columns, rows, notices, isTruncated } = await query("SHOW VIEWS EXTENDED", signal);
  if (isTruncated) notices.push(`Only the first ${count(rows.length)} views are shown.`);
  /** @type {ViewRow[]} */
  const views = rows.map((row) => Object.fromEntries(columns.map(({ name }, index) => [name, row[index]])));
  return { views, notices };
};

const list = () => {
  /** @type {Awaited<ReturnType<typeof showViews>>} */
  let found = { views: [], notices: [] };
  /** @type {import("./parts.js").Column<ViewRow>[]} */
  const columns = [
    mainColumn("View", (row) => anchor("views", row.name)),
    { name: "Kind", of: (row) => row.kind },
    { name: "State", of: (row) => [state(row), row.error && h("p.problem", row.error)] },
    numeric("Lag", (row) => (row.age_seconds ? `${duration(Number(row.age_seconds))} old` : count(row.lag))),
    tally("Late records", "late"),
    tally("Bad records", "bad_records"),
    numeric("State size", (row) => bytes(row.state_bytes)),
  ];
  const empty = "No streams or materialized views. Create them with `keld sql` or `keld apply`";
  return {
    title: "Views",
    every: REFRESH_MS,
    /** @param {AbortSignal} signal */
    async load(signal) {
      found = await showViews(signal);
    },
    view: () => [title("Views"), warnings(found.notices), table(columns, found.views, { label: "Views", empty })],
  };
};

/** @param {any} visit
 * @param {string} name */
const details = (visit, name) => {
  /** @type {ViewRow} */
  let view = {};
  let statement = "";
  /** @type {import("./sql_query.js").QueryResult | Error | undefined} */
  let sample;
  const select = `SELECT * FROM ${quoted(name)} LIMIT ${SAMPLE_ROWS}`;

  // A materialized view is read whole for any row, so this is not repeated by itself.
  const loadRows = async () => {
    sample = await query(select, visit.signal).catch((error) => error);
    visit.draw();
  };
  const rows = () => {
    if (!sample) return h("p.quiet", "Running…");
    return sample instanceof Error ? warnings([sample.message]) : [warnings(sample.notices), resultTable(sample)];
  };

  return {
    title: name,
    every: REFRESH_MS,
    /** @param {AbortSignal} signal */
    async load(signal) {
      const found = (await showViews(signal)).views.find((row) => row.name === name);
      if (!found) throw new Trouble(`There is no view ${name} that you may see.`, undefined, 404);
      view = found;
      if (statement) return;
      statement = (await query(`SHOW CREATE ${quoted(name)}`, signal)).rows[0].at(-1) ?? "";
      loadRows();
    },
    view: () => [
      h("p.crumbs", h("a", { href: to("views") }, "Views")),
      title(
        name,
        state(view),
        quiet([view.kind, view.owner].filter(Boolean).join(" · ")),
        button("Query", () => visit.go("sql", { q: select })),
        button("Show topic", () => visit.go("topics", name)),
        button("Show flow", () => visit.go("flow", { name: `view:${name}` })),
      ),
      view.error && h("article.finding.critical", h("p", view.error)),
      h(
        "div.tiles",
        view.age_seconds ? tile("Age", duration(Number(view.age_seconds))) : tile("Lag, in offsets", count(view.lag)),
        tile("Late records", count(view.late)),
        tile("Bad records", count(view.bad_records)),
        tile("State size", bytes(view.state_bytes)),
      ),
      h("pre.statement", statement),
      h("h2", `First ${SAMPLE_ROWS} rows`),
      h("div.sql-result", rows()),
      button("Reload rows", loadRows),
    ],
  };
};

/** @param {any} visit */
export const page = (visit) => (visit.parts[1] ? details(visit, visit.parts[1]) : list());
