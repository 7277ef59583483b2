import { change as post, session } from './api.js';
import { h, morph } from './dom.js';
import { counted, duration } from './format.js';
import { checkbox, dialog, field, icon, input, mainColumn, numeric, remedy, table } from './parts.js';

/** @typedef {{ topic: string, missing_records: number | null, missing_s: number | null }} Mirror */
/** @typedef {{ answer: Mirror[], said: string }} Report */

const ALL_ROWS = 1_000_000;
const REFRESH_MS = 2000;

const MODES = {
  promote: { action: 'Promote', text: 'Waits until the source confirms that nothing is missing, then makes the mirror topics writable. Stop the producers on the source cluster first.' },
  failover: { action: 'Fail over', text: 'Makes the mirror topics writable immediately. Records that have not been mirrored will be missing, and open transactions are aborted.' },
};

/** Warnings of an operation, one per line.
 * @param {string} said */
export const warnings = (said) =>
  said.split('\n').filter(Boolean).map((text) => h('p.problem', icon('warning'), ' ', remedy(text.replace(/^warning: /, '').replace(/^./, (first) => first.toUpperCase()))));

/**
 * @param {{ change: (path: string, params: object, text: string, signal: AbortSignal) => Promise<Report> }} visit
 * @param {string} link
 * @param {keyof typeof MODES} mode
 * @param {(said: string) => void} done gets the warnings of the completed operation
 */
export const promoteDialog = (visit, link, mode, done) => {
  const { action, text } = MODES[mode];
  /** @type {Mirror[]} */
  let mirrors = [];
  /** @type {Set<string>} */
  const excluded = new Set();
  const selected = () => mirrors.filter(({ topic }) => !excluded.has(topic));
  const preview = h('div.preview', h('p.quiet', 'Checking the link…'));
  const notes = h('div.preview', { 'aria-live': 'polite' });
  // The source can acknowledge more records after the preview.
  const consent = mode === 'failover' && checkbox('I accept that records may be lost', { name: 'consent' });

  /** @param {Mirror} mirror */
  const choice = ({ topic }) => {
    const toggle = () => {
      if (!excluded.delete(topic)) excluded.add(topic);
    };
    return checkbox(topic, { checked: !excluded.has(topic), on: { change: toggle } });
  };
  let isShown = false;
  /** @param {Report} report */
  const show = ({ answer, said }) => {
    // A mirror that appears while the dialog is open has not been reviewed.
    if (isShown) for (const { topic } of answer) if (!mirrors.some((known) => known.topic === topic)) excluded.add(topic);
    mirrors = answer;
    notes.replaceChildren(...warnings(said.replaceAll('would wait for', 'Waiting for')));
    const rows = table(
      [
        mainColumn('Topic', choice),
        numeric('Last known lag', (row) => (row.missing_records === null ? 'unknown' : counted(row.missing_records, 'record'))),
        numeric('Time lag', (row) => duration(row.missing_s)),
      ],
      mirrors,
      { label: 'Topics that become writable', key: (row) => row.topic },
    );
    if (isShown) morph(preview.firstChild, rows);
    else preview.replaceChildren(rows);
    isShown = true;
  };

  const element = dialog({
    heading: `${action} ${link}?`,
    action,
    danger: true,
    fields: [
      h('p', text, ' Mirroring of these topics stops.'),
      preview,
      notes,
      mode === 'promote' && field('Timeout in seconds', input('timeout', { type: 'number', min: 1, value: 300, required: true }), 'If records are still missing by then, nothing changes.'),
      mode === 'promote' && checkbox('Accept the losses that the link reports', { name: 'accept_loss' }),
      consent,
    ],
    act: async (typed, _form, closed) => {
      const topic = selected().map((mirror) => mirror.topic);
      if (topic.length === 0) throw new Error('Select at least one topic.');
      if (consent && !typed.consent) throw new Error('The source may have records that were not mirrored. Accept the loss to fail over.');
      const isWholeLink = topic.length === mirrors.length;
      const message = isWholeLink ? `The topics of ${link} now accept writes` : `${counted(topic.length, 'topic')} of ${link} now ${topic.length === 1 ? 'accepts' : 'accept'} writes`;
      // As with the command, naming no topic also waits for source topics that are not mirrored yet.
      const request = { link, topic: isWholeLink ? [] : topic, timeout: typed.timeout, accept_loss: typed.accept_loss ? true : undefined };
      // Closing the dialog cancels the wait, so a promotion never happens later.
      const { said } = await visit.change(`links/${mode}`, request, message, closed);
      done(said.split('\n').filter((note) => note.startsWith('warning')).join('\n'));
    },
  });

  const refresh = async () => {
    try {
      show(await post(`links/${mode}`, { link, dry_run: true, limit: ALL_ROWS }));
    } catch (error) {
      if (!isShown) preview.replaceChildren();
      notes.replaceChildren(...warnings(/** @type {Error} */ (error).message));
    }
    setTimeout(() => element.open && refresh(), REFRESH_MS);
  };
  if (session.is_read_only) preview.replaceChildren();
  else refresh();
};
