import { session } from './api.js';
import { h } from './dom.js';
import { bytes, count } from './format.js';

const ICONS = {
  good: 'M4 10.500l4 4 8-9',
  warning: 'M10 3.500l7 13H3zM10 8v4M10 14.300v.2',
  critical: 'M5.500 5.500l9 9M14.500 5.500l-9 9',
  note: 'M10 2.800a7.200 7.200 0 1 0 0 14.400a7.200 7.200 0 1 0 0-14.400M10 9.200v4.300M10 6.400v.2',
  copy: 'M7 7h9v9H7zM4 13V4h9',
  find: 'M9 4a5 5 0 1 0 0 10A5 5 0 0 0 9 4zM13 13l4 4',
  more: 'M6 8l4 4 4-4',
  menu: 'M3 6h14M3 10h14M3 14h14',
};

export const icon = (name) =>
  h('svg.icon', { viewBox: '0 0 20 20', 'aria-hidden': 'true' }, h('path', { d: ICONS[name] }));

/** The address of a place in the console; each part may hold any letters. */
export const to = (...parts) => {
  const given = typeof parts.at(-1) === 'object' ? parts.pop() : {};
  const pairs = new URLSearchParams(Object.entries(given).filter(([, value]) => value !== undefined && value !== ''));
  const path = parts.map((part) => encodeURIComponent(part)).join('/');
  return `#/${path}${pairs.size > 0 ? `?${pairs}` : ''}`;
};

export const badge = (kind, text, title) => h(`span.badge.${kind}`, { title }, text);

export const button = (text, click, props = {}) => h('button', { type: 'button', ...props, on: { click } }, text);

const copied = async (text, from) => {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // Browsers allow it only where they take the way here for safe.
    const area = h('textarea', { class: 'hidden', 'aria-hidden': 'true' });
    area.value = text;
    document.body.append(area);
    area.select();
    document.execCommand('copy');
    area.remove();
  }
  from.dataset.said = 'Copied';
  setTimeout(() => delete from.dataset.said, 1200);
};

export const copier = (text, label = 'Copy') =>
  h('button.copy', { type: 'button', 'aria-label': label, title: label, on: { click: (event) => copied(text, event.currentTarget) } }, icon('copy'));

export const command = (text) =>
  text && h('div.command', h('span.prompt', { 'aria-hidden': 'true' }, '$'), h('code', { tabindex: '0' }, text), copier(text, 'Copy command'));

/** Sentences with `commands` in them, each ready to copy. */
export const remedy = (text) =>
  text.split('`').map((part, at) => (at % 2 === 0 ? part : h('span.nowrap', h('code', part), copier(part, `Copy ${part}`))));

/** The note that replaces a feature which Apache Kafka does not have.
 * @param {string} feature
 * @param {string} [advice] */
export const needsKeld = (feature, advice) => {
  const cause = session.is_keld === false ? 'This cluster runs Apache Kafka.' : 'To detect them, the console needs the DescribeConfigs permission on the cluster.';
  return h('p.needs-keld', icon('note'), h('span', `${feature} needs Keld brokers. ${cause}`, advice && [' ', remedy(advice)]));
};

/**
 * @template Row
 * @typedef {{ name: any, of: (row: Row, index: number) => any, by?: string, main?: boolean, number?: boolean, wide?: boolean }} Column
 */

/** @type {(name: string, of: (row: any) => unknown) => Column<any>} */
export const numeric = (name, of) => ({ name, of, number: true });

/** @type {typeof numeric} */
export const mainColumn = (name, of) => ({ name, of, main: true });

/** A column with the whole number in a row's `field`. */
export const tally = (name, field) => numeric(name, (row) => count(row[field]));

/** A table. On narrow screens each row becomes a card, in which a `wide` column takes a whole line.
 * @template [Row=any]
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {{ label?: string, empty?: string, key?: (row: Row) => unknown, sort?: string, onSort?: (by: string) => unknown }} [options] */
export const table = (columns, rows, { label, empty = 'No results.', key, sort, onSort } = {}) => {
  if (rows.length === 0) return h('p.empty', remedy(empty));
  const head = columns.map(({ name, number, by }) => {
    const isSorted = by && (sort === by || sort === `-${by}`);
    const next = sort === `-${by}` ? by : number && sort !== by ? `-${by}` : sort === by ? `-${by}` : by;
    const order = isSorted ? (sort === by ? 'ascending' : 'descending') : null;
    const text = by && onSort ? h('button.sort', { type: 'button', on: { click: () => onSort(next) } }, name) : name;
    return h(`th${number ? '.number' : ''}`, { scope: 'col', 'aria-sort': order }, text);
  });
  const body = rows.map((row, at) =>
    h(
      'tr',
      { 'data-key': key ? `r${key(row)}` : null },
      columns.map(({ name, of, number, main, wide }) =>
        h(`td${number ? '.number' : ''}${main ? '.main' : ''}${wide ? '.wide' : ''}`, { 'data-label': typeof name === 'string' ? name : null }, of(row, at)),
      ),
    ),
  );
  return h('div.scroll', h('table', { 'aria-label': label }, h('thead', h('tr', head)), h('tbody', body)));
};

