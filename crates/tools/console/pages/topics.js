import { change as post, look } from './api.js';
import { h } from './dom.js';
import { bytes, count, counted, rate } from './format.js';
import { messages } from './messages.js';
import { anchor, badge, button, checkbox, dialog, field, filter, input, mainColumn, numeric, pager, quiet, remedy, replica, spark, table, tabs, tally, title, to } from './parts.js';
import { previewWarnings } from './reset_offsets.js';
import { loadConfigs, loadStored, topicFacts } from './topic_facts.js';
import { whyOf } from './why.js';

const LIMIT = 50;
const KEPT = 20;
const PARTITIONS = 200;

// A rate needs two samples. The first view takes its second one after this many milliseconds.
const FIRST_SAMPLE_MS = 1000;

const pause = () => new Promise((resolve) => setTimeout(resolve, FIRST_SAMPLE_MS));

class Rates {
  before = new Map();
  kept = new Map();

  take(key, value, at = performance.now()) {
    const before = this.before.get(key);
    if (value === null) {
      this.before.delete(key);
      this.kept.delete(key);
      return;
    }
    if (before && at - before.at < 500) return;
    this.before.set(key, { value, at });
    if (!before) return;
    const perSecond = Math.max(0, (value - before.value) / ((at - before.at) / 1000));
    this.kept.set(key, [...(this.kept.get(key) ?? []), perSecond].slice(-KEPT));
  }

  isMeasuring(key) {
    return this.before.has(key) && !this.kept.has(key);
  }

  cell(key) {
    const kept = this.kept.get(key) ?? [];
    return this.isMeasuring(key) ? quiet('measuring…') : [spark(kept, rate), rate(kept.at(-1))];
  }
}

const OFFSETS_NOTE = 'Offsets include transaction markers, and aborted and compacted records.';

// A topic's page reads a topic up to this size, to count its records.
const COUNTED_MAX = { records: 10_000, bytes: 2 << 20, partitions: 32 };

const sum = (rows, of) => rows.reduce((all, row) => all + Number(of(row) ?? 0), 0);

const summed = (rows) => ({
  partitions: rows.length,
  replicas: Math.max(0, ...rows.map((row) => row.replicas.length)),
  records: rows.some((row) => row.end === null || row.start === null) ? null : sum(rows, (row) => row.end - row.start),
  written: rows.some((row) => row.end === null) ? null : sum(rows, (row) => row.end),
  leaderless: rows.filter((row) => row.leader === null).length,
  behind: rows.filter((row) => row.leader !== null && row.isr.length < row.replicas.length).length,
});

const state = ({ leaderless, behind }) => {
  if (leaderless > 0) return badge('critical', `${count(leaderless)} offline`);
  if (behind > 0) return badge('warning', `${count(behind)} under-replicated`);
  return badge('good', 'in sync');
};

const nameInput = (name) => input(name, { required: true, autofocus: true, pattern: '[A-Za-z0-9._\\-]{1,249}', title: 'Use letters, digits, dots, hyphens and underscores' });

const create = (visit) =>
  dialog({
    heading: 'Create topic',
    action: 'Create',
    fields: [
      field('Name', nameInput('topic')),
      h('div.row', field('Partitions', input('partitions', { type: 'number', min: 1, placeholder: 'Broker default' })), field('Replication factor', input('replicas', { type: 'number', min: 1, placeholder: 'Broker default' }))),
      field('Configuration', h('textarea', { name: 'config', rows: 3, spellcheck: 'false', placeholder: 'retention.ms=86400000' }), 'One name=value per line.'),
    ],
    act: async ({ topic: name, partitions, replicas, config }) => {
      const lines = config.split('\n').map((line) => line.trim()).filter(Boolean);
      await visit.change('topics/create', { topic: name, partitions: partitions || null, replicas: replicas || null, config: lines }, `Created ${name}`);
      visit.go('topics', name);
    },
  });

const undelete = (visit) =>
  dialog({
    heading: 'Undelete topic',
    action: 'Undelete',
    fields: [
      h('p', remedy('This brings back a topic with its records, configuration and consumer offsets during its grace period. `keld topic undelete` lists such topics.')),
      field('Name of the deleted topic', input('topic', { required: true, autofocus: true })),
      field('New name', input('as', { placeholder: 'Keep the name' })),
    ],
    act: async ({ topic: name, as }) => {
      const summary = (found) => [`Undeleted ${found.topic} with ${counted(found.records, 'offset')}`, ...found.warnings].join('; ');
      await visit.change('topics/undelete', { topic: name, as: as || null }, summary);
    },
  });

