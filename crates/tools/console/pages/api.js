// Calls of this node. All addresses are told from where the page is, so that it works below any prefix.

export class Trouble extends Error {
  constructor(message, hint, status, code = null) {
    super(message);
    this.hint = hint;
    this.status = status;
    /** @type {string | null} The name of the Kafka error code that caused the failure. */
    this.code = code;
  }
}

/**
 * @typedef {object} Session
 * @property {boolean} has_login
 * @property {boolean} has_password_login
 * @property {string | null} sso_redirect_uri
 * @property {string | null} user
 * @property {'cookie' | 'header' | 'certificate' | null} authenticated_by
 * @property {string | null} token the CSRF token
 * @property {string | null} cluster the cluster's name in `keld console`, and null in a node's console
 * @property {string[]} clusters the names of all clusters of `keld console`
 * @property {string} cluster_id
 * @property {boolean | null} is_keld false for Apache Kafka, and null if the ACLs hide it
 * @property {boolean} is_read_only
 * @property {boolean} [is_production]
 */

/** @type {Session} The response of `api/session`. `begin` sets it before any page is shown. */
export let session = null;

// Numbers of 64 bits stay whole: as text where JavaScript's would not hold them.
const parse = (text) => {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_, value, context) => {
    const source = context?.source ?? '';
    const isCut = typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source);
    return isCut ? source : value;
  });
};

const query = (given) => {
  const pairs = new URLSearchParams();
  for (const [name, value] of Object.entries(given)) {
    const values = Array.isArray(value) ? value : [value];
    values.filter((one) => one !== undefined && one !== null && one !== '').forEach((one) => pairs.append(name, one));
  }
  return pairs.size > 0 ? `?${pairs}` : '';
};

const send = async (at, { given = {}, isChange = false, signal } = {}) => {
  const headers = { 'x-keld-token': session?.token ?? '' };
  const options = { headers, signal, credentials: 'same-origin', cache: 'no-store' };
  if (isChange) {
    Object.assign(options, { method: 'POST', body: JSON.stringify(given) });
    headers['content-type'] = 'application/json';
  }
  let response;
  try {
    response = await fetch(`api/${at}${isChange ? '' : query(given)}`, options);
  } catch (error) {
    if (signal?.aborted) throw error;
    if (isChange) throw new Trouble('The request got no response.', 'It is not retried. Check whether it took effect before you repeat it.', 0);
    if (session?.cluster) throw new Trouble('Cannot reach the console.', 'Retrying every few seconds. Check that `keld console` is still running.', 0);
    const hint = 'Retrying every few seconds. You can also open the console on another node.';
    throw new Trouble('Cannot reach this node.', hint, 0);
  }
  if (response.ok) return response;
  const told = await response.json().catch(() => ({}));
  throw new Trouble(told.error ?? `The request failed with HTTP status ${response.status}.`, told.hint, response.status, told.code);
};

export const begin = async (signal) => {
  session = { ...session, ...parse(await (await send('session', { signal })).text()) };
  return session;
};

// A node that was started again has new tokens.
const known = async (work, signal) => {
  try {
    return await work();
  } catch (error) {
    const token = session?.token;
    if (error.status !== 403 || (await begin(signal)).token === token) throw error;
    return work();
  }
};

const answer = (at, options) =>
  known(async () => {
    const response = await send(at, options);
    const text = await response.text();
    return text ? parse(text) : null;
  }, options.signal);

/** Looks at something: `{ command, answer, total, said }`. */
export const look = (at, given, signal) => answer(at, { given, signal });

/** In `keld console`, connects to the cluster and adds its ID and `is_keld` to `session`. */
export const connect = async (signal) => {
  Object.assign(session, (await look('cluster', {}, signal)).answer);
};

export const change = (at, given, signal) => answer(at, { given, signal, isChange: true });

/** Reads records as they are found: `on.begin`, `on.records`, `on.trouble`. */
export const records = async (given, on, signal, at = 'records') => {
  const unauthenticated = (detail) => window.dispatchEvent(new CustomEvent('unauthenticated', { detail }));
  const response = await known(() => send(at, { given, signal }), signal).catch((error) => {
    if (error.status === 401) unauthenticated(error);
    throw error;
  });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let [left, last] = ['', ''];
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    // A long event comes in many pieces: only the newest is looked through.
    const isWhole = (last + value).includes('\n\n');
    [left, last] = [left + value, value.at(-1) ?? last];
    if (!isWhole) continue;
    const events = left.split('\n\n');
    left = events.pop();
    for (const event of events) {
      const field = (name) => event.split('\n').find((row) => row.startsWith(`${name}: `))?.slice(name.length + 2);
      const name = field('event');
      if (name === 'end') return;
      if (name === 'unauthenticated') unauthenticated({ message: parse(field('data')).error });
      on[name]?.(parse(field('data')));
    }
  }
};
