import { look } from './api.js';
import { h } from './dom.js';
import { counted, duration } from './format.js';
import { readiness } from './link_drill.js';
import { linkForm } from './link_form.js';
import { promoteDialog, warnings } from './link_promote.js';
import { anchor, badge, button, dialog, mainColumn, numeric, table, tally, title, to } from './parts.js';

const state = (row) => badge({ active: 'good', paused: 'quiet', unknown: 'quiet' }[row.state] ?? 'critical', row.state);

const missing = (records) => (records === null ? 'unknown' : counted(records, 'record'));

/** What is known of the source is as old as its last answer. */
const loss = ({ source, topics, behind_records: records, behind_s: seconds }) => {
  if (topics.length === 0) return `No topics are being mirrored from ${source}.`;
  if (records === null) {
    const age = seconds === null ? '' : ` Records older than ${duration(seconds)} have been mirrored.`;
    return `The lag behind ${source} is unknown, so a failover could lose records.${age}`;
  }
  const later = seconds === null ? 'The source has not responded yet' : `This cluster is ${duration(seconds)} behind`;
  return `A failover now would lose ${counted(records, 'record')}, based on the last response from ${source}. ${later}.`;
};

export const links = (visit) => {
  let rows = [];
  return {
    title: 'Cluster links',
    async load(signal) {
      const found = await look('links', { limit: 1000 }, signal);
      rows = found.answer;
      this.command = found.command;
    },
    view: () => [
      title('Cluster links', button('Create link', () => linkForm(visit), { class: 'primary' })),
      h('p.lead', 'A cluster link mirrors topics from another cluster and preserves their offsets.'),
      table(
        [
          mainColumn('Link', (row) => anchor('links', row.link)),
          { name: 'State', of: state },
          { name: 'Source', wide: true, of: (row) => row.source },
          tally('Topics', 'topics'),
          numeric('Lag', (row) => missing(row.behind_records)),
          numeric('Time lag', (row) => duration(row.behind_s)),
          { name: '', wide: true, of: (row) => row.what },
        ],
        rows,
        { label: 'Cluster links', key: (row) => row.link, empty: "No cluster links. Create one with `keld link create west --from kafka-1:9092 --topics 'orders*'`" },
      ),
    ],
  };
};

export const link = (visit) => {
  const [, name] = visit.parts;
  let found = null;
  // The warnings of the last promotion or failover stay until the user leaves the page.
  let notes = '';
  const makeWritable = (mode) =>
    promoteDialog(visit, name, mode, (said) => {
      notes = said;
      visit.draw();
    });
  const hasMirrors = () => found.topics.some((row) => row.state !== 'not mirrored');
  const drill = readiness(visit, name);
  const remove = () =>
    dialog({
      heading: `Delete link ${name}?`,
      action: 'Delete',
      danger: true,
      fields: [h('p', 'This deletes the settings of the link, and no topic. Its mirror topics must be promoted or failed over first.')],
      act: async () => {
        await visit.change('links/delete', { link: name }, `Deleted ${name}`);
        visit.go('links');
      },
    });
  const set = (at) => visit.change(`links/${at}`, { link: name }).catch((error) => visit.toast(error.message));
  return {
    title: name,
    every: 3000,
    async load(signal) {
      const told = await look('link', { link: name, limit: 10_000 }, signal);
      found = told.answer;
      this.command = told.command;
    },
    view: () => [
      h('p.crumbs', h('a', { href: to('links') }, 'Cluster links')),
      title(
        name,
        state(found),
        found.state === 'paused' ? button('Resume', () => set('resume')) : button('Pause', () => set('pause')),
        button('Promote…', () => makeWritable('promote'), { disabled: !hasMirrors() }),
        button('Fail over…', () => makeWritable('failover'), { class: 'danger', disabled: !hasMirrors() }),
        button('Delete', remove, { class: 'danger' }),
      ),
      h('p.lead', loss(found)),
      found.what && h('p', found.what),
      warnings([notes, ...found.unsynced_groups.map((row) => `The offsets of group ${row.group} are not synced: ${row.what}`).filter((text) => !notes.includes(text.slice(1)))].join('\n')),
      table(
        [
          mainColumn('Topic', (row) => anchor('topics', row.topic)),
          { name: 'State', of: (row) => row.state },
          tally('Partitions', 'partitions'),
          tally('Lag', 'behind_records'),
          numeric('Time lag', (row) => duration(row.behind_s)),
          { name: '', wide: true, of: (row) => row.what },
        ],
        found.topics,
        { label: 'Topics', key: (row) => row.topic, empty: 'This link has no mirror topics.' },
      ),
      ...(hasMirrors() ? drill() : []),
    ],
  };
};