export const pager = ({ total, skip, limit }, go) => {
  if (total === null || total === undefined || total <= limit) return null;
  const last = Math.min(skip + limit, total);
  return h(
    'nav.pager',
    { 'aria-label': 'Pagination' },
    button('Previous', () => go(Math.max(0, skip - limit)), { disabled: skip === 0 }),
    h('span', `${count(skip + 1)}–${count(last)} of ${count(total)}`),
    button('Next', () => go(skip + limit), { disabled: last >= total }),
  );
};

export const filter = (value, change, label) => {
  let timer;
  const input = (event) => {
    const text = event.target.value;
    clearTimeout(timer);
    timer = setTimeout(() => change(text), 150);
  };
  return h('label.find', icon('find'), h('input', { type: 'search', value, placeholder: label, 'aria-label': label, 'data-find': '', spellcheck: 'false', on: { input } }));
};

export const field = (label, input, hint) => {
  // What stands in a field, and what is said of it, is no part of its name.
  input.setAttribute('aria-label', label);
  return h('label.field', h('span.label', label), input, hint && h('span.hint', hint));
};

export const input = (name, props = {}) => h('input', { name, autocomplete: 'off', spellcheck: 'false', ...props });

export const quiet = (...content) => h('span.quiet', ...content);

export const anchor = (section, name) => h('a', { href: to(section, name) }, name);

export const checkbox = (text, props, label = {}) => h('label.check', label, h('input', { type: 'checkbox', ...props }), text);

export const select = (name, options, value, props = {}) =>
  h('select', { name, ...props }, options.map(([key, text]) => h('option', { value: key, selected: String(key) === String(value ?? '') }, text)));

export const tile = (label, value, href, more) =>
  h(href ? 'a.tile' : 'div.tile', { href }, h('span.value', value), h('span.label', label), more && h('span.more', more));

export const meter = (used, total) => {
  const part = total > 0 ? Math.min(1, Math.max(0, used / total)) : 0;
  const kind = part > 0.9 ? 'critical' : part > 0.8 ? 'warning' : 'good';
  const text = `${bytes(used)} of ${bytes(total)} used`;
  return h('div.meter', { role: 'img', 'aria-label': text, title: text }, h(`span.${kind}`, { css: { width: `${(part * 100).toFixed(1)}%` } }));
};

export const spark = (values, format = count) => {
  if (values.length < 2) return null;
  const most = Math.max(...values, 1);
  const points = values.map((value, at) => `${((at / (values.length - 1)) * 58 + 1).toFixed(1)},${(15 - (value / most) * 13).toFixed(1)}`);
  const range = `Last ${values.length} samples: ${format(Math.min(...values))} to ${format(Math.max(...values))}`;
  return h('span', { title: range }, h('svg.spark', { viewBox: '0 0 60 16', 'aria-hidden': 'true' }, h('polyline', { points: points.join(' ') })));
};

export const replica = (partition, broker) => {
  if (partition.leader === broker) return h('span.replica.leader', { title: `Broker ${broker} is the leader` }, 'L');
  if (partition.isr.includes(broker)) return h('span.replica.sync', { title: `Broker ${broker} is in sync` }, '✓');
  if (partition.replicas.includes(broker)) return h('span.replica.out', { title: `Broker ${broker} is out of sync` }, '✕');
  return h('span.replica', { title: `No replica on broker ${broker}` }, '·');
};

