// Dead letters: records that share groups gave up, and the way back.

import { look } from './api.js';
import { h } from './dom.js';
import { count, counted } from './format.js';
import { badge, button, dialog, table, title, to } from './parts.js';

export const letters = (visit) => {
  let rows = [];
  const redrive = ({ group, waiting }) =>
    dialog({
      heading: `Write them again?`,
      action: 'Write them again',
      fields: [h('p', `${counted(waiting, 'record')} that ${group} gave up ${waiting === 1 ? 'goes' : 'go'} back to where ${waiting === 1 ? 'it was' : 'they were'}, and the group gets ${waiting === 1 ? 'it' : 'them'} again.`)],
      act: async () => {
        const done = await visit.change('groups/redrive', { group }, null);
        const records = (done.answer ?? []).reduce((all, row) => all + Number(row.records), 0);
        visit.toast(`${counted(records, 'record')} written again`);
      },
    });
  return {
    title: 'Dead letters',
    async load(signal) {
      const found = await look('letters', { limit: 1000 }, signal);
      rows = found.answer;
      this.command = found.command;
    },
    view: () => [
      title('Dead letters'),
      h('p.lead', 'Records that the members of a queue rejected, or had too often.'),
      table(
        [
          { name: 'Queue', main: true, of: (row) => h('a', { href: to('groups', row.group) }, row.group) },
          { name: 'Kept in', of: (row) => h('a', { href: to('topics', row.topic) }, row.topic) },
          { name: 'Letters', number: true, of: (row) => count(row.letters) },
          { name: 'Not written again', number: true, of: (row) => (row.waiting > 0 ? badge('warning', count(row.waiting)) : count(row.waiting)) },
          { name: '', of: (row) => row.waiting > 0 && button('Write them again…', () => redrive(row), { 'aria-label': `Write those of ${row.group} again` }) },
        ],
        rows,
        { label: 'Dead letters', key: (row) => row.group, empty: 'No queue keeps dead letters: `keld config set group:workers errors.deadletterqueue.topic.name=dlq.jobs` has one do so.' },
      ),
    ],
  };
};
