import { look } from './api.js';
import { h } from './dom.js';
import { count, counted } from './format.js';
import { anchor, badge, button, dialog, mainColumn, numeric, table, tally, title } from './parts.js';

export const letters = (visit) => {
  let rows = [];
  const redrive = ({ group, waiting }) =>
    dialog({
      heading: 'Redrive dead letters?',
      action: 'Redrive',
      fields: [h('p', `${counted(waiting, 'record')} will be produced to the original topic and delivered to ${group} again. All other groups of that topic receive them too.`)],
      act: async () => {
        const done = await visit.change('groups/redrive', { group }, null);
        const records = (done.answer ?? []).reduce((all, row) => all + Number(row.records), 0);
        visit.toast(`Redrove ${counted(records, 'record')}`);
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
      h('p.lead', 'Records that a share group rejected, or that reached the delivery count limit.'),
      table(
        [
          mainColumn('Share group', (row) => anchor('groups', row.group)),
          { name: 'Dead-letter topic', of: (row) => anchor('topics', row.topic) },
          tally('Records', 'letters'),
          numeric('Not redriven', (row) => (row.waiting > 0 ? badge('warning', count(row.waiting)) : count(row.waiting))),
          { name: '', of: (row) => row.waiting > 0 && button('Redrive…', () => redrive(row), { 'aria-label': `Redrive dead letters of ${row.group}` }) },
        ],
        rows,
        { label: 'Dead letters', key: (row) => row.group, empty: 'No share group has a dead-letter topic. Set one with `keld config set group:workers errors.deadletterqueue.topic.name=dlq.jobs`' },
      ),
    ],
  };
};
