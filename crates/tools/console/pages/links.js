// Links to other clusters: what would be lost if the other one were lost now, and who takes over.

import { change as post, look } from './api.js';
import { h } from './dom.js';
import { count, counted, duration } from './format.js';
import { badge, button, dialog, table, title, to } from './parts.js';

const state = (row) => badge({ active: 'good', paused: 'quiet' }[row.state] ?? 'critical', row.state);

const missing = (records) => (records === null ? 'unknown' : counted(records, 'record'));

/** What is known of the source is as old as its last answer. */
const loss = ({ source, topics, behind_records: records, behind_s: seconds }) => {
  if (topics.length === 0) return `Nothing comes from ${source} now.`;
  if (records === null) {
    const age = seconds === null ? '' : ` Records older than ${duration(seconds)} are here.`;
    return `It is not known how many records would be lost if ${source} failed now.${age}`;
  }
  const later = seconds === null ? 'it has not answered yet' : `this cluster is ${duration(seconds)} behind it`;
  return `If ${source} were lost now, ${counted(records, 'record')} that it has told of would be lost; ${later}.`;
};

export const links = () => {
  let rows = [];
  return {
    title: 'Links',
    async load(signal) {
      const found = await look('links', { limit: 1000 }, signal);
      rows = found.answer;
      this.command = found.command;
    },
    view: () => [
      title('Links'),
      h('p.lead', 'Topics of other clusters that are here at the same offsets.'),
      table(
        [
          { name: 'Link', main: true, of: (row) => h('a', { href: to('links', row.link) }, row.link) },
          { name: 'State', of: state },
          { name: 'Source', of: (row) => row.source },
          { name: 'Topics', number: true, of: (row) => count(row.topics) },
          { name: 'Lost now', number: true, of: (row) => missing(row.behind_records) },
          { name: 'Behind', number: true, of: (row) => duration(row.behind_s) },
          { name: '', of: (row) => row.what },
        ],
        rows,
        { label: 'Links', key: (row) => row.link, empty: "There are none: `keld link create west --from kafka-1:9092 --topics 'orders*'` makes one." },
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
      { name: 'Missing', number: true, of: (row) => missing(row.missing_records) },
      { name: 'Behind', number: true, of: (row) => duration(row.missing_s) },
    ];
    const would = await post(`links/${at}`, { link: name, dry_run: true, limit: 1000 }).then(
      (dry) => table(columns, dry.answer, { label: 'Topics that take records then' }),
      (error) => h('p.problem', error.message),
    );
    dialog({
      heading,
      action: heading.replace('?', ''),
      danger: at === 'failover',
      fields: [h('p', text), would],
      // Who cancels while it waits must not find it done an hour later.
      act: (typed, form, closed) => visit.change(`links/${at}`, { link: name }, `The topics of ${name} take records here`, closed),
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
      h('p.crumbs', h('a', { href: to('links') }, 'Links')),
      title(
        name,
        state(found),
        found.state === 'paused' ? button('Go on', () => set('resume')) : button('Pause', () => set('pause')),
        button('Hand over…', () => act('promote', 'Hand over?', 'Waits until nothing is missing, then clients write here. Stop the producers of the source first.')),
        button('Take over now…', () => act('failover', 'Take over now?', 'Clients write here from now on, whatever is missing.'), { class: 'danger' }),
      ),
      h('p.lead', loss(found)),
      found.what && h('p', found.what),
      table(
        [
          { name: 'Topic', main: true, of: (row) => h('a', { href: to('topics', row.topic) }, row.topic) },
          { name: 'State', of: (row) => row.state },
          { name: 'Partitions', number: true, of: (row) => count(row.partitions) },
          { name: 'Missing', number: true, of: (row) => count(row.behind_records) },
          { name: 'Behind', number: true, of: (row) => duration(row.behind_s) },
          { name: '', of: (row) => row.what },
        ],
        found.topics,
        { label: 'Topics', key: (row) => row.topic, empty: 'No topic is mirrored yet.' },
      ),
    ],
  };
};
