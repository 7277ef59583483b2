import { look, session } from './api.js';
import { chart } from './chart.js';
import { h } from './dom.js';
import { bytes, count, time } from './format.js';
import { anchor, findings, icon, mainColumn, needsKeld, numeric, table, tally } from './parts.js';

const UNITS = {
  written: 'records produced per minute',
  lag: 'consumer lag (records)',
  quota_percent: 'quota usage (%)',
  sync_us: 'fsync latency (µs)',
  received: 'bytes received per minute',
  sent: 'bytes sent per minute',
  out_of_sync: 'under-replicated partitions',
};

const curve = ({ figure, unit, from_ms: from, step_ms: step, values }) => {
  const name = UNITS[figure] ?? unit;
  const format = name.startsWith('bytes') ? bytes : count;
  const times = values.map((_, index) => from + index * step);
  const peak = Math.max(...values);
  const note = `now ${format(values.at(-1))}, peak ${format(peak)} at ${time(times[values.indexOf(peak)]).slice(11, 16)}`;
  const title = name.startsWith('fsync') ? name : name[0].toUpperCase() + name.slice(1);
  return chart({ title, note, times, format, series: [{ label: title, values }] });
};

export const day = (days, only) => {
  const drawn = (days ?? []).filter((one) => (only ? only.includes(one.figure) : true) && one.values.some((value) => value > 0));
  return drawn.length > 0 && [h('h2', 'Last 24 hours'), h('div.charts', drawn.map(curve))];
};

export const causes = (all) => findings(all.map((cause) => ({ ...cause, what: cause.since_ms ? `${cause.what}; since ${time(cause.since_ms).slice(0, 19)}` : cause.what })), () => 'warning');

const PARTS = { queue: 'request queue', handled: 'CPU', disk: 'disk', replicas: 'replication', store: 'object store', others: 'other nodes', data: 'waiting for records', quota: 'throttling', sent: 'sending the response' };

const spent = (parts) =>
  Object.entries(parts)
    .filter(([, ms]) => ms >= 0.5)
    .sort(([, one], [, other]) => other - one)
    .map(([name, ms]) => `${PARTS[name] ?? name} ${count(Math.round(ms))} ms`)
    .join(', ');

export const slow = (requests) =>
  requests?.length > 0 && [
    h('h2', 'Slowest requests in the last hour'),
    table(
      [
        mainColumn('Request', (row) => row.api),
        numeric('Latency', (row) => `${count(Math.round(row.delay_ms))} ms`),
        { name: 'Breakdown', of: (row) => spent(row.spent_ms) },
        { name: 'Client', of: (row) => row.client || row.user },
        { name: 'Topics', of: (row) => row.topics.map((topic, place) => [place > 0 && ', ', anchor('topics', topic)]) },
        { name: 'Time', of: (row) => time(row.at_ms).slice(0, 19) },
        tally('Broker', 'broker'),
      ],
      requests,
      { label: 'Slowest requests', key: (row) => `${row.broker} ${row.at_ms} ${row.api} ${row.took_ms}` },
    ),
  ];

export const whyOf = (visit, name) => {
  if (!session.is_keld) return { view: () => needsKeld('Diagnosing latency and throughput', 'The Partitions and Consumer groups tabs show replication and lag.') };
  let found = null;
  return {
    every: 10_000,
    async load(signal) {
      const told = await look('why', { name, is: 'topic', watch: 1 }, signal);
      found = told.answer;
      this.command = told.command.replace(' --watch=1', '');
    },
    view: () => [
      found.causes.length > 0
        ? causes(found.causes)
        : h('div.verdict.good', icon('good'), h('div', h('h2', 'No bottlenecks found'), h('p', found.summary))),
      slow(found.slow),
      day(found.day),
    ],
  };
};
