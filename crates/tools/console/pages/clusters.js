import { look, session } from './api.js';
import { h } from './dom.js';
import { badge, mainColumn, remedy, table, tally, title } from './parts.js';

/**
 * @typedef {object} ClusterRow a row of `api/clusters`
 * @property {string} name
 * @property {string | null} bootstrap
 * @property {boolean} is_production
 * @property {'connecting' | 'reachable' | 'unreachable'} state
 * @property {boolean | null} [is_keld]
 * @property {number} [brokers]
 * @property {string} [error]
 */

/** The URL of a page of a cluster. Each cluster has its own path, so tabs share no state.
 * @param {string} name
 * @param {string} page */
const clusterUrl = (name, page) => `../${encodeURIComponent(name)}/#/${page}`;

/** A list that opens the same section of another cluster.
 * @param {string} section */
export const switcher = (section) => {
  const change = (/** @type {Event} */ { target }) => {
    if (!(target instanceof HTMLSelectElement)) return;
    const url = clusterUrl(target.value, section === 'clusters' ? '' : section);
    // The browser's back button may restore this page as it is now.
    target.value = session.cluster ?? '';
    location.assign(url);
  };
  const options = session.clusters.map((name) => h('option', { value: name, selected: name === session.cluster }, name));
  return h('select', { 'aria-label': 'Cluster', on: { change } }, options);
};

const STATE_KINDS = { connecting: 'quiet', reachable: 'good', unreachable: 'critical' };

/** @param {ClusterRow} row */
const product = ({ is_keld: isKeld }) => (typeof isKeld === 'boolean' ? (isKeld ? 'Keld' : 'Kafka') : '–');

/** @type {import('./parts.js').Column<ClusterRow>[]} */
const COLUMNS = [
  mainColumn('Cluster', (row) => [h('a', { href: clusterUrl(row.name, '') }, row.name), row.is_production && [' ', badge('warning', 'production')]]),
  { name: 'State', of: (row) => badge(STATE_KINDS[row.state], row.state) },
  { name: 'Software', of: product },
  tally('Brokers', 'brokers'),
  { name: 'Connection', wide: true, of: (row) => row.error?.replace(`cluster ${row.name} is unreachable: `, '') ?? row.bootstrap },
];

export const clusters = () => {
  /** @type {ClusterRow[]} */
  let rows = [];
  return {
    title: 'Clusters',
    command: 'keld profile list',
    every: 5000,
    /** @param {AbortSignal} signal */
    async load(signal) {
      rows = (await look('clusters', {}, signal)).answer;
      this.every = rows.some((row) => row.state === 'connecting') ? 300 : 5000;
    },
    view: () => [
      title('Clusters'),
      table(COLUMNS, rows, { label: 'Clusters', key: (row) => row.name }),
      h('p.quiet', remedy('To add a cluster, run `keld profile add NAME -b HOST:PORT` and restart the console.')),
    ],
  };
};
