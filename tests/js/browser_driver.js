'use strict';
// Drives Debian's Chromium for the suites: one JSON command a line in, one JSON answer a line out.
// Requests to other hosts, errors of pages and what their policy forbids are kept and told by `troubles`.

const { chromium } = require('playwright-core');
const fs = require('node:fs');
const readline = require('node:readline');
const { overlaps } = require('./browser_overlaps.js');

const troubles = [];
let browser;
let context;
let page;

// What keeps people from reading or using a page (WCAG 2 AA): contrast, names of what can be pressed or
// filled in, a first heading, and a page that is wider than the screen. Runs in the page.
const flaws = () => {
  const found = [];
  const colour = (text) => {
    const numbers = (text.match(/[\d.]+/g) ?? []).map(Number);
    const [red, green, blue, alpha = 1] = text.startsWith('color(') ? numbers.map((part, at) => (at < 3 ? part * 255 : part)) : numbers;
    return { parts: [red, green, blue], alpha };
  };
  const light = (parts) => {
    const [red, green, blue] = parts.map((part) => (part / 255 <= 0.04045 ? part / 255 / 12.92 : ((part / 255 + 0.055) / 1.055) ** 2.4));
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  };
  const ground = (element) => {
    const above = [];
    for (let at = element; at; at = at.parentElement) {
      const own = colour(getComputedStyle(at).backgroundColor);
      above.push(own);
      if (own.alpha === 1) break;
    }
    return above.reverse().reduce((under, own) => own.parts.map((part, at) => part * own.alpha + under[at] * (1 - own.alpha)), [255, 255, 255]);
  };
  const isShown = (element) => {
    const box = element.getBoundingClientRect();
    return box.width > 0 && box.height > 0 && box.right > 0 && element.checkVisibility();
  };
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const element = texts.currentNode.parentElement;
    const text = texts.currentNode.data.trim();
    if (!text || !isShown(element) || element.closest(':disabled, script, style, noscript')) continue;
    if (/\bNaN\b|\bundefined\b|\[object /.test(text) && !element.closest('.record, pre, code')) found.push(`“${text.slice(0, 40)}” shows a missing value`);
    const style = getComputedStyle(element);
    const [one, two] = [light(colour(style.color).parts), light(ground(element))].sort((a, b) => b - a);
    const size = parseFloat(style.fontSize);
    const isLarge = size >= 24 || (size >= 18.66 && Number(style.fontWeight) >= 700);
    const contrast = (one + 0.05) / (two + 0.05);
    if (contrast < (isLarge ? 3 : 4.5)) found.push(`“${text.slice(0, 40)}” has a contrast of ${contrast.toFixed(2)}`);
  }
  for (const element of document.querySelectorAll('button, a[href], input, select, textarea, img, table, dialog')) {
    if (!isShown(element)) continue;
    const name = element.getAttribute('aria-label') || [...(element.labels ?? [])].map((label) => label.textContent).join('') || element.textContent || element.title;
    if (!name.trim() && element.getAttribute('alt') === null) found.push(`${element.outerHTML.slice(0, 80)} has no name`);
  }
  if (document.querySelectorAll('h1').length !== 1) found.push(`${document.querySelectorAll('h1').length} first headings`);
  const wide = document.documentElement.scrollWidth;
  if (wide > innerWidth + 1) found.push(`${wide} pixels wide on a screen of ${innerWidth}`);
  return [...new Set(found)];
};

// What stands in a dialog is meant while one is open.
const scope = async (within) => page.locator(within ?? ((await page.locator('dialog[open]').count()) > 0 ? 'dialog[open]' : 'body'));

