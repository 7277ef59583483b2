import { change as post, look } from './api.js';
import { h } from './dom.js';
import { counted } from './format.js';
import { dialog, input } from './parts.js';
import { Field, mapField, settingField, stepsField } from './pipe_fields.js';
import { sampleTest } from './pipe_test.js';

/** @typedef {import('./pipe_fields.js').Setting} Setting */
/** @typedef {import('./pipe_fields.js').Settings} Settings */
/** @typedef {{ direction: string, connector: string, description: string, fields: Setting[] }} Connector */
/** @typedef {{ setting: string | null, message: string }} FieldError */

/** Related connector settings that most pipes leave alone, each group with its heading.
 * @type {[string, RegExp][]} */
const GROUPS = [
  ['TLS', /^\w+\.(tls|ssl|channel_binding)/],
  ['Catalog', /^sink\.catalog\./],
  ['S3', /^sink\.s3\./],
];

/** @param {Setting} setting */
const groupOf = ({ setting, section }) => (section === 'advanced' ? 'Advanced' : (GROUPS.find(([, pattern]) => pattern.test(setting))?.[0] ?? ''));

/** @param {Connector} connector */
const idOf = ({ direction, connector }) => `${direction}=${connector}`;

/** The fields of a connector, and their layout.
 * @param {Connector} connector
 * @param {Settings} initial */
const generate = ({ direction, fields: known }, initial) => {
  const steps = stepsField(initial);
  /** @param {Setting} setting */
  const create = (setting) => ({ group: groupOf(setting), field: (setting.setting.endsWith('.') ? mapField : settingField)(setting, initial) });
  const rank = (/** @type {Setting} */ { section, required }) => (section === 'topics' ? 0 : required ? 1 : 2);
  const all = [...known].sort((one, other) => rank(one) - rank(other)).map(create);
  // A stored setting that the connector does not describe stays visible, so that it can be removed.
  const others = Object.keys(initial).filter((key) => key !== direction && !steps.owns(key) && !all.some(({ field }) => field.owns(key)));
  all.push(...others.map((setting) => create({ setting, section: 'advanced', type: 'text', required: false, default: null, description: '' })));
  /** @param {string} name */
  const section = (name) => {
    const fields = all.filter(({ group }) => group === name).map(({ field }) => field);
    const grid = h('div.fields', fields.map((field) => field.element));
    const open = fields.some((field) => Object.keys(initial).some(field.owns));
    return name === '' ? grid : fields.length > 0 && h('details', { open }, h('summary', name), grid);
  };
  return {
    fields: [...all.map(({ field }) => field), steps],
    layout: [['', ...GROUPS.map(([name]) => name), 'Advanced'].map(section), steps.element],
  };
};

/** @param {Connector[]} connectors
 * @param {Connector} current
 * @param {boolean} isFixed */
const chooser = (connectors, current, isFixed) => {
  /** @type {(label: string, direction: string) => Element} */
  const group = (label, direction) =>
    h('optgroup', { label }, connectors.filter((one) => one.direction === direction).map((one) => h('option', { value: idOf(one), selected: one === current }, `${one.connector} ${direction}`)));
  return h('select', { disabled: isFixed }, group('Sources: into topics', 'source'), group('Sinks: out of topics', 'sink'));
};

/** Opens the form for a new pipe, or for the pipe `stored`, whose secrets are redacted.
 * @param {{ change: (path: string, params: object) => Promise<unknown>, go: (...parts: string[]) => void }} visit
 * @param {{ pipe: string, settings: Settings, kept?: Settings }} [stored] */
