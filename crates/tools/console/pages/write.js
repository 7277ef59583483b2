// Writing a record, a new one or one that is there: what nobody has changed is written as it is stored.

import { look } from './api.js';
import { h } from './dom.js';
import { binary, bytes, count, json } from './format.js';
import { dialog, field, input } from './parts.js';

// Letters of a field that can be changed; a browser takes seconds for each key in more.
const EDITED_MAX = 200_000;

const check = (name, checked, text) => h('label.check', h('input', { type: 'checkbox', name, checked }), text);

const area = (name, rows, text) => {
  const element = h('textarea', { name, rows, spellcheck: 'false' });
  element.value = text;
  return element;
};

/** A key or value, or those of a header, as `keld produce -J` reads them. */
const exact = (record, name) => (`${name}_base64` in record ? { [`${name}_base64`]: record[`${name}_base64`] } : { [name]: record[name] });

/** A header in a line: in JSON where `name: value` would not say all of it. */
const lineOf = (header) => {
  const isPlain = (name) => header[name] !== null && !(`${name}_base64` in header) && header[name] === header[name].trim() && !/\p{Cc}/u.test(header[name]);
  const fits = isPlain('key') && isPlain('value') && /^[^:{][^:]*$/.test(header.key);
  return fits ? `${header.key}: ${header.value}` : JSON.stringify({ ...exact(header, 'key'), ...exact(header, 'value') });
};

const headerOf = (text) => {
  if (text.startsWith('{')) {
    try {
      return JSON.parse(text);
    } catch (error) {
      throw new Error(`“${text.slice(0, 80)}” is not a valid header: ${error.message}`);
    }
  }
  const at = text.indexOf(':');
  if (at < 1) throw new Error(`“${text.slice(0, 80)}” is not a valid header. Use the form name: value.`);
  return { key: text.slice(0, at).trim(), value: text.slice(at + 1).trim() };
};

const part = (label, rows, { stored, decoded }) => {
  const name = label.toLowerCase();
  const hasSchema = `${name}_schema` in decoded;
  const text = decoded[name] ?? '';
  const data = hasSchema ? null : binary(text, decoded[`${name}_base64`]);
  const isLong = (data ? data.length * 3 : text.length) > EDITED_MAX;
  const shown = () => (data ? [...data].map((byte) => byte.toString(16).padStart(2, '0')).join(' ') : text);
  const element = area(name, isLong ? 1 : rows, isLong ? '' : shown());
  if (isLong) element.placeholder = `${bytes(data?.length ?? new Blob([text]).size)}, too large to edit. Leave empty to keep it, or type to replace it.`;
  // Such a field knows only line feeds.
  const first = element.value;
  const ending = text.includes('\r\n') && !/(?<!\r)\n/.test(text) ? '\r\n' : '\n';
  const isHex = data && !isLong;
  return {
    field: field(label, element, isHex && 'Binary data, in hexadecimal.'),
    hasSchema,
    /** Fills the field with JSON, which counts as typed. */
    suggest(template) {
      element.value = h('pre', json(template) ?? template).textContent;
    },
    isEdited: () => element.value !== first,
    /** What is sent, and whether it is yet to be written by a schema. */
    sent(bySchema) {
      const isEdited = element.value !== first;
      if (!isEdited && stored[name] !== null && (hasSchema || !bySchema)) return [exact(stored, name), false];
      if (!isEdited) return [exact({ ...decoded, [name]: text }, name), bySchema];
      if (isHex && !bySchema) return [{ [`${name}_hex`]: element.value.replace(/\s/g, '') }, false];
      return [{ [name]: isLong ? element.value : element.value.replaceAll('\n', ending) }, bySchema];
    },
  };
};

const NOTHING = { key: null, value: null, headers: [] };

/** Asks what to write; `record` has all of one that is there, as it is `stored` and as it is `decoded`. */
export const write = (visit, topic, record, templates = {}) => {
  const { stored, decoded } = record ?? { stored: NOTHING, decoded: NOTHING };
  const [key, value] = [part('Key', 1, { stored, decoded }), part('Value', 8, { stored, decoded })];
  if (templates.key) key.suggest(templates.key);
  if (templates.value) value.suggest(templates.value);
  const headers = area('headers', Math.min(6, Math.max(2, stored.headers.length)), stored.headers.map(lineOf).join('\n'));
  return dialog({
    heading: record ? `Republish record to ${topic}` : `Produce record to ${topic}`,
    action: 'Produce',
    fields: [
      record && h('p.quiet', 'Fields that you do not edit are copied byte for byte. The record keeps its partition unless you edit the key or the partition.'),
      templates.problem && h('p.quiet', `The topic's schemas could not be read: ${templates.problem}`),
      h('div.row', field('Partition', input('partition', { type: 'number', min: 0, placeholder: 'Automatic', value: stored.partition })), check('hasKey', stored.key !== null || Boolean(templates.key), 'Include a key')),
      key.field,
      (key.hasSchema || templates.key) && check('keyBySchema', true, `Serialize an edited JSON key with the latest schema of ${topic}-key`),
      value.field,
      check('isNull', Boolean(record) && stored.value === null, 'Null value (tombstone)'),
      field('Headers', headers, 'One per line: name: value, or {"key": "name", "value": null}'),
      check('bySchema', value.hasSchema || Boolean(templates.value), `Serialize ${value.hasSchema ? 'an edited' : 'the'} JSON value with the latest schema of ${topic}-value`),
    ],
    act: async (typed) => {
      // Who types a key or value where there was none wants one.
      const hasKey = typed.hasKey === 'on' || (stored.key === null && !templates.key && key.isEdited());
      const hasValue = typed.isNull !== 'on' || (Boolean(record) && stored.value === null && value.isEdited());
      const [ownKey, keyBySchema] = hasKey ? key.sent(typed.keyBySchema === 'on') : [{ key: null }, false];
      const [ownValue, bySchema] = hasValue ? value.sent(typed.bySchema === 'on') : [{ value: null }, false];
      // The partition of the original is right only for its key.
      const isByKey = typed.partition === '' || (key.isEdited() && typed.partition === String(stored.partition));
      const sent = {
        ...(isByKey ? {} : { partition: Number(typed.partition) }),
        ...ownKey,
        ...ownValue,
        headers: headers.value.split('\n').filter((text) => text.trim()).map(headerOf),
      };
      const said = ({ offset, partition }) => `Produced to partition ${partition} at offset ${count(offset)}`;
      await visit.change('record', { topic, record: sent, by_schema: bySchema, key_by_schema: keyBySchema }, said);
    },
  });
};

/** Asks for a new record, which starts from the templates of the topic's schemas. */
export const writeNew = async (visit, topic) => {
  const template = async (name) => (await look('template', { subject: `${topic}-${name}` })).answer;
  const templates = await Promise.all([template('key'), template('value')]).then(
    ([key, value]) => ({ key, value }),
    (error) => ({ problem: error.message }),
  );
  if (!visit.signal.aborted && !document.querySelector('dialog[open]')) write(visit, topic, null, templates);
};