const operations = {
  async open({ executable, url, credentials }) {
    browser ??= await chromium.launch({
      executablePath: executable,
      args: ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run'],
    });
    await context?.close();
    context = await browser.newContext({ viewport: { width: 1280, height: 800 }, timezoneId: 'Europe/Zurich', reducedMotion: 'reduce', httpCredentials: credentials });
    // Serves the console's files from a directory, so that a change to them needs no rebuild.
    const directory = process.env.KELD_CONSOLE_PAGES;
    if (directory) {
      await context.route(/\/(console|clusters\/[^/]+)\/([\w.-]+)?(\?.*)?$/, (route) => {
        const path = `${directory}/${new URL(route.request().url()).pathname.split('/').pop() || 'index.html'}`;
        return fs.existsSync(path) && route.request().url().includes(new URL(url).host) ? route.fulfill({ path }) : route.fallback();
      });
    }
    await operations.tab({ url });
  },
  // Opens `url` in a new tab, or switches to the tab with the number `index`.
  async tab({ url, index }) {
    if (!url) {
      page = context.pages()[index];
      await page.bringToFront();
      return;
    }
    page = await context.newPage();
    const host = new URL(url).host;
    page.on('request', (request) => {
      const asked = new URL(request.url());
      if (asked.protocol.startsWith('http') && asked.host !== host) troubles.push(`request to ${request.url()}`);
    });
    page.on('pageerror', (error) => troubles.push(`error: ${error.stack}`));
    page.on('console', (message) => {
      // A call that is refused is told to people by the page.
      if (message.type() === 'error' && !message.text().startsWith('Failed to load resource')) troubles.push(`console: ${message.text()}`);
    });
    page.setDefaultTimeout(20_000);
    await page.goto(url);
  },
  async closeTab() {
    await page.close();
    await operations.tab({ index: 0 });
  },
  go: ({ url }) => page.goto(url),
  async look({ width, height, dark }) {
    await page.setViewportSize({ width, height });
    await page.emulateMedia({ colorScheme: dark ? 'dark' : 'light' });
    // Charts follow the size and the theme in the next frame.
    await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
  },
  flaws: async () => [...(await page.evaluate(flaws)), ...(await page.evaluate(overlaps))],
  see: ({ text, exact, within }) => page.locator(within ?? 'body').getByText(text, { exact: exact ?? false }).first().waitFor(),
  miss: ({ text, within }) => page.locator(within ?? 'body').getByText(text).first().waitFor({ state: 'hidden' }),
  press: async ({ role, name, within }) => (await scope(within)).getByRole(role ?? 'button', { name }).first().click(),
  click: ({ selector, times }) => page.locator(selector).first().click({ clickCount: times, delay: times && 150 }),
  offline: ({ isOffline }) => context.setOffline(isOffline),
  fill: async ({ label, text, within }) => (await scope(within)).getByLabel(label, { exact: true }).first().fill(text),
  choose: async ({ label, value, within }) => (await scope(within)).getByLabel(label, { exact: true }).first().selectOption(value),
  check: async ({ label, checked, within }) => (await scope(within)).getByLabel(label, { exact: true }).first().setChecked(checked ?? true),
  hover: ({ selector }) => page.locator(selector).first().hover(),
  async download({ name, within }) {
    const [file] = await Promise.all([page.waitForEvent('download'), operations.press({ name, within })]);
    return { name: file.suggestedFilename(), text: fs.readFileSync(await file.path(), 'utf8') };
  },
  key: ({ key }) => page.keyboard.press(key),
  wait: ({ selector }) => page.locator(selector).first().waitFor(),
  read: ({ selector }) => page.locator(selector).first().innerText(),
  count: ({ selector }) => page.locator(selector).count(),
  evaluate: ({ script }) => page.evaluate(script),
  async shot({ path, whole }) {
    await page.screenshot({ path, fullPage: whole ?? false, animations: 'disabled' });
  },
  troubles: () => troubles.splice(0),
};

const main = async () => {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    let answer;
    try {
      const { op, ...given } = JSON.parse(line);
      const value = await operations[op](given);
      answer = { ok: value === undefined ? null : value };
    } catch (error) {
      const said = await page?.locator('body').innerText().catch(() => '');
      answer = { error: `${error.message ?? error}\nThe page says: ${said?.slice(0, 1500)}` };
    }
    // Results of playwright's own calls are no JSON.
    process.stdout.write(`${JSON.stringify(answer, (_, value) => (typeof value === 'object' && value?.constructor && ![Object, Array].includes(value.constructor) ? null : value))}\n`);
  }
  await browser?.close();
};

main();
