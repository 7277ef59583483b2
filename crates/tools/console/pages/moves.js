import { look, session } from './api.js';
import { balancerState, moveColumns, partitionOf, recentMoves } from './balancer.js';
import { h } from './dom.js';
import { bytes, count, counted, duration, time } from './format.js';
import { badge, button, dialog, field, input, mainColumn, needsKeld, numeric, remedy, table, tile, title } from './parts.js';

// A manual plan looks at every partition, so it is renewed only now and then.
const PLAN_EVERY = 60_000;
const SHOWN = 200;

const advisedPlan = (status) => ({ advised: true, leaders: [], leaders_total: 0, moves: status.plan, moves_total: status.planned_moves, bytes: status.planned_bytes, notes: [] });

export const moves = (visit) => {
  let [rows, total, run, plan, planned] = [[], 0, null, null, 0];
  let [status, statusError] = [null, null];
  const ids = (all) => all.join(', ') || '–';
  const start = () => {
    const { advised, notes } = plan;
    dialog({
      heading: 'Rebalance partitions?',
      action: 'Start rebalance',
      fields: [
        h('p', `${counted(plan.leaders_total + plan.moves_total, 'partition')} will be reassigned and ${bytes(plan.bytes)} copied. The rebalance continues if you close this page.`),
        notes.map((note) => h('p', 'Note: ', remedy(note))),
        field('Throttle', input('throttle', { type: 'number', min: 1, value: 50_000_000 }), 'Maximum replication rate per broker, in bytes per second.'),
      ],
      act: ({ throttle }) => visit.change('moves/start', { throttle: throttle || null, ...(advised && { advised }) }, 'Started the rebalance'),
    });
  };
  // The rest of the page works without this permission.
  const loadStatus = (signal) =>
    look('balancer', {}, signal).then(
      (told) => {
        [status, statusError] = [told.answer, null];
        return told;
      },
      (error) => {
        if (signal?.aborted) throw error;
        [status, statusError] = [null, error.message];
      },
    );
  const stop = () =>
    dialog({
      heading: 'Stop all reassignments?',
      action: 'Stop reassignments',
      danger: true,
      fields: [
        h('p', 'Reassignments in progress are cancelled. Completed reassignments are kept.'),
        status?.mode === 'on' && h('p', 'Self-balancing pauses for its settle period, and then plans again. To stop it for good, change its mode.'),
      ],
      act: () => visit.change('moves/stop', {}),
    });
  return {
    title: 'Reassignments',
    every: 2000,
    async load(signal) {
      const [moving, carried, balancer] = await Promise.all([look('moves', { limit: SHOWN }, signal), look('moves/run', {}, signal), session.is_keld && loadStatus(signal)]);
      const isOver = run?.running && !carried.answer?.running;
      [rows, total, run] = [moving.answer, moving.total, carried.answer];
      if (status?.mode === 'on' || status?.state === 'advising') {
        plan = { ...advisedPlan(status), command: balancer.command };
      } else if (!plan || plan.advised || isOver || performance.now() - planned > PLAN_EVERY) {
        planned = performance.now();
        const told = await look('plan', { limit: SHOWN }, signal);
        plan = { leaders_total: told.answer.leaders.length, moves_total: told.answer.moves.length, ...told.answer };
        plan.command = told.command;
      }
      this.command = rows.length > 0 ? moving.command : plan.command;
    },
    view: () => {
      const changes = [...plan.leaders, ...plan.moves];
      const reasons = new Map(status?.moving.map((move) => [partitionOf(move), move.reason]));
      const isMoving = rows.length > 0 || run?.running;
      return [
        title(
          'Reassignments',
          run?.running && badge('note', `started at ${time(run.since_ms).slice(11, 19)}${run.by ? ` by ${run.by}` : ''}`),
          isMoving ? button('Stop…', stop, { class: 'danger' }) : changes.length > 0 && status?.mode !== 'on' && button('Rebalance…', start, { class: 'primary' }),
        ),
        run && !run.running && h('p.lead', run.stopped ? 'The rebalance was stopped.' : run.refused ? `${run.refused}.` : `${counted(run.changed, 'partition')} reassigned, ${bytes(run.bytes)} copied.`),
        h('h2', 'Self-balancing'),
        status ? balancerState(status, (mode) => visit.change('balancer/mode', { mode })) : statusError ? h('p.quiet', statusError) : needsKeld('Self-balancing', 'The manual rebalance below works on any cluster.'),
        h('h2', 'In progress'),
        table(
          [
            mainColumn('Partition', (row) => row.partition),
            { name: 'Adding replicas', of: (row) => ids(row.adding) },
            { name: 'Removing replicas', of: (row) => ids(row.removing) },
            numeric('Size', (row) => bytes(row.bytes)),
            { name: 'Progress', of: (row) => row.copied_percent !== null && [h('progress', { max: 100, value: row.copied_percent, 'aria-label': 'Progress' }), ` ${row.copied_percent}%`] },
            ...(reasons.size > 0 ? [{ name: 'Reason', wide: true, of: (row) => h('span.reason', reasons.get(row.partition) ?? 'manual') }] : []),
          ],
          rows,
          { label: 'In progress', key: (row) => row.partition, empty: run?.running ? 'Starting…' : 'No reassignments in progress.' },
        ),
        total > rows.length && h('p.quiet', `${count(total - rows.length)} more`),
        h('h2', 'Rebalance plan'),
        changes.length === 0
          ? h('p.empty', plan.advised || plan.notes.length > 0 ? 'No moves are planned.' : 'The cluster is balanced.')
          : [
              !plan.advised && status?.brokers.length > 0 && h('p.quiet', 'This is a manual plan. Unlike self-balancing, it also evens out small differences and fills drained brokers.'),
              h(
                'div.tiles',
                tile(plan.leaders_total + plan.moves_total === 1 ? 'partition' : 'partitions', count(plan.leaders_total + plan.moves_total)),
                tile('to copy', bytes(plan.bytes)),
                !plan.advised && tile('minimum duration', duration(plan.seconds), null, `at ${bytes(plan.bytes_per_second)}/s per broker`),
              ),
              table(moveColumns((row) => row), changes.slice(0, SHOWN), { label: 'Rebalance plan', key: partitionOf }),
            ],
        plan.notes.map((note) => h('p.quiet', 'Note: ', remedy(note))),
        status && recentMoves(status),
      ];
    },
  };
};
