import { look } from './api.js';
import { h } from './dom.js';
import { duration } from './format.js';
import { badge, button, mainColumn, table } from './parts.js';

/** @typedef {{ kind: string, name: string, state: 'ready' | 'paused' | 'warning' | 'failed', what: string }} Check */
/** @typedef {{ ready: boolean, loss: string, cut_age_s: number | null, checks: Check[] }} Drill */

const LEVELS = { ready: 'good', paused: 'quiet', warning: 'warning', failed: 'critical' };

/**
 * The readiness of a standby. A drill connects to every pipe's other system, so it runs once, and
 * again only on request.
 * @param {{ draw: () => void }} visit
 * @param {string} link
 * @returns {() => unknown[]}
 */
export const readiness = (visit, link) => {
  /** @type {Drill | null} */
  let drill = null;
  let error = '';
  /** @type {Date | null} */
  let finished = null;
  let isRunning = false;

  const run = async () => {
    isRunning = true;
    drill = null;
    error = '';
    try {
      drill = (await look('link/drill', { link, limit: 10_000 })).answer;
    } catch (trouble) {
      error = /** @type {Error} */ (trouble).message;
    }
    isRunning = false;
    finished = new Date();
    visit.draw();
  };
  const again = () => {
    run();
    visit.draw();
  };

  const verdict = () => {
    if (isRunning) return h('p.quiet', 'Running the drill…');
    if (!drill) return h('p', badge('quiet', 'unknown'), ' The drill failed: ', error);
    const cut = drill.cut_age_s === null ? '' : ` The cut was ${duration(drill.cut_age_s)} old.`;
    const state = drill.ready ? badge('good', 'ready') : badge('critical', 'not ready');
    return h('p', state, ` At ${finished?.toLocaleTimeString()}, a failover would have lost ${drill.loss}.${cut}`);
  };

  return () => {
    if (!finished && !isRunning) run();
    return [
      h('h2', 'Readiness for a failover ', button('Run drill', again, { disabled: isRunning })),
      verdict(),
      drill &&
        table(
          [
            mainColumn('Object', (row) => `${row.kind} ${row.name}`),
            { name: 'State', of: (row) => badge(LEVELS[row.state], row.state) },
            { name: '', wide: true, of: (row) => row.what },
          ],
          drill.checks,
          { label: 'Readiness', key: (row) => `${row.kind} ${row.name}` },
        ),
    ];
  };
};
