// Exports records to a file. The file is saved only after the server has confirmed that it is complete.

import { records as read } from './api.js';
import { h } from './dom.js';
import { bytes, count, counted } from './format.js';
import { checkbox, dialog, field, select } from './parts.js';

/** @typedef {import('./columns.js').ListedRecord} ListedRecord */
/** @typedef {{ text: string, records: number, left: number, all: number }} Chunk */
/** @typedef {{ records: number, undecoded: number, not_json: number }} Totals */

// The browser holds the whole file until it is saved.
export const FILE_BYTES_MAX = 512 * 1024 * 1024;
const DOWNLOAD_TIMEOUT_MS = 60_000;

/** The first and last offset of `records` in each partition, as `PARTITION:FIRST-LAST`.
 * @param {ListedRecord[]} records */
const spans = (records) => {
  /** @type {Map<number, [bigint, bigint]>} */
  const bounds = new Map();
  for (const record of records) {
    const offset = BigInt(record.offset);
    const [first, last] = bounds.get(record.partition) ?? [offset, offset];
    bounds.set(record.partition, [offset < first ? offset : first, offset > last ? offset : last]);
  }
  return [...bounds].map(([partition, [first, last]]) => `${partition}:${first}-${last}`);
};

/** Reads a whole export. Throws unless it is complete.
 * @param {object} request
 * @param {(chunk: Chunk, size: number) => void} report
 * @param {AbortSignal} signal */
const collect = async (request, report, signal) => {
  /** @type {{ parts: Blob[], size: number, totals?: Totals }} */
  const file = { parts: [], size: 0 };
  const handlers = {
    /** @param {Chunk} chunk */
    export: (chunk) => {
      const part = new Blob([chunk.text]);
      file.parts.push(part);
      file.size += part.size;
      if (file.size > FILE_BYTES_MAX) throw new Error(`The export exceeds ${bytes(FILE_BYTES_MAX)}. Narrow the search, or use keld consume -J`);
      report(chunk, file.size);
    },
    /** @param {Totals} totals */
    exported: (totals) => {
      file.totals = totals;
    },
    /** @param {{ error: string, hint?: string }} failure */
    trouble: ({ error, hint }) => {
      throw Object.assign(new Error(error), { hint });
    },
  };
  const reading = new AbortController();
  signal.addEventListener('abort', () => reading.abort());
  try {
    await read(request, handlers, reading.signal);
  } finally {
    reading.abort();
  }
  if (!file.totals) throw new Error('The connection ended before the export was complete');
  return { parts: file.parts, totals: file.totals };
};

/** @param {Blob} file
 * @param {string} name */
export const save = (file, name) => {
  const url = URL.createObjectURL(file);
  h('a', { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), DOWNLOAD_TIMEOUT_MS);
};

/** @param {Totals} totals */
const caveats = ({ undecoded, not_json: notJson }) => [
  ...(undecoded > 0 ? [`${counted(undecoded, 'record')} could not be deserialized, so the file has the stored bytes.`] : []),
  ...(notJson > 0 ? [`${counted(notJson, 'value')} could not be read as JSON, so those rows have no fields. Export without columns to include them.`] : []),
];

/** Opens the export dialog.
 * @param {{ toast: (text: string) => void }} visit
 * @param {{ topic: string, from?: string, column: string[] }} search the request that loaded `shown`
 * @param {ListedRecord[]} shown */
export const exportRecords = (visit, search, shown) => {
  const isWholeTopic = ['newest', 'beginning', undefined].includes(search.from);
  const scopes = [
    ...(shown.length > 0 ? [['shown', `The ${counted(shown.length, 'record')} shown`]] : []),
    ['all', isWholeTopic ? 'All matching records' : 'All matching records from the start position'],
  ];
  const status = h('div.export-status', { role: 'status' });
  /** @type {(chunk: Chunk, size: number) => void} */
  const report = ({ records, left, all }, size) =>
    status.replaceChildren(h('progress', { max: Math.max(all, 1), value: all - left, 'aria-label': 'Export progress' }), `${counted(records, 'record')}, ${bytes(size)}`);
  dialog({
    heading: `Export records of ${search.topic}`,
    action: 'Export',
    changes: false,
    fields: [
      h('div.row', field('Records', select('scope', scopes)), field('Format', select('format', [['jsonl', 'JSON Lines'], ['csv', 'CSV']]))),
      search.column.length > 0 && checkbox('Export the chosen columns instead of the value and headers', { name: 'columns', checked: true }),
      h('p.quiet', 'Records are exported whole, by partition and offset. In CSV, text that could run as a formula starts with an apostrophe.'),
      status,
    ],
    act: async ({ scope, format, columns }, _form, closed) => {
      const offsets = scope === 'shown' ? spans(shown) : null;
      const request = { ...search, live: null, from: isWholeTopic ? 'beginning' : search.from, column: columns ? search.column : null, export: format, offsets };
      try {
        const { parts, totals } = await collect(request, report, closed);
        if (offsets && totals.records < shown.length) throw new Error(`Only ${count(totals.records)} of the ${count(shown.length)} records still exist. Search again, then export`);
        save(new Blob(parts, { type: format === 'csv' ? 'text/csv' : 'application/jsonl' }), `${search.topic}.${format}`);
        const done = `Exported ${counted(totals.records, 'record')}`;
        const notes = caveats(totals);
        if (notes.length === 0) visit.toast(done);
        // A caveat keeps the dialog open, because a toast is easily missed.
        status.replaceChildren(h('b', `${done}.`), ...notes.map((note) => h('p.problem', note)));
        return notes.length === 0;
      } catch (error) {
        status.replaceChildren();
        const { message, hint } = /** @type {Error & { hint?: string }} */ (error);
        const advice = hint?.replace(/^./, (first) => first.toUpperCase()).replace(/\.?$/, '.');
        throw Object.assign(new Error(`No file was saved: ${message.replace(/\.$/, '')}.`), { hint: advice });
      }
    },
  });
};
