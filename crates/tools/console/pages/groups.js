import { look } from './api.js';
import { h } from './dom.js';
import { count, counted, duration } from './format.js';
import { anchor, badge, button, dialog, filter, icon, mainColumn, numeric, pager, quiet, table, tally, title, to } from './parts.js';
import { resetOffsets } from './reset_offsets.js';
import { causes, day } from './why.js';

const LIMIT = 50;
const PARTITIONS_PER_PAGE = 100;
const ALL_ROWS = 1_000_000;

const state = (text) => badge({ Stable: 'good', Empty: 'quiet', Dead: 'quiet' }[text] ?? 'warning', text);

const id = (row) => `${row.topic}-${row.partition}`;
const partial = (said) => !!said && h('p.problem', icon('warning'), ' Lag is unknown in topics that you may not describe.');
const behind = (seconds, lag) => (lag === 0 ? '–' : duration(seconds));

/** Lag trends. They are measured in the background, because that waits for the next commits. */
class Trends {
  measured = new Map();
  pending = new Set();

  /** Measures those of `keys` that are not being measured. `measure` resolves to `[key, trend]` pairs. */
  async update(visit, keys, measure) {
    const wanted = keys.filter((key) => !this.pending.has(key));
    if (wanted.length === 0) return;
    wanted.forEach((key) => this.pending.add(key));
    const found = new Map(await measure(wanted).catch(() => []));
    for (const key of wanted) {
      this.pending.delete(key);
      this.measured.set(key, found.get(key) ?? null);
    }
    visit.draw();
  }

  of(key) {
    return this.measured.get(key)?.replace('stands still', 'no progress') ?? null;
  }

  cell(key, lag) {
    if (lag === 0) return 'caught up';
    return this.of(key) ?? (this.pending.has(key) ? quiet('measuring…') : '–');
  }
}

export const groups = (visit) => {
  let [rows, total] = [[], 0];
  let lags = new Map();
  let [lagError, measuring, said] = [null, null, ''];
  const trends = new Trends();
  const given = () => ({ match: visit.given.match ?? '', sort: visit.given.sort ?? 'group', skip: visit.skip });
  // Sorting by lag measures every group, not only those on the page.
  const isByLag = () => ['lag', 'behind_s'].includes(given().sort.replace('-', ''));
  const detail = async (signal) => {
    const names = rows.map((row) => row.group);
    if (names.length === 0) return;
    const found = await look('groups', { group: names, lag: true, watch: 0, limit: LIMIT }, signal);
    said = found.said;
    lags = new Map(found.answer.map((row) => [row.group, row]));
    const measure = async (group) => (await look('groups', { group, lag: true, limit: LIMIT }, signal)).answer.map((row) => [row.group, row.trend]);
    trends.update(visit, names.filter((name) => lags.get(name)?.lag > 0), measure);
    visit.draw();
  };
  return {
    title: 'Consumer groups',
    async load(signal) {
      const found = await look('groups', { ...given(), ...(isByLag() ? { lag: true, watch: 0 } : {}), limit: LIMIT }, signal);
      [rows, total] = [found.answer, found.total];
      this.command = isByLag() ? found.command : found.command.replace('group list', 'group list --lag');
      // The last page can disappear when groups are deleted.
      if (rows.length === 0 && total > 0) return visit.set({ skip: '' });
      // A slow cluster gets one measurement at a time, and only for the groups on the page.
      const page = rows.map((row) => row.group).join('\n');
      if (measuring?.page === page) return;
      const own = { page };
      measuring = own;
      detail(signal).then(() => null, (error) => error.message).then((error) => {
        if (measuring !== own) return;
        [lagError, measuring] = [error, null];
        if (error) lags = new Map();
        visit.draw();
      });
    },
    view: () => {
      const { match, sort, skip } = given();
      const change = (changes) => visit.set({ skip: '', ...changes });
      const of = (row) => lags.get(row.group);
      return [
        title('Consumer groups'),
        h('div.tools', filter(match, (text) => change({ match: text }), 'Search groups'), quiet(counted(total, 'group'))),
        lagError && h('p.problem', icon('warning'), ` Cannot measure the consumer lag: ${lagError}`),
        partial(said),
        table(
          [
            { name: 'Group', by: 'group', main: true, of: (row) => anchor('groups', row.group) },
            { name: 'State', by: 'state', of: (row) => state(row.state) },
            { name: 'Type', by: 'type', of: (row) => row.type?.toLowerCase() },
            { name: 'Consumer lag', by: 'lag', number: true, of: (row) => (of(row)?.lag === null ? h('span.quiet', { title: 'The group has no offsets, or its topics are deleted, offline or not visible to you' }, 'unknown') : count(of(row)?.lag)) },
            { name: 'Time lag', by: 'behind_s', number: true, of: (row) => (of(row) ? behind(of(row).behind_s, of(row).lag) : '–') },
            { name: 'Trend', of: (row) => trends.cell(row.group, of(row)?.lag) },
          ],
          rows,
          { label: 'Consumer groups', key: (row) => row.group, sort, onSort: (by) => change({ sort: by }), empty: match ? `No groups match “${match}”.` : 'No consumer groups. Start one with `keld consume TOPIC -g billing`' },
        ),
        pager({ total, skip, limit: LIMIT }, visit.turnPage),
      ];
    },
  };
};

