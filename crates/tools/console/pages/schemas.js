import { change as post, look } from './api.js';
import { h } from './dom.js';
import { count, counted, visible } from './format.js';
import { anchor, badge, button, copier, dialog, field, filter, input, pager, quiet, select, table, title, to } from './parts.js';

const LIMIT = 50;

const LEVELS = ['BACKWARD', 'BACKWARD_TRANSITIVE', 'FORWARD', 'FORWARD_TRANSITIVE', 'FULL', 'FULL_TRANSITIVE', 'NONE'];
const FORMATS = [['avro', 'Avro'], ['json', 'JSON Schema'], ['protobuf', 'Protobuf']];

// A schema of ten thousand lines still compares in a moment; more would not.
const LINES_MAX = 4000;

/** A schema in lines; numbers in it stay as they are. */
const lines = (schema) => {
  const text = schema.schema;
  try {
    return JSON.stringify(JSON.parse(text, (_, value, { source }) => (typeof value === 'number' ? JSON.rawJSON(source) : value)), null, 2).split('\n');
  } catch {
    return text.trimEnd().split('\n');
  }
};

const compared = (one, two) => {
  if (one.length * two.length > LINES_MAX * LINES_MAX) return [...one.map((line) => [line, null]), ...two.map((line) => [null, line])];
  // The longest common part, by the lengths of those of the rests.
  const width = two.length + 1;
  const lengths = new Uint16Array((one.length + 1) * width);
  for (let i = one.length - 1; i >= 0; i -= 1) {
    for (let j = two.length - 1; j >= 0; j -= 1) {
      lengths[i * width + j] = one[i] === two[j] ? lengths[(i + 1) * width + j + 1] + 1 : Math.max(lengths[(i + 1) * width + j], lengths[i * width + j + 1]);
    }
  }
  const pairs = [];
  let [i, j] = [0, 0];
  while (i < one.length || j < two.length) {
    if (i < one.length && j < two.length && one[i] === two[j]) pairs.push([one[i++], two[j++]]);
    else if (j === two.length || (i < one.length && lengths[(i + 1) * width + j] >= lengths[i * width + j + 1])) pairs.push([one[i++], null]);
    else pairs.push([null, two[j++]]);
  }
  return pairs;
};

const register = (visit, subject, latest) => {
  const area = h('textarea', { name: 'schema', rows: 14, spellcheck: 'false', required: true });
  area.value = latest ? lines(latest).join('\n') : '{\n  "type": "record",\n  "name": "Order",\n  "fields": [\n    { "name": "id", "type": "long" }\n  ]\n}';
  const format = (latest?.schemaType ?? 'AVRO').toLowerCase();
  const references = (latest?.references ?? []).map((one) => `${one.name}=${one.subject}:${one.version}`);
  return dialog({
    heading: subject ? `Register a new version of ${subject}` : 'Register schema',
    action: 'Register',
    fields: [
      !subject && field('Subject', input('subject', { required: true, autofocus: true, placeholder: 'orders-value' }), 'Most clients use TOPIC-value or TOPIC-key.'),
      field('Format', select('format', FORMATS, format)),
      field('Schema', area),
      field('References', h('textarea', { name: 'references', rows: 2, spellcheck: 'false' }, references.join('\n')), 'One NAME=SUBJECT:VERSION per line.'),
    ],
    act: async (typed) => {
      const given = { subject: subject ?? typed.subject, format: typed.format, schema: typed.schema, reference: typed.references.split('\n').map((line) => line.trim()).filter(Boolean) };
      const { answer } = await post('schemas/check', given).catch((error) => {
        // Without an earlier one there is nothing to follow.
        if (!subject) return { answer: { is_compatible: true } };
        throw error;
      });
      if (answer?.is_compatible === false) throw new Error(`The schema is incompatible with an earlier version: ${(answer.messages ?? []).join('; ')}`);
      await visit.change('schemas/register', given, 'Registered the schema');
      if (!subject) visit.go('schemas', typed.subject);
    },
  });
};

