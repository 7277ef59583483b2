// The dialogs that create, change and delete dashboards.

import { look } from "./api.js";
import { h } from "./dom.js";
import { dialog, field, input, select } from "./parts.js";
import { resultChart } from "./sql_results.js";

const KINDS = ["number", "line", "bar", "table"];
const EXAMPLE = "-- refresh: 10\n\n-- panel number: Orders\nSELECT count(*) FROM orders;\n";
const SYNTAX = `Write “-- panel KIND: TITLE” above each query. The kinds are ${KINDS.join(", ")}.`;

/** @param {string} name */
const storedText = async (name) => (await look("dashboard", { name })).answer.text;

/** Edits the dashboard `stored`, or creates one.
 * @param {any} visit
 * @param {{ name: string, text: string }} [stored] */
export const edit = (visit, stored) =>
  dialog({
    heading: stored ? `Edit ${stored.name}` : "Create dashboard",
    action: "Save",
    wide: true,
    fields: [
      !stored && field("Name", input("name", { required: true })),
      field("Panels", h("textarea", { name: "text", rows: 16, spellcheck: "false" }, stored?.text ?? EXAMPLE), SYNTAX),
    ],
    act: async ({ name = stored?.name, text }) => {
      if (stored && (await storedText(name)) !== stored.text) {
        throw new Error("Another user has changed this dashboard. Copy your text, and reload the page.");
      }
      await visit.change("dashboards/create", { name, text, replace: Boolean(stored) });
      visit.go("dashboards", name);
    },
  });

/** @param {any} visit
 * @param {string} name */
export const remove = (visit, name) =>
  dialog({
    heading: `Delete dashboard ${name}?`,
    action: "Delete",
    danger: true,
    act: async () => {
      await visit.change("dashboards/delete", { name });
      visit.go("dashboards");
    },
  });

/** @param {import("./sql_results.js").Result} result */
const likelyKind = (result) => {
  if (result.columns[0]?.kind === "time" && result.columns.at(-1)?.kind === "number") return "line";
  if (result.rows.length === 1 && result.columns.every(({ kind }) => kind === "number")) return "number";
  return resultChart(result) ? "bar" : "table";
};

/** Appends a query to a dashboard, which need not exist.
 * @param {any} visit
 * @param {string} statement
 * @param {import("./sql_results.js").Result} result */
export const addPanel = async (visit, statement, result) => {
  /** @type {{ name: string }[]} */
  const listed = (await look("dashboards", { limit: 1000 })).answer;
  const options = listed.map(({ name }) => h("option", { value: name }));
  const kinds = KINDS.map((kind) => [kind, kind]);
  dialog({
    heading: "Add to dashboard",
    action: "Add",
    fields: [
      field("Dashboard", input("name", { required: true, list: "dashboards" }), "A new name creates one."),
      h("datalist", { id: "dashboards" }, options),
      field("Title", input("title", { required: true })),
      field("Kind", select("kind", kinds, likelyKind(result))),
    ],
    act: async ({ name, title, kind }) => {
      const replace = listed.some((row) => row.name === name);
      const text = `${replace ? `${await storedText(name)}\n` : ""}-- panel ${kind}: ${title}\n${statement}`;
      await visit.change("dashboards/create", { name, text, replace });
      visit.go("dashboards", name);
    },
  });
};
