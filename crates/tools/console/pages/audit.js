import { Trouble, records } from './api.js';
import { h } from './dom.js';
import { count, counted, time, zone } from './format.js';
import { badge, button, filter, mainColumn, remedy, table, title, to } from './parts.js';

const TOPIC = '_keld_audit';
const LIMIT = 100;

const KINDS = { change: 'note', refusal: 'critical', login: 'quiet', use: 'quiet', dropped: 'warning' };

// The words that a row shows, and its record does not have.
const BADGES = new Map([['denied', 'denied|"allowed":false'], ['failed', 'failed|"error":"']]);

const what = (event) => {
  const changes = (event.changes ?? []).map(({ name, before, after }) => `${name}: ${before ?? 'unset'} → ${after ?? 'unset'}`);
  return [event.api, event.resource_type?.toLowerCase(), event.resource, ...changes].filter(Boolean).join(' · ');
};

export const page = (visit) => {
  let [events, next, isThere] = [[], null, true];
  const read = async (after, signal) => {
    const found = [];
    const match = visit.given.match ?? '';
    const find = match.split(/\s+/).filter(Boolean).map((word) => BADGES.get(word.toLowerCase()) ?? word.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'));
    let [trouble, following] = [null, null];
    await records(
      { topic: TOPIC, count: LIMIT, after, find, ignore_case: true, raw: true },
      {
        records: (piece) => {
          following = piece.next;
          found.push(...piece.records);
        },
        trouble: (told) => { trouble = told; },
      },
      signal,
    );
    if (trouble && trouble.code !== 'UNKNOWN_TOPIC_OR_PARTITION') throw new Trouble(trouble.error, trouble.hint, 422, trouble.code);
    isThere = !trouble;
    // A second click has loaded the same events.
    if (after && after !== next) return;
    next = following;
    const parsed = found.map((record) => {
      try {
        return { ...JSON.parse(record.value), at: record };
      } catch {
        return { event: 'unreadable', at: record };
      }
    });
    events = after ? [...events, ...parsed] : parsed;
  };
  return {
    title: 'Audit log',
    every: 10_000,
    command: `keld consume ${TOPIC} --last ${LIMIT}`,
    async load(signal) {
      // Who reads on in older ones is not brought back.
      if (events.length <= LIMIT) await read(null, signal);
    },
    view: () => [
      title('Audit log'),
      !isThere
        ? h('p.empty', remedy('The audit log is disabled. To enable it, set `keld.audit.topic.enable=true` on each node.'))
        : [
            h('div.tools', filter(visit.given.match ?? '', (match) => { events = []; visit.set({ match }); }, 'Search principals, topics and changes'), h('span.quiet', counted(events.length, 'event'))),
            table(
              [
                { name: `Time (${zone})`, wide: true, of: (row) => h('span.when', time(row.at.timestamp)) },
                mainColumn('Principal', (row) => row.principal?.replace(/^User:/, '') ?? '–'),
                { name: 'Event', of: (row) => [badge(KINDS[row.event] ?? 'warning', row.event), (row.allowed === false || row.error) && badge('critical', row.allowed === false ? 'denied' : 'failed')] },
                { name: 'Details', wide: true, of: (row) => what(row) },
                { name: 'Host', of: (row) => [row.host, row.repeated && ` (${count(row.repeated)} times)`] },
                { name: '', of: (row) => h('a', { href: to('topics', TOPIC, { from: 'offset', at: row.at.offset, partition: row.at.partition }) }, 'View record') },
              ],
              events,
              { label: 'Events', key: (row) => `${row.at.partition}:${row.at.offset}`, empty: 'No audit events found.' },
            ),
            next && h('p.center', button('Load older', () => read(next, visit.signal).then(() => visit.draw()))),
          ],
    ],
  };
};
