// Who may do what: what is open to whom, rights, roles, users with passwords, quotas.

import { look } from './api.js';
import { h } from './dom.js';
import { bytes, count, counted } from './format.js';
import { badge, button, dialog, field, filter, findings, input, pager, remedy, select, table, tabs, title, to } from './parts.js';

const LIMIT = 100;

const OPERATIONS = ['read', 'write', 'create', 'delete', 'alter', 'describe', 'describe_configs', 'alter_configs', 'idempotent_write', 'cluster_action', 'all'];
const KINDS = [['topic', 'Topic'], ['group', 'Group'], ['transactional_id', 'Transactional id'], ['cluster', 'The cluster']];

const openings = () => {
  let found = null;
  return {
    every: 30_000,
    async load(signal) {
      const told = await look('openings', {}, signal);
      found = told.answer;
      this.command = told.command;
    },
    view: () => [
      found.secure && h('p.lead', badge('good', 'closed'), ' Nothing is open that should not be.'),
      findings(found.findings.map((finding) => ({ ...finding, what: `${finding.open} is open to ${finding.to}, to ${finding.may}`, do: `\`${finding.do.replaceAll('\n', '` `')}\``, partitions: finding.places }))),
    ],
  };
};

/** A list with a filter, of a call that needs nothing else. */
const list = (visit, at, columns, { label, empty, key, action }) => {
  let [rows, total] = [[], 0];
  return {
    every: 15_000,
    async load(signal) {
      const found = await look(at, { match: visit.given.match, skip: visit.given.skip, limit: LIMIT }, signal);
      [rows, total] = [found.answer, found.total ?? found.answer.length];
      this.command = found.command;
    },
    view: () => [
      h('div.tools', filter(visit.given.match ?? '', (match) => visit.set({ match, skip: '' }), `Find ${label.toLowerCase()}`), h('span.quiet', counted(total, 'entry', 'entries')), action),
      table(columns, rows, { label, empty, key }),
      pager({ total, skip: Number(visit.given.skip ?? 0), limit: LIMIT }, (skip) => visit.set({ skip: skip || '' })),
    ],
  };
};

const about = (kind, name) => (kind === 'cluster' ? { cluster: true } : { [kind]: name });

const allow = (visit, whom) =>
  dialog({
    heading: 'Give or deny a right',
    action: 'Set it',
    fields: [
      field('Whom', input('principal', { value: whom, required: true, autofocus: true, placeholder: 'anna, Role:billing, or * for everybody' })),
      field('May', select('how', [['allow', 'do this'], ['deny', 'never do this']], 'allow')),
      field('What', select('operations', OPERATIONS.map((one) => [one, one.replaceAll('_', ' ')]), 'read')),
      h('div.row', field('To', select('kind', KINDS, 'topic')), field('Name', input('name', { placeholder: 'orders, or orders.*' }), '* at the end: all names that begin so')),
    ],
    act: ({ principal, how, operations, kind, name }) => visit.change(`rights/${how}`, { principal, operations, ...about(kind, name) }, 'The right is set'),
  });

/** The role that an entry gives, where it is no right. */
const roleOf = (row) => (row.type.toLowerCase() === 'user' && row.name.startsWith('Role:') ? row.name.slice('Role:'.length) : null);

const take = (visit, role, members) =>
  dialog({
    heading: `Take the role ${role} away`,
    action: 'Take it away',
    danger: true,
    fields: [field('From', select('member', members.map((one) => [one, one]), members[0]))],
    act: ({ member }) => visit.change('roles/take', { role, members: member }, `${member} has lost the role ${role}`),
  });

const rights = (visit) => {
  const remove = async (row) => {
    const kind = row.type.toLowerCase();
    if (roleOf(row)) return take(visit, roleOf(row), [row.principal]);
    // It goes from whatever host, allowed or denied: people see all that goes.
    const isSame = (other) => ['principal', 'operation', 'type', 'name'].every((name) => other[name] === row[name]);
    const all = await look('rights', { match: row.principal, limit: 100_000 }).then((found) => found.answer.filter(isSame), () => [row]);
    return dialog({
      heading: 'Take this away?',
      action: 'Take it away',
      danger: true,
      fields: all.map((one) => h('p', `${one.principal}: ${one.permission} ${one.operation} ${one.type} ${one.name}${one.host === '*' ? '' : ` from ${one.host}`}`)),
      act: () => visit.change('rights/remove', { principal: row.principal, operations: row.operation.toLowerCase(), ...about(kind, row.name) }, 'Taken away'),
    });
  };
  return list(
    visit,
    'rights',
    [
      { name: 'Who', main: true, of: (row) => row.principal },
      { name: 'May', of: (row) => badge(row.permission === 'ALLOW' ? 'good' : 'critical', row.permission.toLowerCase()) },
      { name: 'What', of: (row) => (roleOf(row) ? 'act as' : row.operation.toLowerCase().replaceAll('_', ' ')) },
      { name: 'To', of: (row) => (roleOf(row) ? `role ${roleOf(row)}` : `${row.type.toLowerCase()} ${row.name}`) },
      { name: 'From', of: (row) => (row.host === '*' ? 'anywhere' : row.host) },
      { name: '', of: (row) => button('Remove', () => remove(row), { 'aria-label': `Remove the right of ${row.principal}` }) },
    ],
    { label: 'Rights', empty: 'No rights are set: `keld acl add anna read -t orders` gives one.', key: (row) => JSON.stringify(row), action: button('New right', () => allow(visit), { class: 'primary' }) },
  );
};