const relocate = async (visit, operation, given) => {
  const { answer, said } = await post(`topics/${operation}`, given);
  visit.go('topics', given.to);
  visit.toast([answer.done, said].filter(Boolean).join('; '));
};

const rename = (visit, name) =>
  dialog({
    heading: `Rename topic ${name}`,
    action: 'Rename',
    danger: true,
    fields: [
      h('p', 'Stop its clients first. ACLs, pipes and links keep the old name.'),
      field('New name', nameInput('to')),
      checkbox('In place, without copying', { name: 'keep', checked: true }),
      checkbox('Allow other ACLs', { name: 'acls' }),
      checkbox('Rename despite warnings', { name: 'lenient' }),
    ],
    act: ({ to: target, keep, acls, lenient }) => relocate(visit, 'rename', { topic: name, to: target, in_place: !!keep, allow_other_acls: !!acls, strict: !lenient }),
  });

const copy = (visit, name) =>
  dialog({
    heading: `Copy topic ${name}`,
    action: 'Copy',
    fields: [h('p', 'This copies its records, configuration and schemas.'), field('New name', nameInput('to'))],
    act: ({ to: target }) => relocate(visit, 'copy', { topic: name, to: target }),
  });

export const topics = (visit) => {
  let [rows, total, more, sizes] = [[], 0, new Map(), new Map()];
  const rates = new Rates();
  const given = () => ({ match: visit.given.match ?? '', sort: visit.given.sort ?? 'topic', skip: visit.skip, all: visit.given.all === 'true' });
  const isBySize = () => !['topic', '-topic', 'partitions', '-partitions'].includes(given().sort);
  const detail = async (signal, isRepeat = false) => {
    const names = rows.map((row) => row.topic);
    if (names.length === 0) return;
    const [partitions, usage] = await Promise.all([
      look('partitions', { topic: names, limit: 1e6 }, signal),
      look('usage', { topic: names, over: 0, limit: LIMIT }, signal),
    ]);
    sizes = new Map(usage.answer.map((row) => [row.topic, row.bytes]));
    more = new Map(names.map((name) => [name, []]));
    partitions.answer.forEach((row) => more.get(row.topic)?.push(row));
    more = new Map([...more].map(([name, all]) => [name, summed(all)]));
    more.forEach((found, name) => rates.take(name, found.written));
    visit.draw();
    if (!isRepeat && names.some((name) => rates.isMeasuring(name))) await pause().then(() => detail(signal, true));
  };
  return {
    title: 'Topics',
    async load(signal) {
      const { match, sort, skip, all } = given();
      const found = await look(isBySize() ? 'usage' : 'topics', { match, sort, skip, limit: LIMIT, all, over: isBySize() ? 0 : null }, signal);
      [rows, total] = [found.answer, found.total];
      this.command = found.command;
      // Names are there at once; what they hold follows.
      detail(signal).catch(() => {});
    },
    view: () => {
      const { match, sort, skip, all } = given();
      const change = (changes) => visit.set({ skip: '', ...changes });
      const of = (row) => more.get(row.topic);
      const columns = [
        { name: 'Topic', by: 'topic', main: true, of: (row) => anchor('topics', row.topic) },
        { name: 'Partitions', by: 'partitions', number: true, of: (row) => count(row.partitions) },
        { name: 'Replicas', of: (row) => of(row) && [state(of(row)), quiet(` ×${of(row).replicas}`)] },
        { name: 'Offsets', by: 'records', number: true, of: (row) => count(of(row) ? of(row).records : row.records) },
        { name: 'Size', by: 'bytes', number: true, of: (row) => bytes(sizes.get(row.topic) ?? row.bytes) },
        numeric('Produce rate', (row) => rates.cell(row.topic)),
      ];
      return [
        title('Topics', button('Undelete…', () => undelete(visit)), button('Create topic', () => create(visit), { class: 'primary' })),
        h(
          'div.tools',
          filter(match, (text) => change({ match: text }), 'Search topics'),
          checkbox('Show internal topics', { checked: all, on: { change: (event) => change({ all: event.target.checked ? 'true' : '' }) } }),
          quiet(counted(total, 'topic')),
        ),
        table(columns, rows, { label: 'Topics', key: (row) => row.topic, sort, onSort: (by) => change({ sort: by }), empty: match ? `No topics match “${match}”.` : 'No topics. Create one with `keld topic create greetings`' }),
        pager({ total, skip, limit: LIMIT }, visit.turnPage),
        rows.length > 0 && h('p.quiet', OFFSETS_NOTE),
      ];
    },
  };
};

