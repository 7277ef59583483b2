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
      heading: 'Even the brokers out?',
      action: 'Begin',
      fields: [
        h('p', `${counted(plan.leaders_total + plan.moves_total, 'partition')} ${plan.leaders_total + plan.moves_total === 1 ? 'changes' : 'change'}, and ${bytes(plan.bytes)} are copied. It goes on when this page is closed.`),
        field('At most', input('throttle', { type: 'number', min: 1, value: 50_000_000 }), 'bytes a second at each broker; producers and consumers get the rest'),
      ],
      act: ({ throttle }) => visit.change('moves/start', { throttle: throttle || null }, 'Begun'),
    });
  const stop = () =>
    dialog({
      heading: 'Stop?',
      action: 'Stop it',
      danger: true,
      fields: [h('p', 'Partitions that are on their way stay where they were; what has arrived stays there.')],
      act: () => visit.change('moves/stop', {}),
    });
  return {
    title: 'Moves',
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
          'Moves',
          run?.running && badge('note', `begun at ${time(run.since_ms).slice(11, 19)}${run.by ? ` by ${run.by}` : ''}`),
          isMoving ? button('Stop', stop, { class: 'danger' }) : changes.length > 0 && button('Begin…', start, { class: 'primary' }),
        ),
        run && !run.running && h('p.lead', run.stopped ? 'It was stopped.' : run.refused ? `${run.refused}.` : `${counted(run.changed, 'partition')} moved, ${bytes(run.bytes)} copied.`),
        h('h2', 'Under way'),
        table(
          [
            { name: 'Partition', main: true, of: (row) => row.partition },
            { name: 'To', of: (row) => ids(row.adding) },
            { name: 'Away from', of: (row) => ids(row.removing) },
            { name: 'Size', number: true, of: (row) => bytes(row.bytes) },
            { name: 'Copied', of: (row) => row.copied_percent !== null && [h('progress', { max: 100, value: row.copied_percent, 'aria-label': 'Copied' }), ` ${row.copied_percent} %`] },
          ],
          rows,
          { label: 'Under way', key: (row) => row.partition, empty: run?.running ? 'It begins in a moment.' : 'Nothing is being moved.' },
        ),
        total > rows.length && h('p.quiet', `${count(total - rows.length)} more`),
        h('h2', 'What would make brokers hold about as much each'),
        changes.length === 0
          ? h('p.empty', 'They do: there is nothing to move.')
          : [
              h('div.tiles', tile('partitions', count(plan.leaders_total + plan.moves_total)), tile('to copy', bytes(plan.bytes)), tile('at least', duration(plan.seconds), null, `at ${bytes(plan.bytes_per_second)}/s a broker`)),
              table(
                [
                  { name: 'Partition', main: true, of: (row) => `${row.topic}-${row.partition}` },
                  { name: 'From', of: (row) => ids(row.from) },
                  { name: 'To', of: (row) => ids(row.to) },
                  { name: 'Size', number: true, of: (row) => bytes(row.bytes) },
                ],
                changes.slice(0, SHOWN),
                { label: 'Plan', key: (row) => `${row.topic}-${row.partition}` },
              ),
            ],
      ];
    },
  };
};
