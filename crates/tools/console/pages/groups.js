// Groups of every kind: how far they are behind, why they do not get on, and where they go on.

import { change as post, look } from './api.js';
import { h } from './dom.js';
import { count, counted, duration } from './format.js';
import { badge, button, dialog, field, filter, input, pager, select, table, title, to } from './parts.js';
import { causes, day } from './why.js';

const LIMIT = 50;

const GOOD = new Set(['Stable']);
const QUIET = new Set(['Empty', 'Dead']);

const state = (text) => badge(GOOD.has(text) ? 'good' : QUIET.has(text) ? 'quiet' : 'warning', text);

const behind = (seconds, lag) => (lag === 0 ? '–' : duration(seconds));

export const groups = (visit) => {
  let [rows, total] = [[], 0];
  let lags = new Map();
  const given = () => ({ match: visit.given.match ?? '', sort: visit.given.sort ?? 'group', skip: Number(visit.given.skip ?? 0) });
  const detail = async (signal) => {
    const names = rows.map((row) => row.group);
    if (names.length === 0) return;
    const found = await look('groups', { group: names, lag: true, watch: 0, limit: LIMIT }, signal);
    const before = lags;
    lags = new Map(found.answer.map((row) => [row.group, row]));
    lags.forEach((row, name) => {
      const was = before.get(name)?.lag;
      row.trend = was === undefined || was === row.lag ? '' : row.lag > was ? '↑ grows' : '↓ shrinks';
    });
    visit.draw();
  };
  return {
    title: 'Groups',
    async load(signal) {
      const found = await look('groups', { ...given(), limit: LIMIT }, signal);
      [rows, total] = [found.answer, found.total];
      this.command = found.command.replace('group list', 'group list --lag');
      detail(signal).catch(() => {});
    },
    view: () => {
      const { match, sort, skip } = given();
      const change = (changes) => visit.set({ skip: '', ...changes });
      const of = (row) => lags.get(row.group);
      return [
        title('Groups'),
        h('div.tools', filter(match, (text) => change({ match: text }), 'Find groups'), h('span.quiet', counted(total, 'group'))),
        table(
          [
            { name: 'Group', by: 'group', main: true, of: (row) => h('a', { href: to('groups', row.group) }, row.group) },
            { name: 'State', by: 'state', of: (row) => state(row.state) },
            { name: 'Kind', by: 'type', of: (row) => row.type?.toLowerCase() },
            { name: 'Lag', number: true, of: (row) => count(of(row)?.lag) },
            { name: 'Behind', number: true, of: (row) => (of(row) ? behind(of(row).behind_s, of(row).lag) : '–') },
            { name: 'Trend', of: (row) => of(row)?.trend },
          ],
          rows,
          { label: 'Groups', key: (row) => row.group, sort, onSort: (by) => change({ sort: by }), empty: match ? `No group has “${match}” in its name.` : 'Nobody reads as a group yet: `keld consume TOPIC -g billing` does.' },
        ),
        pager({ total, skip, limit: LIMIT }, (next) => visit.set({ skip: next || '' })),
      ];
    },
  };
};

const PLACES = [['earliest', 'The first record that is left'], ['latest', 'The end'], ['time', 'A time'], ['ago', 'So long ago'], ['offset', 'An offset; −10 is ten before the end']];

/** Shows first what would change; sets it only if nobody moved the group meanwhile. */
const reset = (visit, name, topics) => {
  let seen = null;
  const place = ({ to: kind, at }) => {
    if (kind === 'time') return new Date(at).toISOString();
    return kind === 'earliest' || kind === 'latest' ? kind : at;
  };
  const preview = h('div.preview', { 'aria-live': 'polite' });
  const at = input('at', { 'aria-label': 'Where', hidden: true });
  const change = (event) => {
    const kind = event.target.value;
    at.type = kind === 'time' ? 'datetime-local' : 'text';
    at.placeholder = { ago: '2h, 3d', offset: '0 or -10' }[kind] ?? '';
    at.hidden = kind === 'earliest' || kind === 'latest';
    at.required = !at.hidden;
  };
  dialog({
    heading: `Where shall ${name} go on?`,
    action: 'Show what would change',
    fields: [
      field('Topic', select('topic', [['', 'All that it has read'], ...topics.map((topic) => [topic, topic])], topics.length === 1 ? topics[0] : '')),
      field('Go on at', select('to', PLACES, 'earliest', { on: { change } })),
      at,
      preview,
    ],
    act: async (typed, form) => {
      const given = { group: name, topic: typed.topic || null, to: place(typed) };
      const shown = await post('groups/reset', given);
      const now = JSON.stringify([given, shown.answer]);
      if (seen === now) {
        await visit.change('groups/reset', { ...given, execute: true }, `${name} goes on elsewhere`);
        return true;
      }
      const isMoved = seen && JSON.stringify(JSON.parse(seen)[0]) === JSON.stringify(given);
      seen = now;
      preview.replaceChildren(
        h('p', isMoved ? 'The group has moved meanwhile. It would now change like this:' : 'It would change like this:'),
        table(
          [
            { name: 'Partition', main: true, of: (row) => `${row.topic}-${row.partition}` },
            { name: 'From', number: true, of: (row) => count(row.from) },
            { name: 'To', number: true, of: (row) => count(row.to) },
          ],
          shown.answer,
          { label: 'What would change' },
        ),
      );
      form.querySelector('button.primary').textContent = 'Set these offsets';
      return false;
    },
  });
};