const trim = (visit, name) => {
  const gone = (rows) => counted(sum(rows, (row) => row.deleted), 'record');
  dialog({
    heading: `Delete records from ${name}`,
    action: 'Delete records',
    danger: true,
    fields: field('Delete records before', input('to', { required: true, autofocus: true }), 'An age (2h, 3d), an offset, -10 to keep the last ten records of each partition, or latest to delete all.'),
    preview: async (typed) => {
      const { answer, said } = await post('topics/trim', { ...typed, topic: name, limit: 1e6 });
      return [h('p', `At the current offsets, ${gone(answer)} will be permanently deleted.`), ...previewWarnings(said)];
    },
    act: (typed) => visit.change('topics/trim', { ...typed, topic: name, limit: 1e6, execute: true }, (rows) => `Deleted ${gone(rows)}`),
  });
};

const partitionsOf = (visit, name) => {
  let [rows, total] = [[], 0];
  const rates = new Rates();
  const sample = async (signal) => {
    const found = await look('partitions', { topic: name, skip: visit.skip, limit: PARTITIONS }, signal);
    [rows, total] = [found.answer, found.total];
    rows.forEach((row) => rates.take(row.partition, row.end === null ? null : Number(row.end)));
    return found.command;
  };
  const grow = () =>
    dialog({
      heading: `Add partitions to ${name}`,
      action: 'Add partitions',
      fields: [field('Total partitions', input('partitions', { type: 'number', min: total + 1, value: total + 1, required: true }), 'Adding partitions changes which partition each key maps to.')],
      act: async ({ partitions }) => {
        const { said } = await visit.change('topics/grow', { topic: name, partitions });
        if (said) visit.toast(said);
      },
    });
  return {
    async load(signal) {
      this.command = await sample(signal);
      if (rows.some((row) => rates.isMeasuring(row.partition))) pause().then(() => sample(signal)).then(() => visit.draw(), () => {});
    },
    view: () => {
      const brokers = [...new Set(rows.flatMap((row) => row.replicas))].sort((one, two) => one - two);
      const map = brokers.map((id) => ({ name: `Broker ${id}`, of: (row) => replica(row, id) }));
      return [
        h('p.legend', h('span.replica.leader', 'L'), ' leader ', h('span.replica.sync', '✓'), ' in sync ', h('span.replica.out', '✕'), ' out of sync'),
        table(
          [
            mainColumn('Partition', (row) => h('a', { href: to('topics', name, { partition: row.partition }) }, count(row.partition))),
            ...map,
            tally('Start offset', 'start'),
            tally('End offset', 'end'),
            numeric('Produce rate', (row) => rates.cell(row.partition)),
          ],
          rows,
          { label: 'Partitions', key: (row) => row.partition },
        ),
        pager({ total, skip: visit.skip, limit: PARTITIONS }, visit.turnPage),
        h('p.buttons', button('Add partitions…', grow), button('Delete records…', () => trim(visit, name), { class: 'danger' })),
      ];
    },
  };
};

const readersOf = (visit, name) => {
  let [rows, total] = [[], 0];
  const skip = () => visit.skip;
  return {
    every: 10_000,
    async load(signal) {
      const found = await look('readers', { topic: name, skip: skip(), limit: LIMIT }, signal);
      [rows, total] = [found.answer, found.total];
      this.command = found.command;
    },
    view: () => [
      table(
        [
          mainColumn('Group', (row) => anchor('groups', row.group)),
          { name: 'Type', of: (row) => row.type },
          { name: 'State', of: (row) => row.state },
          tally('Members', 'members'),
          tally('Consumer lag', 'lag'),
        ],
        rows,
        { label: 'Consumer groups', key: (row) => row.group, empty: `No consumer groups read this topic. Start one with \`keld consume ${name} -g billing\`` },
      ),
      pager({ total, skip: skip(), limit: LIMIT }, visit.turnPage),
    ],
  };
};

