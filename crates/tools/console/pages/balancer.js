import { h } from './dom.js';
import { bytes, count, time } from './format.js';
import { badge, button, dialog, field, findings, mainColumn, numeric, select, table, tally } from './parts.js';

/**
 * @typedef {{ topic: string, partition: number, from: number[], to: number[], bytes: number, reason: string }} Move
 * @typedef {{ broker: number, rack: string | null, state: string, disk_bytes: number | null, replicas: number, leaders: number, bytes_per_second: number | null }} Load
 * @typedef {object} Status the response of `api/balancer`
 * @property {number} elected
 * @property {string} mode
 * @property {string} state
 * @property {string} message
 * @property {Load[]} brokers
 * @property {Move[]} plan
 * @property {number} planned_moves
 * @property {number} planned_bytes
 * @property {Move[]} moving
 * @property {number | null} throttle
 * @property {number | null} produce_p99_ms
 * @property {number | null} baseline_p99_ms
 * @property {{ at_ms: number, change: Move }[]} recent
 * @property {{ message: string, remedy: string, endangers_data: boolean }[]} problems
 */

const MODES = [
  ['off', 'off: plan nothing'],
  ['advise', 'advise: show the plan'],
  ['on', 'on: execute the plan'],
];

/** @type {Record<string, string>} */
const STATE_KINDS = { balanced: 'good', advising: 'note', moving: 'note', holding: 'note', obstructed: 'warning' };

/** @type {Record<string, string>} */
const BROKER_KINDS = { up: 'good', down: 'warning', flapping: 'warning', dead: 'critical' };

/** @param {Move} move */
export const partitionOf = (move) => `${move.topic}-${move.partition}`;

/** The columns of a table of moves.
 * @template Row
 * @param {(row: Row) => Move} move
 * @returns {import('./parts.js').Column<Row>[]} */
export const moveColumns = (move) => [
  mainColumn('Partition', (row) => h('span.together', partitionOf(move(row)))),
  { name: 'Replicas', of: (row) => h('span.together', `${move(row).from.join(', ')} → ${move(row).to.join(', ')}`) },
  numeric('To copy', (row) => bytes(move(row).bytes)),
  { name: 'Reason', wide: true, of: (row) => h('span.reason', move(row).reason) },
];

/** A value with a bar that compares it with the other brokers'.
 * @param {Load[]} loads
 * @param {(load: Load) => number | null} of
 * @param {(value: number) => string} format */
const compared = (loads, of, format) => {
  const most = Math.max(1, ...loads.map((load) => of(load) ?? 0));
  return (/** @type {Load} */ load) => {
    const value = of(load);
    if (value === null) return h('span.quiet', 'unknown');
    const bar = h('span', { css: { width: `${((value / most) * 100).toFixed(1)}%` } });
    return h('span.compared', h('span.meter', { 'aria-hidden': 'true' }, bar), format(value));
  };
};

/** @param {Load[]} loads */
const loadTable = (loads) =>
  table(
    [
      mainColumn('Broker', (load) => `${load.broker}${load.rack ? ` (${load.rack})` : ''}`),
      { name: 'State', of: (load) => badge(BROKER_KINDS[load.state] ?? 'quiet', load.state, null) },
      { name: 'Disk use', of: compared(loads, (load) => load.disk_bytes, bytes) },
      { name: 'Leaders', of: compared(loads, (load) => load.leaders, count) },
      { name: 'Traffic', of: compared(loads, (load) => load.bytes_per_second, (value) => `${bytes(value)}/s`) },
      tally('Replicas', 'replicas'),
    ],
    loads,
    { label: 'Load of the brokers', key: (load) => load.broker },
  );

/** The state of self-balancing, with the button that changes its mode.
 * @param {Status} status
 * @param {(mode: string) => unknown} setMode */
export const balancerState = (status, setMode) => {
  const change = () =>
    dialog({
      heading: 'Self-balancing mode',
      action: 'Set mode',
      fields: [field('Mode', select('mode', MODES, status.mode), 'Applies to the whole cluster at once. Moves in flight always finish.')],
      act: ({ mode }) => setMode(mode),
    });
  const latency = status.produce_p99_ms !== null && status.baseline_p99_ms !== null ? ` Produce p99 is ${status.produce_p99_ms} ms, usually ${status.baseline_p99_ms} ms.` : '';
  const sentence = `${status.message.charAt(0).toUpperCase()}${status.message.slice(1)}.`;
  return [
    h(
      'div.balancer',
      h('p', badge(STATE_KINDS[status.state] ?? 'quiet', `mode ${status.mode}`, `Runs on broker ${status.elected}`), ' ', sentence),
      button('Change mode…', change),
    ),
    status.throttle !== null && h('p.quiet', `Throttled to ${bytes(status.throttle)}/s per broker.${latency}`),
    findings(status.problems.map((it) => ({ level: it.endangers_data ? 'warning' : 'note', what: it.message, do: it.remedy }))),
    status.brokers.length > 0 && loadTable(status.brokers),
  ];
};

/** The moves that self-balancing has finished.
 * @param {Status} status */
export const recentMoves = ({ recent }) => {
  /** @type {import('./parts.js').Column<Status['recent'][number]>[]} */
  const columns = moveColumns((row) => row.change);
  const named = columns.map((column) => (column.name === 'To copy' ? { ...column, name: 'Copied' } : column));
  named.splice(1, 0, { name: 'Finished', of: (row) => time(row.at_ms).slice(11, 19) });
  return recent.length > 0 && [h('h2', 'Recent moves'), table(named, recent, { label: 'Recent moves' })];
};
