import { look, session } from './api.js';
import { h } from './dom.js';
import { bytes, count, counted } from './format.js';
import { badge, button, dialog, field, filter, findings, input, mainColumn, needsKeld, numeric, pager, remedy, select, table, tabs, title, to } from './parts.js';

const LIMIT = 100;

const OPERATIONS = ['read', 'write', 'create', 'delete', 'alter', 'describe', 'describe_configs', 'alter_configs', 'idempotent_write', 'cluster_action', 'all'];
const KINDS = [['topic', 'Topic'], ['group', 'Group'], ['transactional_id', 'Transactional ID'], ['cluster', 'Cluster']];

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
      found.secure && h('p.lead', badge('good', 'secure'), ' The security check found no problems.'),
      findings(found.findings.map((finding) => ({ ...finding, what: finding.to ? `${finding.open} is open to ${finding.to}. Possible access: ${finding.may}` : finding.open, do: `\`${finding.do.replaceAll('\n', '` `')}\``, partitions: finding.places }))),
    ],
  };
};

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
      h('div.tools', filter(visit.given.match ?? '', (match) => visit.set({ match, skip: '' }), `Search ${label === 'ACLs' ? label : label.toLowerCase()}`), h('span.quiet', counted(total, 'entry', 'entries')), action),
      table(columns, rows, { label, empty, key }),
      pager({ total, skip: visit.skip, limit: LIMIT }, visit.turnPage),
    ],
  };
};

const about = (kind, name) => (kind === 'cluster' ? { cluster: true } : { [kind]: name });

/** Fails if the list `at` has a row for which `isSame` holds, because the change would replace it. */
const refuseKnown = async (at, match, isSame, what) => {
  const { answer } = await look(at, { match, limit: 1e6 });
  if (answer.some(isSame)) throw new Error(`${what} already exists. Change it in the list.`);
};

const allow = (visit, isRole) =>
  dialog({
    heading: isRole ? 'Create role' : 'Create ACL',
    action: 'Create',
    fields: [
      field(isRole ? 'Role' : 'Principal', input('principal', { required: true, autofocus: true, placeholder: isRole ? 'billing' : 'anna, Role:billing, or * for all users' })),
      field('Permission', select('how', [['allow', 'Allow'], ['deny', 'Deny']], 'allow')),
      field('Operation', select('operations', OPERATIONS.map((one) => [one, one.replaceAll('_', ' ')]), 'read')),
      h('div.row', field('Resource type', select('kind', KINDS, 'topic')), field('Resource name', input('name', { placeholder: 'orders, or orders.*' }), 'End with * to match a prefix.')),
    ],
    act: ({ principal, how, operations, kind, name }) => visit.change(`rights/${how}`, { principal: isRole ? principal.replace(/^(Role:)?/, 'Role:') : principal, operations, ...about(kind, name) }, 'Created the ACL'),
  });

const roleOf = (row) => (row.type.toLowerCase() === 'user' && row.name.startsWith('Role:') ? row.name.slice('Role:'.length) : null);

/** The resource name, marked if its trailing `*` is an ordinary character instead of a prefix. */
const nameOf = (row) => (row.literal ? `${row.name} (literal)` : row.name);

const take = (visit, role, members) =>
  dialog({
    heading: `Revoke role ${role}`,
    action: 'Revoke',
    danger: true,
    fields: [field('Principal', select('member', members.map((one) => [one, one]), members[0]))],
    act: ({ member }) => visit.change('roles/take', { role, members: member }, `Revoked role ${role} from ${member}`),
  });

const rights = (visit) => {
  const remove = (row) => {
    if (roleOf(row)) return take(visit, roleOf(row), [row.principal]);
    const { principal, permission, operation, type, host } = row;
    const request = { principal, operations: operation.toLowerCase(), ...about(type.toLowerCase(), row.name), literal: row.literal === true, [permission.toLowerCase()]: true, host };
    return dialog({
      heading: 'Delete this ACL?',
      action: 'Delete',
      danger: true,
      fields: h('p', `${principal}: ${permission} ${operation} ${type} ${nameOf(row)}${host === '*' ? '' : ` from ${host}`}`),
      act: () => visit.change('rights/remove', request, 'Deleted the ACL'),
    });
  };
  return list(
    visit,
    'rights',
    [
      mainColumn('Principal', (row) => row.principal),
      { name: 'Permission', of: (row) => badge(row.permission === 'ALLOW' ? 'good' : 'critical', row.permission.toLowerCase()) },
      { name: 'Operation', of: (row) => (roleOf(row) ? 'member of' : row.operation.toLowerCase().replaceAll('_', ' ')) },
      { name: 'Resource', of: (row) => (roleOf(row) ? `role ${roleOf(row)}` : `${row.type.toLowerCase()} ${nameOf(row)}`) },
      { name: 'Host', of: (row) => (row.host === '*' ? 'any' : row.host) },
      { name: '', of: (row) => button('Delete', () => remove(row), { 'aria-label': `Delete ACL of ${row.principal}` }) },
    ],
    { label: 'ACLs', empty: 'No ACLs. Create one with `keld acl add anna read -t orders`', key: (row) => JSON.stringify(row), action: button('Create ACL', () => allow(visit), { class: 'primary' }) },
  );
};