export const settingsOf = (visit, resource) => {
  let [rows, isAll] = [[], false];
  const edit = async (row) => {
    const told = await look('settings/meaning', { name: row.name }).catch(() => null);
    const meaning = told?.answer?.[0];
    dialog({
      heading: row.name,
      action: 'Save',
      fields: [
        meaning && h('p', remedy(meaning.what)),
        meaning && h('p.quiet', `Default: ${meaning.default ?? 'none'}${meaning.valid ? `. Valid values: ${meaning.valid}` : ''}`),
        field('Value', input('value', { value: row.value ?? '', autofocus: true })),
        row.source.startsWith('DYNAMIC') && checkbox('Reset to default', { name: 'unset' }),
      ],
      act: ({ value, unset }) =>
        unset
          ? visit.change('settings/unset', { resource, names: row.name })
          : visit.change('settings/set', { resource, settings: `${row.name}=${value}` }),
    });
  };
  return {
    every: 30_000,
    async load(signal) {
      const found = await look('settings', { resource, all: isAll || visit.given.match ? true : null, match: visit.given.match, limit: 1000 }, signal);
      rows = found.answer;
      this.command = found.command;
    },
    view: () => [
      h(
        'div.tools',
        filter(visit.given.match ?? '', (match) => visit.set({ match }), 'Search configuration'),
        checkbox('Show defaults', { checked: isAll, on: { change: (event) => { isAll = event.target.checked; visit.load(); } } }),
      ),
      table(
        [
          mainColumn('Name', (row) => row.name),
          { name: 'Value', of: (row) => (row.sensitive ? h('i', 'hidden') : h('code.value', row.value ?? 'null')) },
          { name: 'Source', of: (row) => quiet(row.source.toLowerCase().replaceAll('_', ' ')) },
          { name: '', of: (row) => !row.read_only && button('Edit', () => edit(row), { 'aria-label': `Edit ${row.name}` }) },
        ],
        rows,
        { label: 'Configuration', key: (row) => row.name, empty: visit.given.match ? `No settings match “${visit.given.match}”.` : 'All settings have their default values.' },
      ),
    ],
  };
};

const PARTS = { '': messages, partitions: partitionsOf, readers: readersOf, why: whyOf, settings: (visit, name) => settingsOf(visit, `topic:${name}`) };

export const topic = (visit) => {
  const [, name, part = ''] = visit.parts;
  const inner = (PARTS[part] ?? messages)(visit, name);
  let [usage, configs, stored] = [null, null, { tiering: [] }];
  let [exact, countedAt, isCountable] = [null, '', true];
  const countRecords = async (signal) => {
    const size = JSON.stringify(usage);
    if (size === countedAt) return;
    const isSmall = isCountable && stored.tiering.length === 0 && Object.entries(COUNTED_MAX).every(([key, most]) => usage?.[key] <= most);
    try {
      exact = isSmall ? (await look('usage', { topic: name, over: 0, count: true }, signal)).answer[0].records : null;
      countedAt = size;
    } catch (error) {
      // Each denied request is audited.
      [exact, isCountable] = [null, !error.code?.endsWith('_AUTHORIZATION_FAILED')];
    }
  };
  const remove = () =>
    dialog({
      heading: `Delete topic ${name}?`,
      action: 'Delete',
      danger: true,
      fields: [h('p', 'This deletes the topic and all its records. It can be undeleted only if the brokers set keld.topic.delete.grace.ms.'), field('Type the topic name to confirm', input('name', { required: true, autofocus: true }))],
      act: async ({ name: typed }) => {
        if (typed !== name) throw new Error(`The name does not match. Type ${name} to confirm.`);
        await visit.change('topics/delete', { topic: name }, `Deleted ${name}`);
        visit.go('topics');
      },
    });
  return {
    title: name,
    every: inner.every,
    async load(signal) {
      const [found, loaded] = await Promise.all([look('usage', { topic: name, over: 0 }, signal), loadConfigs(name, signal), inner.load?.(signal)]);
      [usage, configs, stored] = [found.answer[0], loaded, await loadStored(name, loaded, signal)];
      await countRecords(signal);
      this.command = inner.command;
    },
    leave: () => inner.leave?.(),
    view() {
      this.command = inner.command;
      const at = (key) => to('topics', name, ...(key ? [key] : []));
      return [
        h('p.crumbs', h('a', { href: to('topics') }, 'Topics')),
        title(
          name,
          usage && quiet({ title: exact === null ? OFFSETS_NOTE : 'Committed records' }, `${counted(usage.partitions, 'partition')} · ${exact === null ? counted(usage.records, 'offset') : counted(exact, 'record')} · ${bytes(usage.bytes)}`),
          inner.actions?.(),
          button('Copy topic…', () => copy(visit, name), { 'data-key': 'copy' }),
          button('Rename…', () => rename(visit, name), { 'data-key': 'rename' }),
          button('Delete', remove, { class: 'danger', 'data-key': 'delete' }),
        ),
        usage && topicFacts(configs, stored),
        tabs(part, [['', 'Records', at('')], ['partitions', 'Partitions', at('partitions')], ['readers', 'Consumer groups', at('readers')], ['why', 'Diagnostics', at('why')], ['settings', 'Configuration', at('settings')]]),
        inner.view(),
      ];
    },
  };
};
