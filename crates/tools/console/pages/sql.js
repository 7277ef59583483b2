import { records as read } from './api.js';
import { h } from './dom.js';
import { FILE_BYTES_MAX, save } from './export.js';
import { bytes, count, counted } from './format.js';
import { button, checkbox, remedy, title, to } from './parts.js';
import { catalog, identifier } from './sql_catalog.js';
import { resultChart, resultTable } from './sql_results.js';

/** @typedef {import('./sql_results.js').Result} Result */
/** @typedef {{ offsets_read: number, offsets: number, bytes: number }} Progress */
/** @typedef {{ rows: number, is_truncated: boolean, elapsed_ms: number, notices: string[] }} Summary */
/** @typedef {{ error: string, hint?: string }} Failure */
/** @typedef {{ running?: AbortController, progress?: Progress, summary?: Summary, failure?: Failure }} Run */

// The statement travels in the URL, whose length servers and proxies limit.
const ENCODED_STATEMENT_BYTES_MAX = 32 * 1024;
const PLACEHOLDER = "select date_trunc('minute', _time) as minute, count(*) from orders group by 1 order by 1";

const HISTORY_MAX = 50;
const SUGGESTIONS_MAX = 20;

let visits = 0;
/** @type {string[]} The statements that have run, newest first. They can hold secrets, so they are not stored. */
let recent = [];

