import { h } from './dom.js';
import { line, visible } from './format.js';
import { checkbox, dialog, field, input } from './parts.js';

/**
 * @typedef {object} ListedRecord
 * @property {number} partition
 * @property {number | string} offset a string beyond 53 bits
 * @property {string | null} key
 * @property {string | null} value
 * @property {{ key: string }[]} headers
 * @property {(string | null)[]} [columns] the text of each chosen column, or null if it is missing
 */

const SUGGESTIONS_MAX = 200;
const DEPTH_MAX = 8;
// The server's limit.
const COLUMNS_MAX = 100;

/** Reads the URL parameter `columns`, in which a name's own commas are escaped.
 * @param {string} [text] */
export const parseColumns = (text = '') =>
  text.split(',').filter(Boolean).map((name) => name.replaceAll('%2C', ',').replaceAll('%25', '%'));

/** @param {string[]} names */
export const formatColumns = (names) => names.map((name) => name.replaceAll('%', '%25').replaceAll(',', '%2C')).join(',');

/** The paths of the fields in `value`. An array is offered whole and by its first element.
 * @param {unknown} value
 * @param {string} path
 * @param {number} depth
 * @returns {string[]} */
const paths = (value, path, depth) => {
  if (value === null || typeof value !== 'object' || depth === DEPTH_MAX) return depth > 0 ? [path] : [];
  if (Array.isArray(value)) return [...(depth > 0 ? [path] : []), ...(value.length > 0 ? paths(value[0], `${path}[0]`, depth + 1) : [])];
  // A path cannot spell a name with a bracket, or with a dot at its edge.
  const fields = Object.entries(value).filter(([name]) => /^[^.[\0]+(\.[^.[\0]+)*$/.test(name));
  return fields.flatMap(([name, inner]) => paths(inner, `${path}.${name}`, depth + 1));
};

/** @param {string | null} text
 * @param {string} root */
const fieldsOf = (text, root) => {
  try {
    return paths(JSON.parse(text ?? ''), root, 0);
  } catch {
    // Not JSON, or truncated.
    return [];
  }
};

/** @param {ListedRecord[]} records */
const suggestions = (records) => {
  const values = records.flatMap((record) => fieldsOf(record.value, ''));
  const keys = records.flatMap((record) => fieldsOf(record.key, 'key'));
  const headers = records.flatMap((record) => record.headers.filter(({ key }) => /^[^\0]+$/.test(key)).map(({ key }) => `header.${key}`));
  return [...new Set([...values, ...keys, ...headers])].slice(0, SUGGESTIONS_MAX);
};

/** Opens the column chooser. `apply` gets the new columns, in the order of their selection.
 * @param {ListedRecord[]} records
 * @param {string[]} chosen
 * @param {(columns: string[]) => Promise<void>} apply */
export const chooseColumns = (records, chosen, apply) => {
  const selected = new Set(chosen);
  /** @param {string} name */
  const option = (name) => {
    const toggle = () => (selected.has(name) ? selected.delete(name) : selected.add(name));
    return checkbox(h('code', visible(name)), { checked: selected.has(name), on: { change: toggle } });
  };
  dialog({
    heading: 'Choose columns',
    action: 'Apply',
    changes: false,
    fields: [
      h('p.quiet', 'These are the fields of the loaded records. With none selected, the list shows the whole value.'),
      h('div.choices', { role: 'group', 'aria-label': 'Fields' }, [...new Set([...chosen, ...suggestions(records), 'value'])].map(option)),
      field('Another field', input('other', { placeholder: '.items[2].sku' }), 'A path into the value, key.FIELD or header.NAME.'),
    ],
    act: async ({ other }) => {
      const columns = [...new Set([...selected, other.trim()])].filter(Boolean);
      if (columns.length > COLUMNS_MAX) throw new Error(`Choose at most ${COLUMNS_MAX} columns.`);
      await apply(columns);
    },
  });
};

/** The cells of one row.
 * @param {ListedRecord} record
 * @param {string[]} columns */
export const cells = (record, columns) =>
  columns.map((name, index) => {
    const text = record.columns?.[index] ?? null;
    const content = text === null ? h('i.quiet', '–') : line(text) || h('i.quiet', 'empty');
    return h('span.cell', { 'data-label': visible(name), title: text === null ? 'The record has no such field' : visible(text) }, content);
  });