export const pipeForm = async (visit, stored) => {
  /** @type {Connector[]} */
  const connectors = (await look('pipes/connectors', {})).answer;
  // A double click must not open two forms.
  if (document.querySelector('dialog[open]')) return;
  const { source, sink } = stored?.settings ?? { source: 'http' };
  const id = (source ? `source=${source.trim()}` : `sink=${sink?.trim() || 'topic'}`).toLowerCase();
  let connector = connectors.find((one) => idOf(one) === id) ?? connectors[0];
  let base = stored?.settings ?? { [connector.direction]: connector.connector };
  let replace = Boolean(stored);
  let known = stored && JSON.stringify(stored.settings);
  let validations = 0;
  /** @type {Field[]} */
  let fields = [];

  const nameInput = input('pipe', { value: stored?.pipe, disabled: replace, autofocus: !replace });
  const name = new Field('Name', nameInput, { owns: (key) => key === 'pipe', required: !replace });
  const kind = chooser(connectors, connector, replace);
  const description = h('span');
  const body = h('div.generated');

  const settings = () => {
    const all = { ...base };
    for (const field of fields) field.write(all);
    return all;
  };
  const request = () => ({ pipe: nameInput.value.trim(), config: Object.entries(settings()).map((pair) => pair.join('=')) });

  /** Shows the server's errors at their fields: all of them, or those of the fields that were edited.
   * @param {boolean} isFinal */
  const validate = async (isFinal) => {
    const turn = ++validations;
    /** @type {FieldError[]} */
    const errors = (await post('pipes/validate', { ...request(), replace })).answer;
    if (turn !== validations && !isFinal) return;
    const all = [name, ...fields];
    for (const field of all) {
      field.isTouched ||= isFinal;
      field.showErrors(field.isTouched ? errors.filter(({ setting }) => field.owns(setting ?? '')) : []);
    }
    if (!isFinal || errors.length === 0) return;
    const general = errors.filter(({ setting }) => !all.some((field) => field.owns(setting ?? '')));
    // After the dialog has scrolled to its own message.
    setTimeout(() => all.find((field) => field.hasErrors)?.focus());
    throw new Error(general.map(({ message }) => message).join('; ') || `Correct the ${counted(errors.length, 'error')} in the form.`);
  };

  const test = sampleTest(async (sample) => {
    await validate(true);
    return (await post('pipes/test', { ...request(), sample })).answer;
  });

  /** @param {Settings} initial */
  const show = (initial) => {
    // A kept value is what the stored pipe has instead of the default.
    const withKept = connector.fields.map((it) => ({ ...it, default: stored?.kept?.[it.setting] ?? it.default }));
    const generated = generate({ ...connector, fields: withKept }, initial);
    fields = generated.fields;
    description.textContent = connector.description.replace(/^./, (first) => first.toUpperCase()).replace(/\.?$/, '.');
    body.replaceChildren(h('div', generated.layout));
    test.setConnector(connector.direction, connector.connector);
  };
  kind.addEventListener('change', () => {
    const previous = settings();
    connector = connectors.find((one) => idOf(one) === kind.value) ?? connector;
    const isKept = (/** @type {string} */ key) => key.startsWith('step.') || connector.fields.some((it) => it.setting === key && it.section !== 'connector');
    base = { [connector.direction]: connector.connector, ...Object.fromEntries(Object.entries(previous).filter(([key]) => isKept(key))) };
    show(base);
  });
  show(base);

  const element = dialog({
    heading: stored ? `Edit pipe ${stored.pipe}` : 'Create pipe',
    action: stored ? 'Save' : 'Create',
    wide: true,
    fields: [h('div.fields', name.element, new Field('Connector', kind, { owns: () => false, hint: description }).element), body, test.element],
    act: async () => {
      await validate(true);
      const { pipe, config } = request();
      const current = async () => JSON.stringify((await look('pipe', { pipe })).answer.settings);
      if (known && known !== (await current())) throw new Error('Another user has changed this pipe. Cancel, and edit it again.');
      try {
        await visit.change('pipes/create', { pipe, config, replace });
      } catch (error) {
        // A pipe that fails to start is stored nevertheless, so the next attempt must replace it.
        replace ||= await look('pipe', { pipe }).then(({ answer }) => answer.pipe === pipe, () => false);
        nameInput.disabled = replace;
        if (replace) known = await current().catch(() => known);
        throw error;
      }
      if (!stored) visit.go('pipes', pipe);
    },
  });
  // The next submit reports a validation request that failed.
  element.addEventListener('change', (/** @type {Event} */ event) => test.element.contains(event.target) || validate(false).catch(() => {}));
};