/** @param {{ given: Record<string, string>, draw: () => void, toast: (text: string) => void }} visit */
export const sql = (visit) => {
  /** @type {Run} */
  let current = {};
  /** @type {Result | null} The rows of the last complete query. */
  let shown = null;
  let shownStatement = '';
  // A link only fills the editor, so that opening one cannot start a scan.
  let statement = visit.given.q ?? '';
  let skipsBadRecords = false;
  // A redraw keeps typed text, so each visit needs its own editor to show the statement that it runs.
  visits += 1;
  const editorKey = `editor${visits}`;
  const tables = catalog(() => visit.draw());
  /** @type {{ names: string[], insert: (name: string) => void } | null} */
  let suggestions = null;

  /** Completes the word before the cursor, or offers the names that start with it.
   * @param {HTMLTextAreaElement} textarea */
  const complete = async (textarea) => {
    const text = textarea.value;
    const end = textarea.selectionEnd;
    const start = end - (/\w*$/.exec(text.slice(0, end))?.[0].length ?? 0);
    const names = await tables.complete(text, text.slice(start, end));
    if (textarea.value !== text) return;

    const insert = (/** @type {string} */ name) => {
      textarea.setRangeText(identifier(name), start, end, 'end');
      textarea.focus();
      statement = textarea.value;
      suggestions = null;
      visit.draw();
    };
    suggestions = { names: names.slice(0, SUGGESTIONS_MAX), insert };
    if (names.length === 1) insert(names[0] ?? '');
    else visit.draw();
  };

  const suggested = () => {
    if (!suggestions) return null;
    const { names, insert } = suggestions;
    if (names.length === 0) return h('p.quiet', 'No table or column starts with this word.');
    return h('div.tools', { role: 'group', 'aria-label': 'Suggestions' }, names.map((name) => button(name, () => insert(name))));
  };

  const historyMenu = () => {
    const change = (/** @type {{ target: HTMLSelectElement }} */ { target }) => {
      const textarea = target.closest('.sql-editor')?.querySelector('textarea');
      if (!textarea || !target.value) return;
      statement = target.value;
      textarea.value = statement;
      target.value = '';
      suggestions = null;
      visit.draw();
    };
    const options = recent.map((text) => h('option', { value: text }, text.slice(0, 80)));
    return h('select', { 'aria-label': 'History', disabled: recent.length === 0, on: { change } }, h('option', { value: '' }, 'History'), options);
  };

  /** Runs the statement. Resolves to its summary only if the server confirmed that it is complete.
   * @param {string | null} format the export format, or null to show the rows
   * @param {object} handlers */
  const run = async (format, handlers) => {
    const running = new AbortController();
    /** @type {Run} */
    const state = { running };
    current = state;
    shown = null;
    if (statement.trim()) recent = [...new Set([statement, ...recent])].slice(0, HISTORY_MAX);
    history.replaceState(null, '', to('sql', { q: statement }));
    visit.draw();
    try {
      if (encodeURIComponent(statement).length > ENCODED_STATEMENT_BYTES_MAX) throw new Error(`The statement exceeds ${bytes(ENCODED_STATEMENT_BYTES_MAX)}. Run it with keld sql -f.`);
      const common = {
        progress: (/** @type {Progress} */ progress) => {
          state.progress = progress;
          visit.draw();
        },
        summary: (/** @type {Summary} */ summary) => {
          state.summary = summary;
        },
        trouble: (/** @type {Failure} */ failure) => {
          state.failure = failure;
        },
      };
      await read({ statement, export: format, skip_bad_records: skipsBadRecords || null }, { ...common, ...handlers }, running.signal, 'sql');
      if (!state.summary) state.failure ??= { error: 'The connection ended before the query was complete.' };
    } catch (error) {
      const { message, hint } = /** @type {Error & { hint?: string }} */ (error);
      state.failure = running.signal.aborted ? { error: 'The query was cancelled.' } : { error: message, hint };
    }
    running.abort();
    state.running = undefined;
    return state.failure ? undefined : state.summary;
  };

  const show = async () => {
    if (current.running) return;
    shownStatement = statement;
    /** @type {Result} */
    const result = { columns: [], rows: [] };
    const summary = await run(null, {
      columns: (/** @type {Result['columns']} */ columns) => Object.assign(result, { columns, rows: [] }),
      rows: (/** @type {Result['rows']} */ rows) => result.rows.push(...rows),
    });
    if (summary) shown = result;
    visit.draw();
  };

  /** @param {'csv' | 'jsonl'} format */
  const exportAs = async (format) => {
    /** @type {Blob[]} */
    const parts = [];
    let size = 0;
    const summary = await run(format, {
      export: (/** @type {string} */ text) => {
        const part = new Blob([text]);
        parts.push(part);
        size += part.size;
        if (size > FILE_BYTES_MAX) throw new Error(`The export exceeds ${bytes(FILE_BYTES_MAX)}. Use keld sql --output-file.`);
      },
    });
    if (summary) {
      save(new Blob(parts, { type: format === 'csv' ? 'text/csv' : 'application/jsonl' }), `query.${format}`);
      visit.toast(`Exported ${counted(summary.rows, 'row')}`);
    }
    visit.draw();
  };

  const editor = () => {
    const disabled = Boolean(current.running);
    const input = (/** @type {{ target: HTMLTextAreaElement }} */ { target }) => {
      statement = target.value;
      if (!suggestions) return;
      suggestions = null;
      visit.draw();
    };
    const keydown = (/** @type {KeyboardEvent} */ event) => {
      if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) show();
      if (event.key === ' ' && event.ctrlKey) {
        event.preventDefault();
        complete(/** @type {HTMLTextAreaElement} */ (event.target));
      }
    };
    const change = (/** @type {{ target: HTMLInputElement }} */ { target }) => {
      skipsBadRecords = target.checked;
    };
    return h(
      'div.sql-editor',
      { 'data-key': editorKey },
      h('textarea', { rows: 7, 'aria-label': 'SQL statement', 'data-find': true, placeholder: PLACEHOLDER, spellcheck: 'false', on: { input, keydown } }, statement),
      h(
        'div.tools',
        button('Run', show, { class: 'primary', title: 'Ctrl+Enter', disabled }),
        button('Cancel', () => current.running?.abort(), { disabled: !disabled }),
        button('Export CSV', () => exportAs('csv'), { disabled }),
        button('Export JSON Lines', () => exportAs('jsonl'), { disabled }),
        button('Add to dashboard…', async () => shown && (await import('./dashboard_forms.js')).addPanel(visit, shownStatement, shown), { disabled: !shown }),
        historyMenu(),
        checkbox('Skip bad records', { on: { change } }),
      ),
      suggested(),
    );
  };

  const status = () => {
    const { running, progress, summary, failure } = current;
    if (failure) return [h('p.problem', failure.error), failure.hint && h('p.quiet', remedy(failure.hint))];
    if (running) return h('p', progress ? [h('progress', { max: Math.max(progress.offsets, 1), value: progress.offsets_read, 'aria-label': 'Scan progress' }), ` Read ${bytes(progress.bytes)}`] : 'Running…');
    if (!summary) return h('p.quiet', 'Every topic is a table. Queries run with your permissions. Ctrl+Space completes names. Create tables and views with keld sql.');
    const rows = summary.is_truncated ? h('b', `Only the first ${count(summary.rows)} rows are shown. An export has all of them.`) : `${counted(summary.rows, 'row')} in ${count(summary.elapsed_ms)} ms`;
    return [h('p', rows), summary.notices.map((notice) => h('p.problem', notice))];
  };

  return {
    title: 'SQL',
    // The page loads nothing by itself.
    every: 3_600_000,
    leave: () => {
      current.running?.abort();
      tables.leave();
    },
    view: () => [
      title('SQL'),
      editor(),
      h('div', { role: 'status' }, status()),
      shown && h('div.sql-result', !current.summary?.is_truncated && resultChart(shown), resultTable(shown)),
      h('div', { 'data-key': 'tables' }, tables.view()),
    ],
  };
};
