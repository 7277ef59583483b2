// Replicas on their way from one broker to another, and what would even brokers out.

import { look } from './api.js';
import { h } from './dom.js';
import { bytes, count, counted, duration, time } from './format.js';
import { badge, button, dialog, field, input, table, tile, title } from './parts.js';

// A plan looks at every partition: it is made anew only now and then, and when somebody asks for it.
const PLAN_EVERY = 60_000;
const SHOWN = 200;

export const moves = (visit) => {
  let [rows, total, run, plan, planned] = [[], 0, null, null, 0];
  const ids = (all) => all.join(', ') || '–';
  const start = () =>
    dialog({
      heading: 'Rebalance partitions?',
      action: 'Start rebalance',
      fields: [
        h('p', `${counted(plan.leaders_total + plan.moves_total, 'partition')} will be reassigned and ${bytes(plan.bytes)} copied. The rebalance continues if you close this page.`),
        field('Throttle', input('throttle', { type: 'number', min: 1, value: 50_000_000 }), 'Maximum replication rate per broker, in bytes per second.'),
      ],
      act: ({ throttle }) => visit.change('moves/start', { throttle: throttle || null }, 'Started the rebalance'),
    });
  const stop = () =>
    dialog({
      heading: 'Stop all reassignments?',
      action: 'Stop reassignments',
      danger: true,
      fields: [h('p', 'Reassignments in progress are cancelled. Completed reassignments are kept.')],
      act: () => visit.change('moves/stop', {}),
    });
  return {
    title: 'Reassignments',
    every: 2000,
    async load(signal) {
      const [moving, carried] = await Promise.all([look('moves', { limit: SHOWN }, signal), look('moves/run', {}, signal)]);
      const isOver = run?.running && !carried.answer?.running;
      [rows, total, run] = [moving.answer, moving.total, carried.answer];
      if (!plan || isOver || performance.now() - planned > PLAN_EVERY) {
        planned = performance.now();
        const told = await look('plan', { limit: SHOWN }, signal);
        plan = { leaders_total: told.answer.leaders.length, moves_total: told.answer.moves.length, ...told.answer };
        plan.command = told.command;
      }
      this.command = rows.length > 0 ? moving.command : plan.command;
    },
    view: () => {
      const changes = [...plan.leaders, ...plan.moves];
      const isMoving = rows.length > 0 || run?.running;
      return [
        title(
          'Reassignments',
          run?.running && badge('note', `started at ${time(run.since_ms).slice(11, 19)}${run.by ? ` by ${run.by}` : ''}`),
          isMoving ? button('Stop…', stop, { class: 'danger' }) : changes.length > 0 && button('Rebalance…', start, { class: 'primary' }),
        ),
        run && !run.running && h('p.lead', run.stopped ? 'The rebalance was stopped.' : run.refused ? `${run.refused}.` : `${counted(run.changed, 'partition')} reassigned, ${bytes(run.bytes)} copied.`),
        h('h2', 'In progress'),
        table(
          [
            { name: 'Partition', main: true, of: (row) => row.partition },
            { name: 'Adding replicas', of: (row) => ids(row.adding) },
            { name: 'Removing replicas', of: (row) => ids(row.removing) },
            { name: 'Size', number: true, of: (row) => bytes(row.bytes) },
            { name: 'Progress', of: (row) => row.copied_percent !== null && [h('progress', { max: 100, value: row.copied_percent, 'aria-label': 'Progress' }), ` ${row.copied_percent}%`] },
          ],
          rows,
          { label: 'In progress', key: (row) => row.partition, empty: run?.running ? 'Starting…' : 'No reassignments in progress.' },
        ),
        total > rows.length && h('p.quiet', `${count(total - rows.length)} more`),
        h('h2', 'Rebalance plan'),
        changes.length === 0
          ? h('p.empty', 'The cluster is balanced.')
          : [
              h('div.tiles', tile(plan.leaders_total + plan.moves_total === 1 ? 'partition' : 'partitions', count(plan.leaders_total + plan.moves_total)), tile('to copy', bytes(plan.bytes)), tile('minimum duration', duration(plan.seconds), null, `at ${bytes(plan.bytes_per_second)}/s per broker`)),
              table(
                [
                  { name: 'Partition', main: true, of: (row) => `${row.topic}-${row.partition}` },
                  { name: 'Current replicas', of: (row) => ids(row.from) },
                  { name: 'Proposed replicas', of: (row) => ids(row.to) },
                  { name: 'Size', number: true, of: (row) => bytes(row.bytes) },
                ],
                changes.slice(0, SHOWN),
                { label: 'Rebalance plan', key: (row) => `${row.topic}-${row.partition}` },
              ),
            ],
      ];
    },
  };
};
