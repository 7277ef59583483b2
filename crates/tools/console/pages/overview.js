// Whether all is well, in words, and what to do where it is not.

import { look } from './api.js';
import { h } from './dom.js';
import { bytes, count, counted, rate } from './format.js';
import { findings, icon, table, tile, to } from './parts.js';
import { day } from './why.js';

export const overview = (visit) => {
  let health;
  let busy = null;
  let days = null;
  const traffic = async (signal) => {
    const found = await look('usage', { over: 1, sort: '-records_per_s', limit: 6 }, signal);
    busy = found.answer;
    visit.draw();
  };
  const past = async (signal) => {
    const found = await look('why', { watch: 0 }, signal);
    days = found.answer.day;
    visit.draw();
  };
  const verdict = () => {
    const open = health.findings.filter((finding) => finding.level !== 'note');
    const isCritical = open.some((finding) => finding.level === 'critical');
    if (health.healthy) return h('div.verdict.good', icon('good'), h('div', h('h1', 'The cluster is healthy'), h('p', 'No offline or under-replicated partitions.')));
    const kind = isCritical ? 'critical' : 'warning';
    const text = isCritical ? 'Some clients cannot produce or consume.' : 'Clients can produce and consume, but another failure could cause an outage.';
    return h(`div.verdict.${kind}`, icon(kind), h('div', h('h1', `${counted(open.length, 'problem')} found`), h('p', text)));
  };
  return {
    title: 'Overview',
    async load(signal) {
      const found = await look('health', {}, signal);
      health = found.answer;
      this.command = found.command;
      // Comes a moment later, and nobody waits for it.
      traffic(signal).catch(() => {});
      past(signal).catch(() => {});
    },
    view: () => {
      const { quorum, fenced } = health;
      const voters = quorum ? `leader: node ${quorum.leader}` : 'unavailable';
      return [
        verdict(),
        findings(health.findings),
        h(
          'div.tiles',
          tile(health.brokers === 1 ? 'broker' : 'brokers', count(health.brokers), to('brokers'), fenced > 0 ? `${count(fenced)} fenced` : 'all online'),
          tile(health.topics === 1 ? 'topic' : 'topics', count(health.topics), to('topics')),
          tile(health.partitions === 1 ? 'partition' : 'partitions', count(health.partitions), to('topics')),
          tile(quorum?.voters.length === 1 ? 'quorum voter' : 'quorum voters', count(quorum?.voters.length), to('brokers'), voters),
        ),
        day(days, ['written', 'received', 'sent', 'out_of_sync']),
        busy && [
          h('h2', 'Busiest topics'),
          table(
            [
              { name: 'Topic', main: true, of: (row) => h('a', { href: to('topics', row.topic) }, row.topic) },
              { name: 'Produce rate', number: true, of: (row) => rate(row.records_per_s) },
              { name: 'Growth', number: true, of: (row) => (row.bytes_per_s === null ? '–' : `${bytes(row.bytes_per_s)}/s`) },
              { name: 'Records', number: true, of: (row) => count(row.records) },
              { name: 'Size', number: true, of: (row) => bytes(row.bytes) },
            ],
            busy,
            { label: 'Busiest topics', key: (row) => row.topic, empty: 'No topics. Create one with `keld topic create greetings`' },
          ),
        ],
      ];
    },
  };
};
