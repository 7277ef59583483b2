// The monthly cost of each topic's traffic between racks and store requests, at the user's prices.
import { look } from './api.js';
import { h } from './dom.js';
import { bytes, count } from './format.js';
import { anchor, field, input, mainColumn, numeric, remedy, table, tile, title } from './parts.js';

const SHOWN = 500;

/** The parameter, the field of the report and the label of each price. */
const PRICES = [
  ['price_gb', 'per_gb', 'Price per GB between racks'],
  ['price_put', 'per_million_puts', 'Price per million PUT or LIST'],
  ['price_get', 'per_million_gets', 'Price per million GET'],
];

/** @type {(value: any, format: (value: any) => string) => string} */
const known = (value, format) => (value === null ? 'unknown' : format(value));

/** @param {number | null} value */
const amount = (value) => known(value, (it) => Math.abs(it).toLocaleString('en', { minimumFractionDigits: 2, maximumFractionDigits: 2 }));

/** @type {(value: number | null, isOn?: boolean) => string} */
const saving = (value, isOn) =>
  known(value, (it) => (it < -0.005 ? `${isOn ? 'on, costs' : 'would cost'} ${amount(it)} more` : `${isOn ? 'on, saves' : 'would save'} ${amount(it)}`));

/** Consumers that name no rack may be in any.
 * @param {any} row */
const consumers = (row) => {
  if (row.unknown_consumer_bytes === 0) return bytes(row.consumer_bytes);
  return row.consumer_bytes ? `at least ${bytes(row.consumer_bytes)}` : 'unknown';
};

const COLUMNS = [
  mainColumn('Topic', (row) => anchor('topics', row.topic)),
  numeric('Replication', (row) => known(row.replication_bytes, bytes)),
  numeric('Consumers', consumers),
  numeric('Rack unknown', (row) => known(row.unknown_rack_bytes, bytes)),
  numeric('PUT and LIST', (row) => known(row.requests, (it) => count(Math.round(it.put + it.list)))),
  numeric('GET', (row) => known(row.requests, (it) => count(Math.round(it.get)))),
  numeric('Cost', (row) => amount(row.cost)),
  numeric('With object', (row) => (row.is_internal ? '–' : saving(row.object_saving, row.is_object))),
];

/** @param {any} visit */
export const page = (visit) => {
  /** @type {any} */
  let report = null;
  /** @param {string[]} price */
  const priceField = ([name, key, label]) => {
    /** @param {{ target: HTMLInputElement }} event */
    const change = ({ target }) => target.reportValidity() && visit.set({ [name]: target.value });
    return field(label, input(name, { type: 'number', min: 0, step: 'any', value: report.prices[key], on: { change } }));
  };
  return {
    title: 'Cost',
    every: 30_000,
    command: '',
    /** @param {AbortSignal} signal */
    async load(signal) {
      const prices = PRICES.map(([name]) => [name, visit.given[name]]).filter(([, price]) => price);
      const response = await look('cost', { ...Object.fromEntries(prices), limit: SHOWN }, signal);
      report = response.answer;
      this.command = response.command;
    },
    view: () => [
      title('Cost'),
      h('p.lead', `Traffic between racks and object store requests per month, ${report.period}.`),
      h(
        'div.tiles',
        tile('total', amount(report.cost)),
        tile('for requests of no topic', amount(report.shared_cost)),
        tile('object on all other topics', saving(report.saving_if_all_object)),
      ),
      h('div.tiles', PRICES.map(priceField)),
      table(COLUMNS, report.topics, { label: 'Cost by topic', key: (row) => row.topic, empty: 'No topics.' }),
      report.topics_total > report.topics.length && h('p.quiet', `${count(report.topics_total - report.topics.length)} more`),
      h('p.quiet', remedy('Rack unknown is not priced: it is producers, and consumers without `client.rack`.')),
      report.notes.map((/** @type {string} */ note) => h('p.quiet', 'Note: ', remedy(note))),
    ],
  };
};