const roles = (visit) => {
  const give = (role) =>
    dialog({
      heading: `Give the role ${role}`,
      action: 'Give it',
      fields: [field('Whom', input('member', { required: true, autofocus: true, placeholder: 'anna, Group:accounting, or * for everybody' }))],
      act: ({ member }) => visit.change('roles/give', { role, members: member }, `${member} has the role ${role}`),
    });
  const remove = (role) =>
    dialog({
      heading: `Delete the role ${role}?`,
      action: 'Delete it',
      danger: true,
      fields: [h('p', 'Its rights are gone then, for all who have it.')],
      act: () => visit.change('roles/delete', { role }, `Deleted ${role}`),
    });
  const actions = ({ role, members }) =>
    h(
      'span.buttons',
      button('Give…', () => give(role), { 'aria-label': `Give ${role}` }),
      members.length > 0 && button('Take…', () => take(visit, role, members), { 'aria-label': `Take ${role}` }),
      button('Delete', () => remove(role), { class: 'danger', 'aria-label': `Delete ${role}` }),
    );
  return list(
    visit,
    'roles',
    [
      { name: 'Role', main: true, of: (row) => row.role },
      { name: 'Who has it', of: (row) => (row.members ?? []).join(', ') || '–' },
      { name: 'What it may', of: (row) => (row.rights ?? []).join(', ') || '–' },
      { name: '', of: actions },
    ],
    { label: 'Roles', empty: "There are no roles: `keld role allow billing read -t 'orders.*'` makes one.", key: (row) => row.role, action: button('New role', () => allow(visit, 'Role:'), { class: 'primary' }) },
  );
};

const users = (visit) => {
  const set = (name) =>
    dialog({
      heading: name ? `Another password for ${name}` : 'New user',
      action: 'Set the password',
      fields: [
        !name && field('Name', input('user', { required: true, autofocus: true })),
        field('Password', input('password', { type: 'password', required: true, autocomplete: 'new-password' }), 'Only a hash of it reaches the brokers.'),
      ],
      act: ({ user, password }) => visit.change('users/password', { user: name ?? user, password }),
    });
  const remove = (name) =>
    dialog({ heading: `Delete the password of ${name}?`, action: 'Delete it', danger: true, fields: [h('p', 'Nobody can log in by it then. Rights stay.')], act: () => visit.change('users/delete', { user: name }) });
  return list(
    visit,
    'users',
    [
      { name: 'User', main: true, of: (row) => row.user },
      { name: 'Logs in by', of: (row) => row.mechanisms.join(', ') },
      { name: '', of: ({ user }) => h('span.buttons', button('Password…', () => set(user), { 'aria-label': `Password of ${user}` }), button('Delete', () => remove(user), { class: 'danger', 'aria-label': `Delete ${user}` })) },
    ],
    { label: 'Users', empty: 'No user has a password here. Those of PLAIN stand in the files of nodes.', key: (row) => row.user, action: button('New user', () => set(null), { class: 'primary' }) },
  );
};

const QUOTAS = [['producer_byte_rate', 'Bytes written a second'], ['consumer_byte_rate', 'Bytes read a second'], ['request_percentage', 'Percent of a thread'], ['controller_mutation_rate', 'Changes of metadata a second']];

const quotas = (visit) => {
  const set = (row = {}) =>
    dialog({
      heading: row.name ? 'Change the quota' : 'New quota',
      action: 'Set it',
      fields: [
        h('div.row', field('User', input('user', { value: row.user ?? '', autofocus: true }), '* is every other one'), field('Client id', input('client_id', { value: row.client_id ?? '' }))),
        field('Of what', select('name', QUOTAS, row.name ?? 'producer_byte_rate')),
        field('At most', input('value', { type: 'number', min: 0, step: 'any', value: row.value ?? '' }), 'nothing takes the quota away'),
      ],
      act: ({ user, client_id: client, name, value }) => visit.change('quotas/set', { user: user || null, client_id: client || null, name, value: value || null }),
    });
  const text = (row) => (row.name.endsWith('byte_rate') ? `${bytes(row.value)}/s` : count(row.value));
  return list(
    visit,
    'quotas',
    [
      { name: 'User', main: true, of: (row) => row.user ?? row.ip ?? '–' },
      { name: 'Client id', of: (row) => row.client_id ?? '–' },
      { name: 'Of what', of: (row) => (QUOTAS.find(([name]) => name === row.name)?.[1] ?? row.name) },
      { name: 'At most', number: true, of: text },
      { name: '', of: (row) => !row.ip && button('Change', () => set(row)) },
    ],
    { label: 'Quotas', empty: 'Nobody has a quota.', key: (row) => JSON.stringify(row), action: button('New quota', () => set(), { class: 'primary' }) },
  );
};

const PARTS = [['', 'What is open', openings], ['rights', 'Rights', rights], ['roles', 'Roles', roles], ['users', 'Users', users], ['quotas', 'Quotas', quotas]];

export const access = (visit) => {
  const part = visit.parts[1] ?? '';
  const inner = (PARTS.find(([key]) => key === part) ?? PARTS[0])[2](visit);
  let refusal = null;
  return {
    title: 'Access',
    every: inner.every,
    async load(signal) {
      refusal = null;
      // What is refused is said where it would stand: the other parts may be open.
      await inner.load(signal).catch((error) => {
        if (error.status !== 422) throw error;
        refusal = error;
      });
      this.command = inner.command;
    },
    view: () => [
      title('Access'),
      tabs(part, PARTS.map(([key, text]) => [key, text, to('access', ...(key ? [key] : []))])),
      refusal ? h('p.empty', refusal.message.includes('SECURITY_DISABLED') ? 'Everybody may do everything: no authorizer is set.' : refusal.message, h('br'), remedy(refusal.hint ?? '')) : inner.view(),
    ],
  };
};
