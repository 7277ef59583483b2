// Links to other clusters: what would be lost if the other one were lost now, and who takes over.

import { change as post, look } from './api.js';
import { h } from './dom.js';
import { count, counted, duration } from './format.js';
import { badge, button, dialog, table, title, to } from './parts.js';

const state = (row) => badge({ active: 'good', paused: 'quiet' }[row.state] ?? 'critical', row.state);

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

export const links = () => {
  let rows = [];
  return {
    title: 'Cluster links',
    async load(signal) {
      const found = await look('links', { limit: 1000 }, signal);
      rows = found.answer;
      this.command = found.command;
    },
    view: () => [
      title('Cluster links'),
      h('p.lead', 'A cluster link mirrors topics from another cluster and preserves their offsets.'),
      table(
        [
          { name: 'Link', main: true, of: (row) => h('a', { href: to('links', row.link) }, row.link) },
          { name: 'State', of: state },
          { name: 'Source', of: (row) => row.source },
          { name: 'Topics', number: true, of: (row) => count(row.topics) },
          { name: 'Lag', number: true, of: (row) => missing(row.behind_records) },
          { name: 'Time lag', number: true, of: (row) => duration(row.behind_s) },
          { name: '', of: (row) => row.what },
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
  /** Says first what would come of it. */
  const act = async (at, heading, text) => {
    const columns = [
      { name: 'Topic', main: true, of: (row) => row.topic },
      { name: 'Lag', number: true, of: (row) => missing(row.missing_records) },
      { name: 'Time lag', number: true, of: (row) => duration(row.missing_s) },
    ];
    const would = await post(`links/${at}`, { link: name, dry_run: true, limit: 1000 }).then(
      (dry) => table(columns, dry.answer, { label: 'Topics that become writable' }),
      (error) => h('p.problem', error.message),
    );
    dialog({
      heading,
      action: heading.replace('?', ''),
      danger: at === 'failover',
      fields: [h('p', text), would],
      // Who cancels while it waits must not find it done an hour later.
      act: (typed, form, closed) => visit.change(`links/${at}`, { link: name }, `The topics of ${name} now accept writes`, closed),
    });
  };
  const set = (at) => visit.change(`links/${at}`, { link: name }).catch((error) => visit.toast(error.message));
  return {
    title: name,
    every: 3000,
    async load(signal) {
      const told = await look('link', { link: name }, signal);
      found = told.answer;
      this.command = told.command;
    },
    view: () => [
      h('p.crumbs', h('a', { href: to('links') }, 'Cluster links')),
      title(
        name,
        state(found),
        found.state === 'paused' ? button('Resume', () => set('resume')) : button('Pause', () => set('pause')),
        button('Promote…', () => act('promote', 'Promote?', 'Waits until the lag is zero, then makes the mirror topics writable. Stop the producers on the source cluster first.')),
        button('Fail over…', () => act('failover', 'Fail over?', 'Makes the mirror topics writable immediately. Records that have not been mirrored will be missing.'), { class: 'danger' }),
      ),
      h('p.lead', loss(found)),
      found.what && h('p', found.what),
      table(
        [
          { name: 'Topic', main: true, of: (row) => h('a', { href: to('topics', row.topic) }, row.topic) },
          { name: 'State', of: (row) => row.state },
          { name: 'Partitions', number: true, of: (row) => count(row.partitions) },
          { name: 'Lag', number: true, of: (row) => count(row.behind_records) },
          { name: 'Time lag', number: true, of: (row) => duration(row.behind_s) },
          { name: '', of: (row) => row.what },
        ],
        found.topics,
        { label: 'Topics', key: (row) => row.topic, empty: 'No mirror topics yet.' },
      ),
    ],
  };
};