export const schemas = (visit) => {
  let [rows, total] = [[], 0];
  const given = () => ({ match: visit.given.match ?? '', sort: visit.given.sort ?? 'subject', skip: visit.skip });
  return {
    title: 'Schemas',
    every: 15_000,
    async load(signal) {
      const found = await look('subjects', { ...given(), limit: LIMIT }, signal);
      [rows, total] = [found.answer, found.total];
      this.command = found.command;
    },
    view: () => {
      const { match, sort, skip } = given();
      const change = (changes) => visit.set({ skip: '', ...changes });
      return [
        title('Schemas', button('Register schema', () => register(visit, null, null), { class: 'primary' })),
        h('div.tools', filter(match, (text) => change({ match: text }), 'Search subjects and schemas'), quiet(counted(total, 'subject'))),
        table(
          [
            { name: 'Subject', by: 'subject', main: true, of: (row) => anchor('schemas', row.subject) },
            { name: 'Latest version', by: 'version', number: true, of: (row) => count(row.version) },
            { name: 'Schema ID', by: 'id', number: true, of: (row) => count(row.id) },
            { name: 'Format', by: 'schemaType', of: (row) => row.schemaType ?? 'AVRO' },
          ],
          rows,
          { label: 'Subjects', key: (row) => row.subject, sort, onSort: (by) => change({ sort: by }), empty: match ? `No subjects match “${match}”.` : 'No schemas. Register one with `keld schema register orders-value order.avsc`' },
        ),
        pager({ total, skip, limit: LIMIT }, visit.turnPage),
      ];
    },
  };
};

export const subject = (visit) => {
  const [, name] = visit.parts;
  let [versions, level, reasons] = [[], null, null];
  const find = (number) => versions.find((version) => String(version.version) === String(number));
  const chosen = () => {
    const latest = versions.at(-1);
    const later = find(visit.given.later) ?? latest;
    return [find(visit.given.earlier) ?? versions[versions.indexOf(later) - 1] ?? null, later];
  };
  const setLevel = () =>
    dialog({
      heading: `Compatibility of ${name}`,
      action: 'Save',
      fields: field('Compatibility level', select('level', LEVELS.map((one) => [one, one]), level)),
      act: (typed) => visit.change('schemas/level', { ...typed, subject: name }, `Set the compatibility level of ${name} to ${typed.level}`),
    });
  return {
    title: name,
    every: 30_000,
    async load(signal) {
      const [all, set] = await Promise.all([
        look('versions', { subject: name, limit: 1000 }, signal),
        look('level', { subject: name }, signal).catch(() => look('level', {}, signal)),
      ]);
      versions = all.answer;
      level = set.answer?.compatibilityLevel;
      this.command = all.command;
      const [earlier, later] = chosen();
      reasons = null;
      if (earlier) {
        const told = await look('differences', { subject: name, from: earlier.version, to: later.version }, signal);
        reasons = told.answer;
        this.command = told.command;
      }
    },
    view: () => {
      const [earlier, later] = chosen();
      const numbers = versions.map((version) => [version.version, `Version ${version.version}`]);
      const pick = (key, value, options) => select(key, options, value, { 'aria-label': key === 'earlier' ? 'Earlier version' : 'Later version', on: { change: (event) => visit.set({ [key]: event.target.value }) } });
      const side = (text) => h(text === null ? 'td.gap' : 'td', text === null ? '' : visible(text));
      const pairs = earlier ? compared(lines(earlier), lines(later)) : lines(later).map((line) => [line, line]);
      return [
        h('p.crumbs', h('a', { href: to('schemas') }, 'Schemas')),
        title(
          name,
          badge('note', later.schemaType ?? 'AVRO'),
          quiet(`ID ${later.id}`),
          button('New version', () => register(visit, name, later), { class: 'primary' }),
          button('Delete', () =>
            dialog({
              heading: `Delete subject ${name}?`,
              action: 'Delete',
              danger: true,
              fields: [h('p', 'This is a soft delete. New schemas cannot reference the subject, but existing records can still be deserialized.')],
              act: async () => { await visit.change('schemas/delete', { subject: name }, `Deleted ${name}`); visit.go('schemas'); },
            }), { class: 'danger' }),
        ),
        h(
          'div.tools',
          earlier && pick('earlier', earlier.version, numbers),
          versions.length > 1 && [h('span', 'and'), pick('later', later.version, numbers)],
          button(`Compatibility: ${level ?? 'unknown'}…`, setLevel),
          copier(later.schema, 'Copy schema'),
        ),
        reasons && (reasons.length === 0 ? h('p', badge('good', 'compatible'), ' These versions are backward and forward compatible.') : h('div.finding.warning', h('h3', 'These versions are not fully compatible'), h('ul', reasons.map((reason) => h('li', reason))))),
        h(
          `div.scroll.diff${earlier ? '' : '.single'}`,
          { tabindex: '0' },
          h('table', { 'aria-label': 'Schema' }, h('tbody', pairs.map(([one, two]) => h(`tr${one === null ? '.added' : two === null ? '.removed' : ''}`, earlier ? [side(one), side(two)] : side(one))))),
        ),
      ];
    },
  };
};