export const findings = (all, level = (finding) => finding.level) =>
  all.map((finding) =>
    h(
      `article.finding.${level(finding)}`,
      h('h3', icon(level(finding)), h('span', `${level(finding)}: `), finding.what),
      finding.partitions?.length > 0 && finding.partitions.length < 5 && h('p.quiet', finding.partitions.join(', ')),
      finding.partitions?.length > 4 &&
        h('details', h('summary', `${count(finding.partitions_total ?? finding.partitions.length)} affected`), h('ul.names', finding.partitions.slice(0, 500).map((name) => h('li', name)))),
      h('p.do', h('b', 'Next step: '), remedy(finding.do ?? finding.next ?? '')),
    ),
  );

export const tabs = (current, all) =>
  h('nav.tabs', { 'aria-label': 'Tabs' }, all.map(([key, text, href]) => h('a', { href, 'aria-current': key === current ? 'page' : null }, text)));

export const title = (text, ...more) => h('header.title', h('h1', text), more);

export const values = (form) => Object.fromEntries(new FormData(form));

/** Opens a modal form that names the cluster. It closes unless `act` returns false or fails.
 * `act` gets the form's values without stray spaces, the form, and a signal that aborts when the dialog closes.
 * `preview` gets the same, and returns what `act` would do. Only its own button then runs `act`, and only until
 * the next edit. If that preview no longer holds, `act` returns a new one.
 * @typedef {(values: any, form: HTMLFormElement, signal: AbortSignal) => unknown} Action
 * @param {{ heading: string, fields?: any, action?: string, danger?: boolean, changes?: boolean, wide?: boolean, preview?: Action, act: Action }} options */
export const dialog = ({ heading, fields = [], action = 'Confirm', danger = false, changes = true, wide = false, preview, act }) => {
  const isBlocked = changes && session.is_read_only;
  const confirmation = danger && session.is_production && !isBlocked && h('input', { required: !preview, autocomplete: 'off', spellcheck: 'false' });
  const error = h('div.error', { role: 'alert', hidden: true });
  const shown = preview && h('div.preview', { 'aria-live': 'polite' });
  const close = () => element.close();
  const closed = new AbortController();
  let [edits, isBusy] = [0, false];
  const enable = () => {
    apply.disabled = isBlocked || isBusy || Boolean(shown && !shown.firstChild);
    if (shown) previewButton.disabled = isBlocked || isBusy;
  };
  const run = async (work) => {
    const seen = edits;
    [isBusy, error.hidden] = [true, true];
    enable();
    try {
      if (work === act && confirmation && confirmation.value !== session.cluster) throw new Error(`${session.cluster} is a production cluster. Type its name to confirm.`);
      if (work === preview) shown.replaceChildren();
      const typed = Object.entries(values(form)).map(([name, value]) => [name, form.elements[name].type === 'text' ? value.trim() : value]);
      const result = await work(Object.fromEntries(typed), form, closed.signal);
      if (!Array.isArray(result)) result === false || close();
      else if (seen === edits) {
        shown.replaceChildren(...result);
        shown.scrollIntoView({ block: 'nearest' });
      }
    } catch (trouble) {
      error.hidden = false;
      error.replaceChildren(trouble.message, trouble.hint ? h('p', trouble.hint) : '');
      error.scrollIntoView({ block: 'nearest' });
    }
    isBusy = false;
    enable();
  };
  const previewButton = preview && h('button', { type: 'submit' }, 'Preview');
  // The second half of a double click has not seen the result of the first.
  const click = (event) => (event.detail > 1 ? event.preventDefault() : preview && run(act));
  const apply = h(`button.primary${danger ? '.danger' : ''}`, { type: preview ? 'button' : 'submit', on: { click } }, action);
  const submit = (event) => {
    event.preventDefault();
    run(preview ?? act);
  };
  const edit = ({ target }) => {
    // Escape must not discard what was typed.
    element.setAttribute('closedby', 'none');
    if (target === confirmation) return;
    edits += 1;
    shown?.replaceChildren();
    enable();
  };
  const form = h(
    'form',
    { on: { submit, input: edit } },
    h('h2', heading),
    changes && h('p.cluster', 'Cluster ', h('b', session.cluster ?? session.cluster_id), session.is_production && [' ', badge('warning', 'production')]),
    isBlocked && h('p.error', 'This console is read-only, because it was started with --read-only.'),
    fields,
    shown,
    confirmation && field('Type the cluster name to confirm', confirmation),
    error,
    h('footer', button('Cancel', close), previewButton, apply),
  );
  const element = h(wide ? 'dialog.wide' : 'dialog', { 'aria-label': heading, on: { close: () => { closed.abort(); element.remove(); } } }, form);
  enable();
  document.body.append(element);
  element.showModal();
  return element;
};
