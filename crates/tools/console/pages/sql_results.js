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

/** Lines over time if the first column has distinct times, bars if it has a few labels, or nothing.
 * @param {Result} result */
export const resultChart = ({ columns, rows }) => {
  const numbers = columns.flatMap(({ kind }, index) => (index > 0 && kind === 'number' ? [index] : [])).slice(0, SERIES_MAX);
  const isKeyed = new Set(rows.map((row) => row[0])).size === rows.length;
  if (numbers.length === 0 || rows.length < 2 || !isKeyed) return null;
  if (columns[0].kind === 'time') {
    const points = rows.map((row) => ({ time: parseTime(row[0] ?? ''), row })).filter(({ time }) => Number.isFinite(time));
    points.sort((one, other) => one.time - other.time);
    const series = numbers.map((index) => ({ label: columns[index].name, values: points.map(({ row }) => (row[index] === null ? null : Number(row[index]))) }));
    return chart({ title: series.map(({ label }) => label).join(', '), times: points.map(({ time }) => time), series, format: NUMBER.format });
  }
  const [index] = numbers;
  const values = rows.map((row) => Number(row[index]));
  if (rows.length > BARS_MAX || !values.every((value) => Number.isFinite(value) && value >= 0)) return null;
  const largest = Math.max(...values) || 1;
  const bars = rows.map((row, at) => [h('span', visible(row[0] ?? 'NULL')), h('span', h('i', { css: { '--share': `${(100 * values[at]) / largest}%` } })), h('span', row[index] ?? 'NULL')]);
  return h('figure.chart', h('figcaption', h('b', `${columns[index].name} by ${columns[0].name}`)), h('div.sql-bars', bars));
};
