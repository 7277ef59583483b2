import { access } from './access.js';
import { Trouble, begin, change, connect, session } from './api.js';
import { brokers } from './brokers.js';
import { clusters, switcher } from './clusters.js';
import { fill, h, morph } from './dom.js';
import { flow } from './flow.js';
import { zone } from './format.js';
import { group, groups } from './groups.js';
import { letters } from './letters.js';
import { link, links } from './links.js';
import { finishSingleSignOn, logOut, loginForm, needsLogin } from './login.js';
import { moves } from './moves.js';
import { overview } from './overview.js';
import { badge, button, command, icon, needsKeld, remedy, title, to } from './parts.js';
import { pipe, pipes } from './pipes.js';
import { schemas, subject } from './schemas.js';
import { sql } from './sql.js';
import { topic, topics } from './topics.js';

// The first letter of a key leads there, after g.
const PLACES = [
  ['o', 'Overview', []],
  ['f', 'Flow', ['flow']],
  ['h', 'Dashboards', ['dashboards']],
  ['t', 'Topics', ['topics']],
  ['q', 'SQL', ['sql']],
  ['v', 'Views', ['views']],
  ['g', 'Consumer groups', ['groups']],
  ['d', 'Dead letters', ['letters']],
  ['s', 'Schemas', ['schemas']],
  ['p', 'Pipes', ['pipes']],
  ['b', 'Brokers', ['brokers']],
  ['m', 'Reassignments', ['moves']],
  ['c', 'Cost', ['cost']],
  ['a', 'Security', ['access']],
  ['l', 'Cluster links', ['links']],
  ['u', 'Audit log', ['audit']],
];

/** A page whose module is loaded at its first visit. The module's page then takes its place. */
const onDemand = (heading, load) => (visit) => ({
  title: visit.parts[1] ?? heading,
  async load(signal) {
    const { page } = await load();
    if (visit.page === this) visit.page = page(visit);
    await visit.page.load(signal);
  },
});

const dashboards = onDemand('Dashboards', () => import('./dashboards.js'));
const audit = onDemand('Audit log', () => import('./audit.js'));
const cost = onDemand('Cost', () => import('./cost.js'));
const views = onDemand('Views', () => import('./views.js'));

const PAGES = { '': overview, flow, dashboards, views, topics, sql, groups, letters, schemas, pipes, brokers, moves, cost, access, links, audit };
const ONE = { topics: topic, groups: group, schemas: subject, links: link, pipes: pipe };

// The sections that Apache Kafka does not have: the title, the feature, and what to do instead.
const KELD_ONLY = {
  pipes: ['Pipes', 'Running built-in connectors', 'Kafka Connect has its own REST API.'],
  links: ['Cluster links', 'Mirroring with cluster links', 'To mirror this cluster, create the link on a Keld cluster.'],
  cost: ['Cost', 'Measuring traffic between racks', 'Kafka counts bytes by topic, but not by rack.'],
  audit: ['Audit log', 'The audit log', 'Kafka writes denied requests to its authorizer log.'],
};

/** The page of `keld console` until the cluster has responded. It then opens the requested page. */
const connecting = () => ({
  title: `Cannot connect to ${session.cluster}`,
  loading: `Connecting to ${session.cluster}…`,
  every: 3000,
  async load(signal) {
    await connect(signal);
    if (!signal.aborted) open();
  },
});

const pageAt = ([section = '', name]) => {
  if (session.cluster && section === 'clusters') return clusters;
  if (session.is_keld === undefined) return connecting;
  if (session.is_keld === false && Object.hasOwn(KELD_ONLY, section)) {
    const [heading, feature, advice] = KELD_ONLY[section];
    return () => ({ title: heading, view: () => [title(heading), needsKeld(feature, advice)] });
  }
  return Object.hasOwn(PAGES, section) && ((name && ONE[section]) || PAGES[section]);
};

const main = document.getElementById('main');
const side = document.getElementById('side');
const notice = document.getElementById('notice');

let now = null;

