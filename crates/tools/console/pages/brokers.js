import { look, session } from './api.js';
import { h } from './dom.js';
import { bytes, count } from './format.js';
import { badge, mainColumn, meter, needsKeld, numeric, table, tally, title, to } from './parts.js';
import { settingsOf } from './topics.js';
import { slow } from './why.js';

const one = (visit, id) => {
  const inner = settingsOf(visit, `broker:${id}`);
  return {
    title: `Broker ${id}`,
    every: inner.every,
    async load(signal) {
      await inner.load(signal);
      this.command = inner.command;
    },
    view: () => [h('p.crumbs', h('a', { href: to('brokers') }, 'Brokers')), title(`Broker ${id}`), inner.view()],
  };
};

export const brokers = (visit) => {
  if (visit.parts[1]) return one(visit, visit.parts[1]);
  let [nodes, disks, quorum, requests, open] = [[], [], [], [], []];
  let disksError;
  return {
    title: 'Brokers',
    async load(signal) {
      const [known, dirs, voters, slowest, ongoing] = await Promise.all([
        look('brokers', { limit: 1000 }, signal),
        look('disks', { limit: 10_000 }, signal).catch((error) => ({ answer: [], error })),
        look('quorum', { limit: 1000 }, signal).catch(() => ({ answer: [] })),
        session.is_keld ? look('slow', { limit: 10 }, signal).catch(() => ({ answer: [] })) : { answer: [] },
        look('transactions', { state: 'Ongoing', limit: 20 }, signal).catch(() => ({ answer: [] })),
      ]);
      [nodes, disks, quorum, requests, open] = [known.answer, dirs.answer, voters.answer, slowest.answer, ongoing.answer];
      disksError = dirs.error?.message;
      this.command = known.command;
    },
    view: () => {
      const end = Math.max(0, ...quorum.map((row) => Number(row.end_offset)));
      const of = (row) => disks.filter((disk) => disk.broker === row.broker);
      // A broker that has not described its log directories has an unknown size.
      const sum = (rows, field) => (rows.length === 0 ? null : rows.reduce((all, row) => all + Number(row[field]), 0));
      return [
        title('Brokers'),
        table(
          [
            mainColumn('Broker', (row) => h('a', { href: to('brokers', row.broker) }, `Broker ${row.broker}`)),
            { name: 'Address', wide: true, of: (row) => `${row.host}:${row.port}` },
            { name: 'State', of: (row) => [row.fenced ? badge('critical', 'fenced') : badge('good', 'online'), row.controller && badge('note', 'controller')] },
            { name: 'Rack', of: (row) => row.rack ?? '–' },
            numeric('Replicas', (row) => count(sum(of(row), 'replicas'))),
            numeric('Size', (row) => bytes(sum(of(row), 'bytes'))),
          ],
          nodes,
          { label: 'Brokers', key: (row) => row.broker },
        ),
        h('h2', 'Log directories'),
        table(
          [
            mainColumn('Directory', (row) => h('code', row.directory)),
            tally('Broker', 'broker'),
            { name: 'State', of: (row) => (row.error ? badge('critical', row.error) : badge('good', 'online')) },
            tally('Replicas', 'replicas'),
            numeric('Size', (row) => bytes(row.bytes)),
            { name: 'Disk usage', wide: true, of: (row) => Number(row.total) > 0 && [meter(row.total - row.usable, row.total), h('span.quiet', ` ${bytes(row.usable)} free`)] },
          ],
          disks,
          { label: 'Log directories', empty: disksError ?? 'No broker has described its log directories.', key: (row) => `${row.broker}${row.directory}` },
        ),
        session.is_keld ? slow(requests) : needsKeld('The list of slow requests'),
        open.length > 0 && [
          h('h2', 'Open transactions'),
          table(
            [
              mainColumn('Transactional ID', (row) => row.id),
              numeric('Producer ID', (row) => String(row.producer_id)),
              { name: 'Coordinator', of: (row) => `Broker ${row.coordinator}` },
            ],
            open,
            { label: 'Open transactions', key: (row) => row.id },
          ),
        ],
        h('h2', 'Controller quorum'),
        table(
          [
            mainColumn('Node', (row) => `Node ${row.node}`),
            { name: 'Role', of: (row) => (row.leader ? badge('good', 'leader') : row.role) },
            numeric('Lag (records)', (row) => count(end - Number(row.end_offset))),
            tally('Epoch', 'epoch'),
          ],
          quorum,
          { label: 'Controller quorum', key: (row) => `${row.node}${row.role}`, empty: 'The controller quorum is unavailable. For details, run `keld cluster health`' },
        ),
      ];
    },
  };
};
