import { h } from './dom.js';
import { bytes, count, time } from './format.js';

/**
 * @typedef {object} Chart
 * @property {string} title also the chart's key
 * @property {number[]} times ascending, in milliseconds since the epoch
 * @property {{ label: string, values: (number | null)[] }[]} series `null` is unknown, and drawn as a gap
 * @property {(value: any) => string} [format] formats a value; `count` by default
 * @property {string} [note] a caption
 */

// index.html loads uPlot as a classic script, the only minified build that it has.
const Plot = /** @type {any} */ (globalThis).uPlot;

const HEIGHT = 150;
const MINUTE_MS = 60_000;
const COLORS = ['--accent', '--warning', '--note', '--good', '--critical'];
const FONT = '12px system-ui, sans-serif';
const DECIMAL_STEPS = Array.from({ length: 18 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat();
const BINARY_STEPS = Array.from({ length: 60 }, (_, power) => 2 ** power);
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 2 });

/** Resolves a colour of the style sheet for the current theme, because a canvas cannot.
 * @param {string} variable */
const color = (variable) => {
  const probe = document.body.appendChild(h('span', { hidden: true, css: { color: `var(${variable})` } }));
  const resolved = getComputedStyle(probe).color;
  probe.remove();
  return resolved;
};

class ChartElement extends HTMLElement {
  /** @type {Chart} */
  chart = { title: '', times: [], series: [] };
  /** @type {any} */
  plot = null;
  observer = new ResizeObserver(() => this.draw());

  connectedCallback() {
    this.observer.observe(this);
  }

  disconnectedCallback() {
    this.observer.disconnect();
    this.clear();
  }

  /** Called by `morph` in place of replacing the children, so that a refresh keeps the cursor.
   * @param {ChartElement} next */
  updateFrom(next) {
    const labels = (/** @type {Chart} */ { series }) => series.map(({ label }) => label).join('\n');
    if (labels(next.chart) !== labels(this.chart)) this.clear();
    this.chart = next.chart;
    this.draw();
  }

  clear() {
    this.plot?.destroy();
    this.plot = null;
    this.replaceChildren();
  }

  draw() {
    const width = this.clientWidth;
    if (width === 0) return;
    const data = [this.chart.times, ...this.chart.series.map(({ values }) => values)];
    if (!this.plot) {
      this.plot = new Plot(this.options(width), data, this);
      return;
    }
    this.plot.setData(data);
    if (this.plot.width !== width) this.plot.setSize({ width, height: HEIGHT });
  }

  /** The range of the time axis, which covers at least five minutes. */
  timeRange() {
    const { times } = this.chart;
    const last = times.at(-1) ?? 0;
    return [Math.min(times[0] ?? 0, last - 5 * MINUTE_MS), last];
  }

  /** @param {number} width */
  options(width) {
    const { series, format = count } = this.chart;
    const line = { stroke: color('--line'), width: 1 };
    const axis = { stroke: color('--quiet'), font: FONT, grid: line, ticks: { ...line, size: 4 } };
    const tick = format === count ? COMPACT.format : format;
    const tooltip = h('div.tooltip', { role: 'tooltip', hidden: true });
    return {
      width,
      height: HEIGHT,
      ms: 1,
      padding: [10, 18, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false, y: false }, points: { size: 9 } },
      scales: {
        x: { range: () => this.timeRange() },
        y: { range: (/** @type {any} */ _, /** @type {number} */ min, /** @type {number} */ max) => [Math.min(0, min), Math.max(1, max * 1.1)] },
      },
      axes: [
        { ...axis, size: 26, space: 64, grid: { show: false }, incrs: [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440, 10_080, 40_320, 131_040, 525_960, 2_629_800].map((minutes) => minutes * MINUTE_MS), values: (/** @type {any} */ _, /** @type {number[]} */ ticks, /** @type {any} */ _axis, /** @type {any} */ _space, /** @type {number} */ step) => ticks.map((ms) => (step < 1440 * MINUTE_MS ? time(ms).slice(11, 16) : time(ms).slice(...(step < 131_040 * MINUTE_MS ? [5, 10] : [0, 7])))) },
        { ...axis, size: 64, space: 28, incrs: format === bytes ? BINARY_STEPS : DECIMAL_STEPS, values: (/** @type {any} */ _, /** @type {number[]} */ ticks) => ticks.map((value) => tick(value)) },
      ],
      series: [
        {},
        ...series.map((_, index) => {
          const stroke = color(COLORS[index % COLORS.length]);
          return { stroke, width: 1.5, fill: series.length === 1 ? `color-mix(in srgb, ${stroke} 14%, transparent)` : undefined, points: { size: 6, fill: stroke } };
        }),
      ],
      hooks: {
        ready: [(/** @type {any} */ plot) => plot.over.append(tooltip)],
        setCursor: [(/** @type {any} */ plot) => this.showValues(tooltip, plot)],
      },
    };
  }

  /** Shows the values under the cursor, on the side of the chart that the cursor is not on.
   * @param {HTMLElement} tooltip
   * @param {any} plot */
  showValues(tooltip, { cursor, over }) {
    const { times, series, format = count } = this.chart;
    tooltip.hidden = times[cursor.idx] === undefined;
    if (tooltip.hidden) return;
    const text = (/** @type {number | null} */ value) => (value === null ? 'unknown' : format(value));
    tooltip.classList.toggle('right', cursor.left < over.clientWidth / 2);
    tooltip.replaceChildren(
      h('div.quiet', time(times[cursor.idx]).slice(0, 19).replace(/:00$/, '')),
      ...series.map(({ label, values }) => h('div', series.length > 1 && `${label}: `, h('b', text(values[cursor.idx] ?? null)))),
    );
  }
}

customElements.define('keld-chart', ChartElement);

const redrawAll = () => {
  for (const element of document.querySelectorAll('keld-chart')) {
    if (!(element instanceof ChartElement)) continue;
    element.clear();
    element.draw();
  }
};

matchMedia('(prefers-color-scheme: dark)').addEventListener('change', redrawAll);
new MutationObserver(redrawAll).observe(document.documentElement, { attributeFilter: ['data-theme'] });

/** A figure with a line chart.
 * @param {Chart} given */
export const chart = (given) => {
  const { title, note, series } = given;
  const isEmpty = series.every(({ values }) => values.every((value) => value === null));
  const legend = series.length > 1 && h('span.series', series.map(({ label }, index) => h('span', { css: { '--series': `var(${COLORS[index % COLORS.length]})` } }, label)));
  const plot = () => Object.assign(h('keld-chart', { role: 'img', 'aria-label': note ? `${title}: ${note}` : title }), { chart: given });
  return h('figure.chart', { 'data-key': `chart ${title}` }, h('figcaption', h('b', title), note && h('span.quiet', note), legend), isEmpty ? h('p.quiet', 'No data yet.') : plot());
};