const route = () => {
  const [path, query = ''] = location.hash.replace(/^#\/?/, '').split('?');
  const part = (text) => {
    try {
      return decodeURIComponent(text);
    } catch {
      return text;
    }
  };
  return { parts: path.split('/').filter(Boolean).map(part), given: Object.fromEntries(new URLSearchParams(query)) };
};

const toast = (text) => {
  const element = h('p', text);
  const all = document.getElementById('toasts');
  all.append(element);
  // More would cover the page.
  if (all.children.length > 2) all.firstElementChild.remove();
  setTimeout(() => element.remove(), 5000);
};

const warn = (trouble) => {
  const text = trouble && [h('b', trouble.message), trouble.hint && h('span', ' ', remedy(trouble.hint))];
  fill(notice, text ? [h('p', icon('warning'), text)] : []);
};

class Visit {
  constructor({ parts, given }) {
    Object.assign(this, { parts, given, name: parts.join('/') });
    this.left = new AbortController();
    const make = pageAt(parts);
    this.page = make ? make(this) : { title: 'Page not found', view: () => h('p.empty', 'Page not found.') };
    document.title = [this.page.loading ?? this.page.title, make !== clusters && session.cluster, 'Keld'].filter(Boolean).join(' · ');
  }

  get signal() {
    return this.left.signal;
  }

  draw() {
    if (now !== this) return;
    const view = this.trouble ? this.refused() : this.page.view();
    const shown = [view].flat(3).filter((part) => part instanceof Node);
    morph(main, h('main', { id: 'main', tabindex: '-1' }, h('div.page', { 'data-key': `p${this.name}` }, shown, command(this.page.command))));
  }

  refused() {
    const { message, hint } = this.trouble;
    return h('div.trouble', h('h1', this.page.title), h('p', message), hint && h('p.quiet', remedy(hint)), session.cluster && h('p', h('a', { href: to('clusters') }, 'Show all clusters')));
  }

  async load() {
    clearTimeout(this.timer);
    const isFirst = !this.page.isLoaded;
    try {
      if (!document.hidden || isFirst) await this.page.load?.(this.signal);
      this.page.isLoaded = true;
      this.trouble = null;
      warn(null);
    } catch (trouble) {
      if (this.signal.aborted) return;
      if (trouble.status === 401 && !session.cluster) {
        logIn(trouble);
        return;
      }
      if (!(trouble instanceof Trouble)) console.error(trouble);
      if (isFirst && trouble.status !== 0) {
        this.trouble = trouble;
        this.draw();
      } else warn(trouble);
    }
    if (this.signal.aborted) return;
    if (this.page.isLoaded) this.draw();
    // Another look may have ended meanwhile: one timer is enough.
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.load(), this.page.every ?? 5000);
  }

  get skip() {
    return Number(this.given.skip ?? 0);
  }

  turnPage = (skip) => this.set({ skip: skip || '' });

  set(changes) {
    Object.assign(this.given, changes);
    history.replaceState(null, '', to(...this.parts, this.given));
    return this.load();
  }

  async change(at, given, text, signal) {
    const done = await change(at, given, signal);
    toast(typeof text === 'function' ? text(done.answer) : text ?? done?.answer?.done ?? 'Done');
    this.load();
    return done;
  }

  toast(text) {
    toast(text);
  }

  go(...parts) {
    location.hash = to(...parts);
  }

  leave() {
    clearTimeout(this.timer);
    this.left.abort();
    this.page.leave?.();
  }
}

const open = () => {
  const next = route();
  now?.leave();
  now = new Visit(next);
  frame();
  warn(null);
  if (now.page.load) fill(main, [h('p.quiet', now.page.loading ?? 'Loading…')]);
  else now.draw();
  window.scrollTo(0, 0);
  now.load();
};

const theme = () => document.documentElement.dataset.theme ?? 'auto';

const setTheme = (name) => {
  if (name === 'auto') delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = name;
  try {
    localStorage.setItem('keld-theme', name);
  } catch {
    // Some browsers keep nothing.
  }
  frame();
};

const marks = () => [session.is_production && badge('warning', 'production'), session.is_read_only && badge('quiet', 'read-only')];