/** The group's lag in one sentence. A partition whose end is unknown never counts as caught up. */
const lagSummary = ({ partitions, lag, behind_s: seconds }, trend) => {
  const unknown = partitions.filter((row) => row.lag === null).length;
  if (partitions.length === 0) return 'The group has not committed any offsets in the topics that you may describe.';
  if (unknown === partitions.length) return 'The consumer lag is unknown, because the topics are deleted, offline or not visible to you.';
  const known = lag === 0 ? 'No consumer lag.' : `Consumer lag: ${counted(lag, 'record')}${seconds > 0 ? ` (${duration(seconds)})` : ''}.${trend ? ` Trend: ${trend}.` : ''}`;
  return unknown === 0 ? known : `${known} This excludes ${counted(unknown, 'deleted or unavailable partition')}.`;
};

export const group = (visit) => {
  const [, name] = visit.parts;
  let [found, members, why, said] = [null, [], null, ''];
  const trends = new Trends();
  const measure = async (signal) => {
    const { answer } = await look('group', { group: name, limit: ALL_ROWS }, signal);
    return [['', answer.trend], ...answer.partitions.map((row) => [id(row), row.trend])];
  };
  const remove = () =>
    dialog({
      heading: `Delete group ${name}?`,
      action: 'Delete',
      danger: true,
      fields: [h('p', 'This deletes the committed offsets of the group. New consumers start at their auto.offset.reset position.')],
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
      const told = await look('group', { group: name, watch: 0, limit: ALL_ROWS }, signal);
      const who = await look('members', { group: name, limit: ALL_ROWS }, signal).catch(() => ({ answer: [] }));
      [found, members, said] = [told.answer, who.answer, told.said];
      this.command = told.command.replace(/ --watch=\d+/, '');
      if (found.lag > 0) trends.update(visit, ['', ...found.partitions.map(id)], () => measure(signal));
      more(signal).catch(() => {});
    },
    view: () => {
      const total = found.partitions.length;
      const skip = Number(visit.given.skip) < total ? Number(visit.given.skip) : 0;
      const client = new Map(members.map((row) => [row.member, `${row.client} ${row.host}`]));
      return [
        h('p.crumbs', h('a', { href: to('groups') }, 'Consumer groups')),
        title(name, state(found.state), button('Reset offsets…', () => resetOffsets(visit, found)), button('Delete', remove, { class: 'danger' })),
        h('p.lead', lagSummary(found, trends.of('')), ` ${counted(found.members, 'member')}.`),
        partial(said),
        why && causes(why.causes),
        h('h2', 'Partitions'),
        table(
          [
            mainColumn('Partition', (row) => h('a', { href: to('topics', row.topic, { partition: row.partition, from: 'offset', at: row.committed ?? 0 }) }, id(row))),
            numeric('Committed offset', (row) => (row.committed === null ? quiet('none') : count(row.committed))),
            numeric('End offset', (row) => (row.end === null ? badge('warning', 'unavailable', 'The topic is deleted, offline or not visible to you') : count(row.end))),
            tally('Consumer lag', 'lag'),
            numeric('Time lag', (row) => behind(row.behind_s, row.lag)),
            { name: 'Trend', of: (row) => trends.cell(id(row), row.lag) },
            { name: 'Consumer', of: (row) => row.member && quiet(client.get(row.member) ?? row.member) },
            { name: '', of: (row) => row.end !== null && button('Reset…', () => resetOffsets(visit, found, row), { class: 'small', 'aria-label': `Reset partition ${id(row)}` }) },
          ],
          found.partitions.slice(skip, skip + PARTITIONS_PER_PAGE),
          { label: 'Partitions', key: id, empty: 'This group has no committed offsets.' },
        ),
        pager({ total, skip, limit: PARTITIONS_PER_PAGE }, visit.turnPage),
        h('h2', 'Members'),
        table(
          [
            mainColumn('Member', (row) => row.instance ?? row.member),
            { name: 'Client ID', of: (row) => row.client },
            { name: 'Host', of: (row) => row.host },
            tally('Partitions', 'partitions'),
          ],
          members,
          { label: 'Members', key: (row) => row.member, empty: 'This group has no active members.' },
        ),
        why && day(why.day),
      ];
    },
  };
};
