import { change as post } from './api.js';
import { h } from './dom.js';
import { counted } from './format.js';
import { warnings } from './link_promote.js';
import { dialog, field, icon, input, mainColumn, select, table, tally } from './parts.js';

/** @typedef {{ topic: string, partition: number, from: number | null, to: number }} OffsetChange */

const TARGETS = [['earliest', 'Earliest'], ['latest', 'Latest'], ['time', 'Timestamp'], ['ago', 'Duration before now'], ['offset', 'Offset (negative counts from the end)']];
const ALL_ROWS = 1_000_000;
const PREVIEW_ROWS_MAX = 500;
const RANGE_MAX = 10_000;

/** Parses a list such as `0, 4-7`.
 * @param {string} text */
const parsePartitions = (text) =>
  text.replace(/\s*-\s*/g, '-').split(/[\s,]+/).filter(Boolean).flatMap((part) => {
    const [, first, last = first] = part.match(/^(\d{1,9})(?:-(\d{1,9}))?$/) ?? [];
    const length = Number(last) - Number(first) + 1;
    if (!(length >= 1 && length <= RANGE_MAX)) throw new Error(`“${part}” is not a partition or a range. Write a list such as 0, 4-7.`);
    return Array.from({ length }, (_, index) => Number(first) + index);
  });

/** @param {{ to: string, at: string }} typed */
const position = ({ to, at }) => {
  if (to === 'earliest' || to === 'latest') return to;
  if (to === 'time') return new Date(at).toISOString();
  // The server tells the two apart by their form, so `2` must not pass for a duration.
  if (/^[-+]?\d+$/.test(at) !== (to === 'offset')) throw new Error(to === 'offset' ? `“${at}” is not an offset.` : `“${at}” needs a unit, such as 2h or 3d.`);
  return at;
};

/** The warnings among a preview's notes. The other notes are for the command line.
 * @param {string} [said] */
export const previewWarnings = (said = '') => warnings(said.split('\n').filter((note) => note.startsWith('warning: ')).join('\n'));

/** @param {OffsetChange[]} changes */
const changeTable = (changes) => [
  table(
    [
      mainColumn('Partition', (row) => `${row.topic}-${row.partition}`),
      tally('Current offset', 'from'),
      tally('New offset', 'to'),
    ],
    changes.slice(0, PREVIEW_ROWS_MAX),
    { label: 'Offset changes' },
  ),
  changes.length > PREVIEW_ROWS_MAX ? h('p.quiet', `The reset also covers ${counted(changes.length - PREVIEW_ROWS_MAX, 'more partition')}.`) : '',
];

/** Previews a reset, and applies it only if the group has not committed since.
 * @param {{ change: (path: string, params: object, text: string) => Promise<unknown> }} visit
 * @param {{ group: string, members: number, partitions: { topic: string }[] }} group
 * @param {{ topic: string, partition: number }} [only] the partition to preselect */
export const resetOffsets = (visit, { group, members, partitions }, only) => {
  const topics = [...new Set(partitions.map((row) => row.topic))];
  const at = input('at', { 'aria-label': 'Position', hidden: true });
  const target = select('to', TARGETS, 'earliest');
  target.addEventListener('change', () => {
    const isNamed = ['earliest', 'latest'].includes(target.value);
    const placeholder = target.value === 'ago' ? '2h, 3d' : '0, +1 or -10';
    Object.assign(at, { type: target.value === 'time' ? 'datetime-local' : 'text', placeholder, hidden: isNamed, required: !isNamed });
  });
  const choices = [['', 'All topics of this group'], ...topics.map((topic) => [topic, topic])];
  // A group without offsets has no topics to choose from.
  const topic = topics.length === 0 ? input('topic', { required: true }) : select('topic', choices, only?.topic ?? (topics.length === 1 ? topics[0] : ''));
  let previewed = '';
  /** @param {{ topic: string, partitions: string, to: string, at: string }} typed */
  const plan = async (typed) => {
    const partition = parsePartitions(typed.partitions);
    if (partition.length > 0 && !typed.topic && topics.length > 1) throw new Error('Choose the topic of these partitions.');
    const request = { group, topic: typed.topic || null, partition, to: position(typed) };
    const { answer, said } = await post('groups/reset', { ...request, limit: ALL_ROWS });
    /** @type {OffsetChange[]} */
    const changes = answer;
    // The new offsets are not compared, because the end of a busy topic moves all the time.
    const earlier = previewed;
    previewed = JSON.stringify(changes.map((row) => [row.topic, row.partition, row.from]));
    return { request, changes, isSame: earlier === previewed, shown: [...previewWarnings(said), ...changeTable(changes)] };
  };
  dialog({
    heading: `Reset offsets of ${group}`,
    action: 'Reset offsets',
    fields: [
      members > 0 && h('p.problem', icon('warning'), ` The group has ${counted(members, 'active member')}. Stop its consumers first, or the brokers reject the reset.`),
      h('div.row', field('Topic', topic), field('Partitions', input('partitions', { value: only?.partition, placeholder: 'All, or a list such as 0, 4-7' }))),
      field('Reset to', target),
      at,
    ],
    preview: async (typed) => [h('p', 'Review the new offsets:'), ...(await plan(typed)).shown],
    act: async (typed) => {
      const { request, changes, isSame, shown } = await plan(typed);
      if (!isSame) return [h('p', 'The offsets changed after the last preview. Review the new values:'), ...shown];
      return visit.change('groups/reset', { ...request, execute: true }, `Reset the offsets of ${group} in ${counted(changes.length, 'partition')}`);
    },
  });
};
