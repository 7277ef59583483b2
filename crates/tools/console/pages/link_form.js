import { change as post } from './api.js';
import { h } from './dom.js';
import { count, counted } from './format.js';
import { dialog, field, input, mainColumn, select, table, tally } from './parts.js';

/** @typedef {{ topic: string, partitions: number, mirror: string }} PlannedMirror */

const MECHANISMS = [['', 'None'], ...['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512'].map((name) => [name, name])];

/** @type {(name: string, text: string) => Element} */
const checkbox = (name, text) => h('label.check', h('input', { type: 'checkbox', name, value: 'true' }), text);

/** @type {(name: string, label: string, hint: string) => Element} */
const pem = (name, label, hint) => field(label, h('textarea', { name, rows: 2, spellcheck: 'false', autocomplete: 'off' }), hint);

const fields = () => [
  h(
    'div.fields',
    field('Name', input('link', { required: true, autofocus: true, pattern: '[A-Za-z0-9_\\-]+', title: 'Use letters, digits, hyphens and underscores' })),
    field('Source brokers', input('from', { required: true, placeholder: 'kafka-1:9092,kafka-2:9092' }), 'Keld or Apache Kafka.'),
    field('Topics', input('topics', { required: true, value: '*' }), 'Comma separated. * matches any characters.'),
    field('Consumer groups', input('groups', { value: '*' }), 'The groups whose offsets are copied. Empty for none.'),
    checkbox('pipes', 'Also take over pipes and views at a failover (--pipes)'),
  ),
  h(
    'details',
    h('summary', 'TLS and authentication'),
    h(
      'div.fields',
      field('SASL mechanism', select('mechanism', MECHANISMS), 'For Kerberos or OAuth, use keld link create --from-config.'),
      checkbox('tls', 'Connect with TLS'),
      field('User name', input('username')),
      field('Password', input('password', { type: 'password', autocomplete: 'new-password' })),
      pem('certificate', 'Client certificate', 'PEM, for mTLS.'),
      pem('key', 'Private key', 'Unencrypted PEM, for mTLS.'),
      pem('ca_certificates', 'CA certificates', "PEM. If empty, the system's CAs."),
    ),
  ),
  h(
    'details',
    h('summary', 'Advanced'),
    h(
      'div.fields',
      field('Excluded topics', input('exclude'), 'Comma separated.'),
      field('Mirror name prefix', input('prefix'), 'Such as west. to keep the original names free.'),
      field('ACL principals', input('acls'), 'The principals whose ACLs are copied, such as User:*.'),
      field('Replication factor', input('replication_factor', { type: 'number', min: 1, placeholder: 'Broker default' })),
      checkbox('unseen', 'Do not check the source first (--unseen)'),
    ),
  ),
];

/** @param {PlannedMirror[]} mirrors
 * @param {number} total */
const plan = (mirrors, total) => [
  h('p', `The link will mirror ${counted(total, 'topic')}${total > mirrors.length ? `, of which these are the first ${count(mirrors.length)}` : ''}. Mirrors are read-only until they are promoted.`),
  table(
    [
      mainColumn('Source topic', (row) => row.topic),
      tally('Partitions', 'partitions'),
      { name: 'Mirror topic', of: (row) => row.mirror },
    ],
    mirrors,
    { label: 'Topics to mirror', empty: 'The source has no matching topic yet.' },
  ),
];

/** @param {{ change: (path: string, params: object, text: string) => Promise<{ said: string }>, go: (...parts: string[]) => void, toast: (text: string) => void }} visit */
export const linkForm = (visit) => {
  /** An empty list of groups means none. Any other empty field is left out.
   * @param {Record<string, string>} typed */
  const requestOf = (typed) => Object.fromEntries(Object.entries(typed).filter(([name, value]) => value !== '' || name === 'groups'));
  dialog({
    heading: 'Create cluster link',
    action: 'Create link',
    wide: true,
    fields: fields(),
    preview: async (typed, _form, closed) => {
      const { answer, total } = await post('links/create', { ...requestOf(typed), dry_run: true }, closed);
      return typed.unseen ? [h('p', 'The settings are valid. The source was not contacted.')] : plan(answer, total);
    },
    act: async (typed) => {
      const { said } = await visit.change('links/create', requestOf(typed), `Created link ${typed.link}`);
      if (said) visit.toast(said.split('\n')[0]);
      visit.go('links', typed.link);
    },
  });
};
