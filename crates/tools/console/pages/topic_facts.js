import { look } from './api.js';
import { h } from './dom.js';
import { bytes, count, duration } from './format.js';

/** @typedef {Record<string, string | null>} Configs */

/** Reads a topic's configs with their defaults. Returns null if that fails, as it does without the permission.
 * @param {string} topic
 * @param {AbortSignal} signal
 * @returns {Promise<Configs | null>} */
export const loadConfigs = (topic, signal) =>
  look('settings', { resource: `topic:${topic}`, all: true, limit: 1000 }, signal).then(
    ({ answer }) => Object.fromEntries(answer.map((/** @type {{ name: string, value: string | null }} */ { name, value }) => [name, value])),
    () => null,
  );

/** @typedef {{ message: string } | null} Fault
 * @typedef {{ broker: number, cache_hits: number, cache_misses: number, requests: Record<string, number>, fault: Fault }} Store
 * @typedef {{ local_bytes: number | null, remote_bytes: number | null, upload_lag_bytes: number | null, fault: Fault, store: Store | null }} Tiering
 * @typedef {{ tiering: Tiering[], coverage?: { summary: string } }} Stored */

/** Reads what the leaders report on a tiered or an object topic. Returns nothing for another topic, or if that fails.
 * @param {string} topic
 * @param {Configs | null} configs
 * @param {AbortSignal} signal
 * @returns {Promise<Stored>} */
export const loadStored = async (topic, configs, signal) => {
  if (configs?.['remote.storage.enable'] !== 'true' && configs?.['keld.durability'] !== 'object') return { tiering: [] };
  const found = await look('partitions', { topic, limit: 1_000_000 }, signal).catch(() => null);
  const all = found?.answer.map((/** @type {{ tiering?: Tiering }} */ partition) => partition.tiering) ?? [];
  // A sum over some of the partitions would be wrong.
  return { tiering: all.every(Boolean) ? all : [], coverage: found?.answer[0]?.coverage };
};

/** @param {Tiering[]} partitions
 * @returns {string[][]} */
const tieringFacts = (partitions) => {
  /** @param {'local_bytes' | 'remote_bytes' | 'upload_lag_bytes'} field */
  const size = (field) => (partitions.length && partitions.every((one) => one[field] !== null) ? bytes(partitions.reduce((sum, one) => sum + Number(one[field]), 0)) : 'unknown');
  const stores = [...new Map(partitions.flatMap(({ store }) => (store ? [[store.broker, store]] : []))).values()];
  /** @param {(store: Store) => number} value */
  const total = (value) => stores.reduce((sum, store) => sum + Number(value(store)), 0);
  const reads = total((store) => store.cache_hits) + total((store) => store.cache_misses);
  const hitRate = reads ? `${Math.floor((100 * total((store) => store.cache_hits)) / reads)}%` : 'no remote reads';
  const requests = ['GET', 'PUT', 'failed'].map((kind) => `${count(total((store) => store.requests[kind.toLowerCase()] ?? 0))} ${kind}`).join(', ');
  const fault = [...stores, ...partitions].find((one) => one.fault)?.fault;
  return [
    ['Local size', size('local_bytes')],
    ['Remote size', size('remote_bytes')],
    ['Upload lag', size('upload_lag_bytes')],
    ['Leaders’ cache hit rate', stores.length ? hitRate : 'unknown'],
    ['Leaders’ store requests', stores.length ? requests : 'unknown'],
    ...(fault ? [['Store fault', fault.message]] : []),
  ];
};

/** Describes a time limit and a size limit, of which the first to be reached applies.
 * @type {(ms?: string | null, size?: string | null) => string} */
const limits = (ms, size) => {
  if (!ms || !size) return 'unknown';
  const time = Number(ms) < 1000 ? `${ms} ms` : duration(Number(ms) / 1000);
  // Applications write Long.MAX_VALUE for "no limit".
  const isLimit = (/** @type {string} */ text) => Number(text) >= 0 && Number(text) < 2 ** 62;
  return [isLimit(ms) && time, isLimit(size) && `${bytes(size)} per partition`].filter(Boolean).join(' or ') || 'unlimited';
};

/** @param {Configs} configs
 * @param {'ms' | 'bytes'} unit */
const localLimit = (configs, unit) => {
  const own = configs[`local.retention.${unit}`];
  return own === '-2' ? configs[`retention.${unit}`] : own;
};

/** @param {Configs | null} configs
 * @param {Stored} stored */
export const topicFacts = (configs, { tiering, coverage }) => {
  const policy = configs?.['cleanup.policy']?.split(',').map((word) => word.trim()).filter(Boolean);
  // Retention applies only under the `delete` policy.
  const kept = policy?.includes('compact') ? 'the latest value of each key' : 'unlimited';
  const facts = [
    ['Cleanup policy', policy ? policy.join(', ') || 'none' : 'unknown'],
    ['Retention', policy && !policy.includes('delete') ? kept : limits(configs?.['retention.ms'], configs?.['retention.bytes'])],
  ];
  if (configs?.['keld.durability'] === 'object') facts.push(['Object durability', coverage?.summary ?? 'unknown']);
  if (configs?.['remote.storage.enable'] === 'true') {
    facts.push(['Local retention', limits(localLimit(configs, 'ms'), localLimit(configs, 'bytes'))], ...tieringFacts(tiering));
  }
  return h('dl.facts', facts.map(([name, value]) => h('div', h('dt', name), h('dd', value))));
};
