// Runs one query for a page that shows its complete result.

import { records, Trouble } from "./api.js";

/** @typedef {import("./sql_results.js").Result & { isTruncated: boolean, notices: string[] }} QueryResult */

/** @param {string} name */
export const quoted = (name) => `"${name.replaceAll('"', '""')}"`;

/** Rejects unless the server confirms that the query has ended.
 * @param {string} statement
 * @param {AbortSignal} signal
 * @returns {Promise<QueryResult>} */
export const query = async (statement, signal) => {
  /** @type {QueryResult} */
  const result = { columns: [], rows: [], isTruncated: false, notices: [] };
  /** @type {{ error?: string, hint?: string }} */
  let failure = { error: "The connection ended before the query was complete." };
  /** @type {Record<string, (data: any) => unknown>} */
  const handlers = {
    columns: (columns) => result.columns.push(...columns),
    rows: (rows) => result.rows.push(...rows),
    summary: (summary) => {
      Object.assign(result, { isTruncated: summary.is_truncated, notices: summary.notices });
      failure = {};
    },
    trouble: (trouble) => {
      failure = trouble;
    },
  };

  await records({ statement }, handlers, signal, "sql");
  if (failure.error) throw new Trouble(failure.error, failure.hint, 422);
  return result;
};
