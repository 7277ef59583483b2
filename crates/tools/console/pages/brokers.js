// Brokers with their disks, and the quorum behind them.

import { look } from './api.js';
import { h } from './dom.js';
import { bytes, count } from './format.js';
import { badge, meter, table, title, to } from './parts.js';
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
  return {
    title: 'Brokers',
    async load(signal) {
      const [known, dirs, voters, slowest, ongoing] = await Promise.all([
        look('brokers', { limit: 1000 }, signal),
        look('disks', { limit: 10_000 }, signal),
        look('quorum', { limit: 1000 }, signal).catch(() => ({ answer: [] })),
        look('slow', { limit: 10 }, signal).catch(() => ({ answer: [] })),
        look('transactions', { state: 'Ongoing', limit: 20 }, signal).catch(() => ({ answer: [] })),
      ]);
      [nodes, disks, quorum, requests, open] = [known.answer, dirs.answer, voters.answer, slowest.answer, ongoing.answer];
      this.command = known.command;
    },
    view: () => {
      const end = Math.max(0, ...quorum.map((row) => Number(row.end_offset)));
      const of = (row) => disks.filter((disk) => disk.broker === row.broker);
      const sum = (rows, field) => rows.reduce((all, row) => all + Number(row[field]), 0);
      return [
        title('Brokers'),
        table(
          [
            { name: 'Broker', main: true, of: (row) => h('a', { href: to('brokers', row.broker) }, `Broker ${row.broker}`) },
            { name: 'Address', of: (row) => `${row.host}:${row.port}` },
            { name: 'State', of: (row) => [row.fenced ? badge('critical', 'fenced') : badge('good', 'alive'), row.controller && badge('note', 'controller')] },
            { name: 'Rack', of: (row) => row.rack ?? '–' },
            { name: 'Replicas', number: true, of: (row) => count(sum(of(row), 'replicas')) },
            { name: 'Data', number: true, of: (row) => bytes(sum(of(row), 'bytes')) },
          ],
          nodes,
          { label: 'Brokers', key: (row) => row.broker },
        ),
        h('h2', 'Disks'),
        table(
          [
            { name: 'Directory', main: true, of: (row) => h('code', row.directory) },
            { name: 'Broker', number: true, of: (row) => count(row.broker) },
            { name: 'State', of: (row) => (row.error ? badge('critical', row.error) : badge('good', 'online')) },
            { name: 'Replicas', number: true, of: (row) => count(row.replicas) },
            { name: 'Data', number: true, of: (row) => bytes(row.bytes) },
            { name: 'Volume', of: (row) => Number(row.total) > 0 && [meter(row.total - row.usable, row.total), h('span.quiet', ` ${bytes(row.usable)} free`)] },
          ],
          disks,
          { label: 'Disks', key: (row) => `${row.broker}${row.directory}` },
        ),
        slow(requests),
        open.length > 0 && [
          h('h2', 'Open transactions'),
          table(
            [
              { name: 'Transactional id', main: true, of: (row) => row.id },
              { name: 'Producer', number: true, of: (row) => String(row.producer_id) },
              { name: 'Coordinator', of: (row) => `Broker ${row.coordinator}` },
            ],
            open,
            { label: 'Open transactions', key: (row) => row.id },
          ),
        ],
        h('h2', 'Quorum'),
        table(
          [
            { name: 'Node', main: true, of: (row) => `Node ${row.node}` },
            { name: 'Part', of: (row) => (row.leader ? badge('good', 'leads') : row.role) },
            { name: 'Records behind', number: true, of: (row) => count(end - Number(row.end_offset)) },
            { name: 'Epoch', number: true, of: (row) => count(row.epoch) },
          ],
          quorum,
          { label: 'Quorum', key: (row) => `${row.node}${row.role}`, empty: 'The quorum does not answer: `keld cluster health` says more.' },
        ),
      ];
    },
  };
};
