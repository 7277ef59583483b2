import { chart } from './chart.js';
import { h } from './dom.js';
import { visible } from './format.js';
import { table } from './parts.js';

/**
 * @typedef {object} Result
 * @property {{ name: string, kind: 'number' | 'time' | 'text' }[]} columns
 * @property {(string | null)[][]} rows values as text, so that long numbers keep every digit
 */

const SERIES_MAX = 5;
const BARS_MAX = 30;
const NUMBER = new Intl.NumberFormat('en', { maximumFractionDigits: 4 });

/** A timestamp without a time zone is in UTC, but `Date.parse` would take it as local time.
 * @param {string} text */
const parseTime = (text) => Date.parse(/[T ][\d:.]+$/.test(text) ? `${text}Z` : text);

/** @param {Result} result */
export const resultTable = ({ columns, rows }) =>
  table(
    columns.map(({ name, kind }, index) => ({
      name,
      number: kind === 'number',
      of: (/** @type {Result['rows'][0]} */ row) => (row[index] === null ? h('span.quiet', 'NULL') : visible(row[index])),
    })),
    rows,
    { label: 'Query result', empty: 'No rows.' },
  );

/** The indexes of the numeric columns after the first.
 * @param {Result} result */
const numbersOf = ({ columns }) => columns.flatMap(({ kind }, index) => (index > 0 && kind === 'number' ? [index] : []));

/** Lines over the times in the first column: one per numeric column, or per label in the second.
 * @param {Result} result
 * @returns {Element | string} the chart, or why the result has none */
export const lineChart = (result) => {
  const { columns, rows } = result;
  const numbers = numbersOf(result);
  if (columns[0].kind !== 'time' || numbers.length === 0) return 'A line chart needs a timestamp or a date as its first column, and then numbers.';

  /** @type {Map<string, Map<number, number | null>>} */
  const lines = new Map();
  const isLabelled = columns.length === 3 && columns[1].kind === 'text';
  for (const row of rows) {
    const time = parseTime(row[0] ?? '');
    for (const index of Number.isFinite(time) ? numbers : []) {
      const label = isLabelled ? visible(row[1] ?? 'NULL') : columns[index].name;
      const points = lines.get(label) ?? new Map();
      if (points.has(time)) return 'A line chart needs one row for each time, or for each time and label.';
      lines.set(label, points.set(time, row[index] === null ? null : Number(row[index])));
    }
  }

  const times = [...new Set([...lines.values()].flatMap((points) => [...points.keys()]))].sort((one, other) => one - other);
  // A label keeps its colour when the rows come in another order.
  const labels = isLabelled ? [...lines.keys()].sort() : [...lines.keys()];
  const series = labels.slice(0, SERIES_MAX).map((label) => ({ label, values: times.map((time) => lines.get(label)?.get(time) ?? null) }));
  const note = labels.length > SERIES_MAX ? `Only ${SERIES_MAX} of ${labels.length} lines are drawn` : undefined;
  return chart({ title: numbers.slice(0, SERIES_MAX).map((index) => columns[index].name).join(', '), note, times, series, format: NUMBER.format });
};

/** A bar for each row: its first column, and its first number after that.
 * @param {Result} result
 * @returns {Element | string} the chart, or why the result has none */
export const barChart = (result) => {
  const { columns, rows } = result;
  const [index] = numbersOf(result);
  const values = rows.map((row) => Number(row[index]));
  if (index === undefined || rows.length > BARS_MAX || !values.every((value) => Number.isFinite(value) && value >= 0)) return `A bar chart needs at most ${BARS_MAX} rows, each with a label and a number that is not negative.`;

  const largest = Math.max(...values) || 1;
  const bars = rows.map((row, at) => [h('span', visible(row[0] ?? 'NULL')), h('span', h('i', { css: { '--share': `${(100 * values[at]) / largest}%` } })), h('span', row[index] ?? 'NULL')]);
  return h('figure.chart', h('figcaption', h('b', `${columns[index].name} by ${columns[0].name}`)), h('div.sql-bars', bars));
};

/** Lines over time if the first column has times, bars if it has a few distinct labels, or nothing.
 * @param {Result} result */
export const resultChart = (result) => {
  const { columns, rows } = result;
  if (rows.length < 2) return null;
  const isKeyed = new Set(rows.map((row) => row[0])).size === rows.length;
  const drawn = columns[0].kind === 'time' ? lineChart(result) : isKeyed && barChart(result);
  return drawn instanceof Element ? drawn : null;
};
