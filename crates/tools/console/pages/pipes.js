import { Trouble, look } from './api.js';
import { h } from './dom.js';
import { time } from './format.js';
import { anchor, badge, button, dialog, mainColumn, table, tally, title, to } from './parts.js';

const pipeForm = async (visit, found) => (await import('./pipe_form.js')).pipeForm(visit, found);

const state = (word) => badge({ running: 'good', paused: 'quiet', failed: 'critical' }[word] ?? 'warning', word);

const activity = ({ pipe, settings, activity: totals }) => [
  h('h2', 'Activity'),
  table(
    [
      tally('Records in', 'records_in'),
      tally('Records out', 'records_out'),
      tally('Per second', 'per_second'),
      ...(settings.from ? [tally('Lag', 'lag')] : []),
      ...(totals.files === null ? [] : [tally('Files', 'files'), tally('Lag in bytes', 'lag_bytes'), tally('Unparsed lines', 'unparsed')]),
      { name: '', of: () => h('a', { href: to('flow', { name: `pipe:${pipe}` }) }, 'Show flow') },
    ],
    [totals],
    { label: 'Activity' },
  ),
  totals.steps.length > 0 && [
    h('h2', 'Transforms'),
    table([mainColumn('Step', (row) => row.step), tally('Records', 'records'), tally('Misses', 'misses')], totals.steps, { label: 'Matches of each step' }),
  ],
];

const tableState = (word) => badge({ current: 'good', copying: 'quiet', failed: 'critical' }[word] ?? 'warning', word);

const tables = (rows) =>
  rows.length > 0 && [
    h('h2', 'Tables'),
    table([mainColumn('Table', (row) => row.table), { name: 'State', of: (row) => tableState(row.state) }, { name: 'Reason', of: (row) => row.reason }], rows, {
      label: 'Tables',
      key: (row) => row.topic,
    }),
  ];

export const pipes = (visit) => {
  let rows = [];
  return {
    title: 'Pipes',
    async load(signal) {
      const found = await look('pipes', { limit: 1000 }, signal);
      rows = found.answer ?? [];
      this.command = found.command;
    },
    view: () => [
      title('Pipes', button('Create pipe', () => pipeForm(visit), { class: 'primary' })),
      h('p.lead', 'A pipe is a built-in connector that moves data between topics and other systems.'),
      table(
        [
          mainColumn('Pipe', (row) => anchor('pipes', row.pipe)),
          { name: 'State', of: (row) => state(row.state) },
          { name: 'Source', of: (row) => row.from },
          { name: 'Destination', of: (row) => row.to },
          tally('Written', 'written'),
          tally('Dropped', 'shed'),
          tally('Errors', 'errors'),
          { name: '', of: (row) => row.what_is_wrong },
        ],
        rows,
        { label: 'Pipes', key: (row) => row.pipe, empty: 'No pipes. Create one with `keld pipe create web -c source=http`' },
      ),
    ],
  };
};

export const pipe = (visit) => {
  const [, name] = visit.parts;
  let found = null;
  const remove = () =>
    dialog({
      heading: `Delete pipe ${name}?`,
      action: 'Delete',
      danger: true,
      fields: [h('p', 'This stops the pipe and deletes its configuration. Its topics are kept.')],
      act: async () => {
        await visit.change('pipes/delete', { pipe: name });
        visit.go('pipes');
      },
    });
  return {
    title: name,
    every: 3000,
    async load(signal) {
      const told = await look('pipe', { pipe: name }, signal);
      // The command also explains a connector.
      if (told.answer.pipe !== name) throw new Trouble(`There is no pipe ${name}.`, null, 404);
      found = told.answer;
      this.command = told.command;
    },
    view: () => [
      h('p.crumbs', h('a', { href: to('pipes') }, 'Pipes')),
      title(
        name,
        state(found.state),
        found.state === 'paused'
          ? button('Resume', () => visit.change('pipes/resume', { pipe: name }))
          : button('Pause', () => visit.change('pipes/pause', { pipe: name })),
        button('Edit…', () => pipeForm(visit, found)),
        button('Delete', remove, { class: 'danger' }),
      ),
      found.what_is_wrong && h('article.finding.warning', h('h3', found.what_is_wrong)),
      activity(found),
      tables(found.tables),
      h('h2', 'Nodes'),
      table(
        [
          mainColumn('Node', (row) => row.node),
          { name: 'State', of: (row) => state(row.state) },
          { name: 'Since', of: (row) => h('span.when', time(row.since)) },
          tally('Restarts', 'restarts'),
          { name: 'Listen address', of: (row) => row.at.join(', ') },
        ],
        found.nodes,
        { label: 'Nodes', key: (row) => row.node, empty: 'No node is running this pipe. Pipes run on nodes with `keld.pipes.enable=true`' },
      ),
      h('h2', 'Events'),
      table(
        [
          mainColumn(found.settings.from ? 'Topic' : 'Class', (row) => row.class),
          { name: 'Node', of: (row) => row.node },
          tally('Written', 'written'),
          tally('Dropped', 'shed'),
          tally('Errors', 'errors'),
        ],
        found.counts,
        { label: 'Events', key: (row) => `${row.class}${row.node}`, empty: 'No events yet.' },
      ),
      h('h2', 'Configuration'),
      h('div.detail', h('pre', Object.entries(found.settings).map((pair) => pair.join('=')).join('\n'))),
      found.kept && h('h2', 'Kept from an earlier release'),
      found.kept && h('div.detail', h('pre', Object.entries(found.kept).map((pair) => pair.join('=')).join('\n'))),
      h('p.quiet', 'Failed records go to the dead-letter topic ', anchor('topics', found.errors_topic), '.'),
    ],
  };
};