const roles = (visit) => {
  if (session.is_keld === false) return { load: async () => {}, view: () => needsKeld('Granting permissions through roles', 'Create ACLs for each principal instead.') };
  const give = (role) =>
    dialog({
      heading: `Grant role ${role}`,
      action: 'Grant',
      fields: [field('Principal', input('member', { required: true, autofocus: true, placeholder: 'anna, Group:accounting, or * for all users' }))],
      act: ({ member }) => visit.change('roles/give', { role, members: member }, `Granted role ${role} to ${member}`),
    });
  const remove = (role) =>
    dialog({
      heading: `Delete role ${role}?`,
      action: 'Delete',
      danger: true,
      fields: [h('p', 'All members lose the permissions of this role.')],
      act: () => visit.change('roles/delete', { role }, `Deleted ${role}`),
    });
  const actions = ({ role, members }) =>
    h(
      'span.buttons',
      button('Grant…', () => give(role), { 'aria-label': `Grant ${role}` }),
      members.length > 0 && button('Revoke…', () => take(visit, role, members), { 'aria-label': `Revoke ${role}` }),
      button('Delete', () => remove(role), { class: 'danger', 'aria-label': `Delete ${role}` }),
    );
  return list(
    visit,
    'roles',
    [
      mainColumn('Role', (row) => row.role),
      { name: 'Members', of: (row) => (row.members ?? []).join(', ') || '–' },
      { name: 'Permissions', of: (row) => (row.rights ?? []).join(', ') || '–' },
      { name: '', of: actions },
    ],
    { label: 'Roles', empty: "No roles. Create one with `keld role allow billing read -t 'orders.*'`", key: (row) => row.role, action: button('Create role', () => allow(visit, true), { class: 'primary' }) },
  );
};

const users = (visit) => {
  const set = (name) =>
    dialog({
      heading: name ? `Change password of ${name}` : 'Create user',
      action: name ? 'Change password' : 'Create',
      fields: [
        !name && field('Username', input('user', { required: true, autofocus: true })),
        field('Password', input('password', { type: 'password', required: true, autocomplete: 'new-password' }), 'Brokers store only a salted hash of the password.'),
      ],
      act: async ({ user, password }) => {
        if (!name) await refuseKnown('users', user, (row) => row.user === user, `User ${user}`);
        await visit.change('users/password', { user: name ?? user, password });
      },
    });
  const remove = (name) =>
    dialog({ heading: `Delete user ${name}?`, action: 'Delete', danger: true, fields: [h('p', 'This deletes the SCRAM credentials of the user. ACLs are kept.')], act: () => visit.change('users/delete', { user: name }) });
  return list(
    visit,
    'users',
    [
      mainColumn('User', (row) => row.user),
      { name: 'SASL mechanisms', of: (row) => row.mechanisms.join(', ') },
      { name: '', of: ({ user }) => h('span.buttons', button('Change password…', () => set(user), { 'aria-label': `Change password of ${user}` }), button('Delete', () => remove(user), { class: 'danger', 'aria-label': `Delete ${user}` })) },
    ],
    { label: 'Users', empty: 'No SCRAM users. PLAIN users are defined in the configuration file of each node.', key: (row) => row.user, action: button('Create user', () => set(null), { class: 'primary' }) },
  );
};

const QUOTAS = [['producer_byte_rate', 'Produce rate (bytes/s)'], ['consumer_byte_rate', 'Consume rate (bytes/s)'], ['request_percentage', 'Request time (% of one thread)'], ['controller_mutation_rate', 'Controller mutations per second']];

const quotas = (visit) => {
  const set = (row = {}) =>
    dialog({
      heading: row.name ? 'Edit quota' : 'Create quota',
      action: 'Save',
      fields: [
        h('div.row', field('User', input('user', { value: row.user ?? '', autofocus: true, disabled: !!row.name }), 'Use * for the default quota.'), field('Client ID', input('client_id', { value: row.client_id ?? '', disabled: !!row.name }))),
        field('Quota type', select('name', QUOTAS, row.name ?? 'producer_byte_rate', { disabled: !!row.name })),
        field('Limit', input('value', { type: 'number', min: 0, step: 'any', value: row.value ?? '' }), 'Leave empty to remove the quota.'),
      ],
      act: async (typed) => {
        const { user, client_id: client, name, value } = { ...row, ...typed };
        const key = { user: user || null, client_id: client || null, name };
        if (!row.name) await refuseKnown('quotas', name, (other) => Object.entries(key).every(([field, own]) => (other[field] ?? null) === own), 'This quota');
        await visit.change('quotas/set', { ...key, value: value || null });
      },
    });
  const text = (row) => (row.name.endsWith('byte_rate') ? `${bytes(row.value)}/s` : count(row.value));
  return list(
    visit,
    'quotas',
    [
      mainColumn('User', (row) => row.user ?? row.ip ?? '–'),
      { name: 'Client ID', of: (row) => row.client_id ?? '–' },
      { name: 'Quota type', of: (row) => (QUOTAS.find(([name]) => name === row.name)?.[1] ?? row.name) },
      numeric('Limit', text),
      { name: '', of: (row) => !row.ip && button('Edit', () => set(row)) },
    ],
    { label: 'Quotas', empty: 'No quotas are set.', key: (row) => JSON.stringify(row), action: button('Create quota', () => set(), { class: 'primary' }) },
  );
};

const PARTS = [['', 'Security check', openings], ['rights', 'ACLs', rights], ['roles', 'Roles', roles], ['users', 'Users', users], ['quotas', 'Quotas', quotas]];

export const access = (visit) => {
  const part = visit.parts[1] ?? '';
  const inner = (PARTS.find(([key]) => key === part) ?? PARTS[0])[2](visit);
  let refusal = null;
  return {
    title: 'Security',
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
      title('Security'),
      tabs(part, PARTS.map(([key, text]) => [key, text, to('access', ...(key ? [key] : []))])),
      refusal ? h('p.empty', refusal.code === 'SECURITY_DISABLED' ? 'No authorizer is configured, so every client has full access.' : refusal.message, h('br'), remedy(refusal.hint ?? '')) : inner.view(),
    ],
  };
};