const frame = () => {
  const at = route().parts[0] ?? '';
  const place = ([key, text, parts]) =>
    h('a', { href: to(...parts), 'aria-current': (parts[0] ?? '') === at ? 'page' : null, title: `g ${key}`, on: { click: () => side.classList.remove('open') } }, text);
  const next = { auto: 'light', light: 'dark', dark: 'auto' }[theme()];
  const who = session?.user && now
    ? [h('span', session.user), session.authenticated_by !== 'header' && button('Log out', () => logOut(logIn))]
    : null;
  fill(side, [
    h('div.brand', h('img', { src: 'icon.svg', alt: '', width: '28', height: '28' }), h('b', 'Keld'), session && !session.cluster && h('span.quiet', `node ${session.node}`)),
    h('button.menu', { type: 'button', 'aria-label': 'Menu', on: { click: () => side.classList.toggle('open') } }, icon('menu')),
    ...(session?.cluster ? [h('div.switcher', switcher(at), h('p', h('a', { href: to('clusters') }, 'All clusters'), marks()))] : []),
    h('nav', { 'aria-label': 'Main navigation' }, PLACES.map(place)),
    h(
      'footer',
      who && h('p', who),
      h('p.quiet', { title: 'Times are shown in this time zone' }, `Time zone: ${zone}`),
      session?.cluster_id && h('p.quiet', { title: session.cluster_id }, `Cluster ${session.cluster_id.slice(0, 8)}…`),
      h('p', button(`Theme: ${theme()}`, () => setTheme(next)), button('Shortcuts', keys)),
    ),
  ]);
};

const logIn = async (problem) => {
  now?.leave();
  now = null;
  await begin().catch(warn);
  frame();
  document.title = 'Log in · Keld';
  main.replaceChildren(loginForm(open, problem));
  main.querySelector('[autofocus], button')?.focus();
};

const keys = () => {
  const rows = [['/', 'Search'], ['j, k', 'Next or previous row'], ['Enter', 'Open the selected row'], ['r', 'Refresh'], ['?', 'Show keyboard shortcuts'], ...PLACES.map(([key, text]) => [`g ${key}`, text])];
  const close = () => element.close();
  const element = h(
    'dialog',
    { 'aria-label': 'Keyboard shortcuts', on: { close: () => element.remove() } },
    h('h2', 'Keyboard shortcuts'),
    h('dl.keys', rows.map(([key, text]) => [h('dt', h('kbd', key)), h('dd', text)])),
    h('footer', button('Close', close)),
  );
  document.body.append(element);
  element.showModal();
};

let isLeading = false;

const press = (event) => {
  const isTyping = event.target.closest?.('input, textarea, select, dialog');
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (isTyping) {
    if (event.key === 'Escape') event.target.blur();
    return;
  }
  const wasLeading = isLeading;
  isLeading = false;
  if (wasLeading) {
    const place = PLACES.find(([key]) => key === event.key);
    if (place) location.hash = to(...place[2]);
    return;
  }
  const step = { j: 1, k: -1 }[event.key];
  if (step) {
    const rows = [...main.querySelectorAll('tbody td.main a, .record > button')];
    const at = rows.indexOf(document.activeElement);
    rows[Math.min(rows.length - 1, Math.max(0, at + step))]?.focus();
  } else if (event.key === 'g') isLeading = true;
  else if (event.key === '/') main.querySelector('[data-find]')?.focus();
  else if (event.key === 'r') now?.load();
  else if (event.key === '?') keys();
  else return;
  event.preventDefault();
};

const start = async () => {
  try {
    const kept = localStorage.getItem('keld-theme');
    if (kept && kept !== 'auto') document.documentElement.dataset.theme = kept;
  } catch {
    // As above.
  }
  document.addEventListener('keydown', press);
  document.addEventListener('visibilitychange', () => !document.hidden && now?.load());
  window.addEventListener('unauthenticated', ({ detail }) => now && logIn(detail));
  // An action outside a dialog has no other place for its error.
  window.addEventListener('unhandledrejection', (event) => {
    if (!(event.reason instanceof Trouble)) return;
    event.preventDefault();
    toast(event.reason.message);
  });
  // The fragment holds the route, so the link must not change it.
  document.querySelector('a.skip').addEventListener('click', (event) => {
    event.preventDefault();
    main.focus();
  });
  window.addEventListener('hashchange', () => now && open());
  for (;;) {
    try {
      await begin();
      break;
    } catch (trouble) {
      warn(trouble);
      if (trouble.status !== 0) {
        fill(main, [h('div.trouble', h('h1', 'Console unavailable'), h('p', trouble.message), trouble.hint && h('p', trouble.hint))]);
        return;
      }
      await new Promise((resolve) => setTimeout(resolve, 1000));
    }
  }
  const problem = await finishSingleSignOn();
  if (needsLogin()) logIn(problem);
  else open();
};

start();