export const group = (visit) => {
  const [, name] = visit.parts;
  let [found, members, why] = [null, [], null];
  let isFirst = true;
  const remove = () =>
    dialog({
      heading: `Delete ${name}?`,
      action: 'Delete it',
      danger: true,
      fields: [h('p', 'What it has read is forgotten: it begins anew when somebody reads as this group again.')],
      act: async () => {
        await visit.change('groups/delete', { group: name }, `Deleted ${name}`);
        visit.go('groups');
      },
    });
  const more = async (signal) => {
    why = (await look('why', { name, is: 'group', watch: 2 }, signal)).answer;
    visit.draw();
  };
  return {
    title: name,
    async load(signal) {
      // The first look is quick; those that follow wait for commits, which tell whether lag grows.
      const told = await look('group', { group: name, watch: isFirst ? 0 : 2 }, signal);
      const who = await look('members', { group: name, limit: 1000 }, signal).catch(() => ({ answer: [] }));
      [found, members] = [told.answer, who.answer];
      this.command = told.command.replace(/ --watch=\d+/, '');
      isFirst = false;
      more(signal).catch(() => {});
    },
    view: () => {
      const topics = [...new Set(found.partitions.map((row) => row.topic))];
      const client = new Map(members.map((member) => [member.member, member]));
      const who = (id) => (client.has(id) ? `${client.get(id).client} ${client.get(id).host}` : id);
      return [
        h('p.crumbs', h('a', { href: to('groups') }, 'Groups')),
        title(name, state(found.state), button('Go on elsewhere…', () => reset(visit, name, topics)), button('Delete', remove, { class: 'danger' })),
        h(
          'p.lead',
          found.lag === 0 ? 'It has read everything.' : `${counted(found.lag, 'record')} to read${found.behind_s > 0 ? `, the first of them ${duration(found.behind_s)} old` : ''}${found.trend ? `; the lag ${found.trend}` : ''}.`,
          ` ${counted(found.members, 'member')}.`,
        ),
        why && causes(why.causes),
        h('h2', 'Partitions'),
        table(
          [
            { name: 'Partition', main: true, of: (row) => h('a', { href: to('topics', row.topic, { partition: row.partition, from: 'offset', at: row.committed ?? 0 }) }, `${row.topic}-${row.partition}`) },
            { name: 'Read up to', number: true, of: (row) => count(row.committed) },
            { name: 'End', number: true, of: (row) => count(row.end) },
            { name: 'Lag', number: true, of: (row) => count(row.lag) },
            { name: 'Behind', number: true, of: (row) => behind(row.behind_s, row.lag) },
            { name: 'Trend', of: (row) => row.trend },
            { name: 'Read by', of: (row) => row.member && h('span.quiet', who(row.member)) },
          ],
          found.partitions,
          { label: 'Partitions', key: (row) => `${row.topic}-${row.partition}`, empty: 'It has read nothing yet.' },
        ),
        h('h2', 'Members'),
        table(
          [
            { name: 'Member', main: true, of: (row) => row.instance ?? row.member },
            { name: 'Client', of: (row) => row.client },
            { name: 'Host', of: (row) => row.host },
            { name: 'Partitions', number: true, of: (row) => count(row.partitions) },
          ],
          members,
          { label: 'Members', key: (row) => row.member, empty: 'Nobody reads as this group now.' },
        ),
        why && day(why.day),
      ];
    },
  };
};
