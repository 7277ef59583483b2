import { session } from './api.js';
import { h } from './dom.js';
import { count, visible } from './format.js';
import { badge, button, field, quiet } from './parts.js';

/** @typedef {{ step: string, text: string | null, truncated: boolean }} Step `text` is null if the step changed nothing */
/** @typedef {{ steps: Step[], outcome: keyof typeof OUTCOMES, destination: Record<string, string> }} TestedRecord */
/** @typedef {{ sampled: number, records: TestedRecord[] }} Result */

const OUTCOMES = {
  written: ['good', 'passes'],
  dropped: ['quiet', 'filtered out'],
  dead_letter: ['critical', 'dead letter'],
  stops: ['critical', 'stops the pipe'],
  too_large: ['warning', 'too large to test'],
};

/** @type {Record<string, string>} */
const HINTS = {
  sink: 'JSON values, one per line. Leave it empty to test the newest records of the first topic.',
  file: 'The content of a file.',
  syslog: 'Syslog messages, one per line.',
  otlp: 'An OTLP log request in JSON.',
  generate: 'This source generates its own sample.',
  postgres: 'This source takes no sample. To try its transforms, test a sink on one of its topics.',
  mysql: 'This source takes no sample. To try its transforms, test a sink on one of its topics.',
};

/** @param {TestedRecord} record
 * @param {number} index */
const tested = ({ steps, outcome, destination }, index) => {
  const target = Object.entries(destination).map(([name, value]) => `${name} ${visible(value)}`).join(', ');
  // The last step of a dropped record has no output.
  const hasOutput = (/** @type {number} */ place) => outcome !== 'dropped' || place < steps.length - 1;
  return h(
    'li',
    h('p', h('b', `Record ${index + 1} `), badge(OUTCOMES[outcome][0], OUTCOMES[outcome][1]), target && quiet(` to ${target}`)),
    steps.map(({ step, text, truncated }, place) => [
      step && h('p.step', h('code', visible(step)), text === null && quiet(' no change')),
      text !== null && hasOutput(place) && h('pre', visible(text), truncated && h('i.quiet', ' … truncated')),
    ]),
  );
};

/** @param {(sample: string) => Promise<Result>} run */
export const sampleTest = (run) => {
  const sample = h('textarea', { rows: 3, spellcheck: 'false', placeholder: '{"level":"error","msg":"no stock"}' });
  const hint = h('span');
  const output = h('div.test-output', { 'aria-live': 'polite' });
  const test = async () => {
    start.disabled = true;
    output.replaceChildren(h('p.quiet', 'Testing…'));
    try {
      const { sampled, records } = await run(sample.value);
      const note = sampled > records.length ? h('p.quiet', `Tested the first ${count(records.length)} of ${count(sampled)} records.`) : '';
      output.replaceChildren(note, h('ol.tested', { 'aria-label': 'Test results' }, records.map(tested)));
      output.scrollIntoView({ block: 'nearest' });
    } catch (error) {
      const failure = /** @type {Error & { hint?: string }} */ (error);
      output.replaceChildren(h('div.error', { role: 'alert' }, failure.message, failure.hint && h('p', failure.hint)));
    } finally {
      start.disabled = false;
    }
  };
  const start = button('Run test', test, { disabled: session.is_read_only });
  return {
    element: h(
      'section.sample-test',
      h('h3', 'Test'),
      field('Sample records', sample, hint),
      h('p.test-start', start, h('span.hint', 'Runs the transforms only. Nothing is written, and the connector does not connect.')),
      output,
    ),
    /** @type {(direction: string, connector: string) => void} */
    setConnector: (direction, connector) => {
      hint.textContent = HINTS[direction === 'sink' ? direction : connector] ?? 'JSON values, one per line.';
      output.replaceChildren();
    },
  };
};
