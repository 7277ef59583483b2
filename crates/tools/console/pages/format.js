// Numbers, sizes, times and data as people read them, none of them less exact than it came.

import { h } from './dom.js';

const NOTHING = '–';

/** A whole number in groups; numbers beyond 53 bits come as text and stay whole. */
export const count = (value) => {
  if (value === null || value === undefined) return NOTHING;
  return typeof value === 'string' ? BigInt(value).toLocaleString('en') : value.toLocaleString('en');
};

/** `1 topic`, `2 topics`. */
export const counted = (value, what, many = `${what}s`) => `${count(value)} ${value === 1 ? what : many}`;

const scaled = (value, step, units) => {
  let [left, at] = [Math.abs(value), 0];
  while (left >= step && at < units.length - 1) {
    left /= step;
    at += 1;
  }
  const digits = at === 0 || left >= 100 ? 0 : 1;
  return `${value < 0 ? '−' : ''}${left.toFixed(digits).replace(/\.0$/, '')} ${units[at]}`.trim();
};

export const bytes = (value) =>
  value === null || value === undefined ? NOTHING : scaled(Number(value), 1024, ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']);

export const rate = (value) => {
  if (value === null || value === undefined) return NOTHING;
  return value === 0 ? '0/s' : `${scaled(value, 1000, ['', 'k', 'M', 'G'])}/s`;
};

export const duration = (seconds) => {
  if (seconds === null || seconds === undefined) return NOTHING;
  const parts = [['d', 86400], ['h', 3600], ['min', 60], ['s', 1]];
  let left = Math.round(seconds);
  const shown = [];
  for (const [unit, length] of parts) {
    const many = Math.floor(left / length);
    left -= many * length;
    if (many > 0 && shown.length < 2) shown.push(`${many} ${unit}`);
    else if (shown.length > 0) break;
  }
  return shown.join(' ') || '0 s';
};

export const zone = Intl.DateTimeFormat().resolvedOptions().timeZone || 'local time';

const two = (number) => String(number).padStart(2, '0');

export const time = (ms) => {
  const at = new Date(Number(ms));
  if (ms === null || ms === undefined || Number(ms) < 0 || Number.isNaN(at.getTime())) return NOTHING;
  const day = `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())}`;
  const hour = `${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}`;
  return `${day} ${hour}.${String(at.getMilliseconds()).padStart(3, '0')}`;
};

const CONTROLS = /[\u0000-\u0008\u000b-\u001f\u007f]/g;

/** Signs that would move what stands around them, or cannot be seen, are shown as signs. */
export const visible = (text) =>
  text
    .replace(CONTROLS, (sign) => `\\x${sign.charCodeAt(0).toString(16).padStart(2, '0')}`)
    .replace(/[\u200b-\u200f\u202a-\u202e\u2060-\u2069\ufeff]/g, (sign) => `⟨U+${sign.charCodeAt(0).toString(16).toUpperCase()}⟩`);

export const line = (text, most = 300) => visible(text.slice(0, most * 2).replace(/\s+/g, ' ')).slice(0, most);

const TOKEN = /"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*|true|false|null|[{}[\],:]/g;
// Longer texts are shown as they came: a page of elements is slower than one text.
const PRETTY_MAX = 200_000;

/** JSON in lines, its numbers digit for digit as they came; nothing for what is no JSON. */
export const json = (text) => {
  const first = text.trimStart()[0];
  if (text.length > PRETTY_MAX || (first !== '{' && first !== '[')) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const out = [];
  let depth = 0;
  let plain = '';
  const put = (kind, token) => {
    if (plain) out.push(plain);
    plain = '';
    out.push(h(`span.${kind}`, visible(token)));
  };
  const tokens = text.match(TOKEN) ?? [];
  tokens.forEach((token, at) => {
    const next = tokens[at + 1];
    if (token === '{' || token === '[') {
      const isEmpty = next === '}' || next === ']';
      depth += 1;
      plain += isEmpty ? token : `${token}\n${'  '.repeat(depth)}`;
    } else if (token === '}' || token === ']') {
      depth -= 1;
      const before = tokens[at - 1];
      plain += before === '{' || before === '[' ? token : `\n${'  '.repeat(depth)}${token}`;
    } else if (token === ',') plain += `,\n${'  '.repeat(depth)}`;
    else if (token === ':') plain += ': ';
    else if (token[0] === '"') put(next === ':' ? 'name' : 'string', token);
    else put(/[tfn]/.test(token[0]) ? 'word' : 'number', token);
  });
  if (plain) out.push(plain);
  return out;
};

/** Bytes that are no text for people: those that come as base64, and text of control signs. */
export const binary = (text, base64) => {
  if (base64 !== undefined) return Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0));
  const controls = text.slice(0, 1000).match(CONTROLS)?.length ?? 0;
  return controls * 4 > Math.min(text.length, 1000) ? new TextEncoder().encode(text) : null;
};

export const dump = (data, most = 2048) => {
  const lines = [];
  for (let at = 0; at < Math.min(data.length, most); at += 16) {
    const part = [...data.slice(at, at + 16)];
    const digits = part.map((byte) => byte.toString(16).padStart(2, '0')).join(' ').padEnd(47);
    const letters = part.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : '·')).join('');
    lines.push(`${at.toString(16).padStart(4, '0')}  ${digits}  ${letters}`);
  }
  if (data.length > most) lines.push(`… ${counted(data.length - most, 'more byte')}`);
  return lines.join('\n');
};

/** What four or eight bytes are as a number, which many producers write. */
export const asNumber = (data) => {
  const view = new DataView(data.buffer, data.byteOffset, data.length);
  return { 4: () => String(view.getInt32(0)), 8: () => String(view.getBigInt64(0)) }[data.length]?.() ?? null;
};
