// The parts that all pages use.

import { session } from './api.js';
import { toParts } from './bytes.js';
import { prefixLink } from './route.js';
import { html, useEffect, useLayoutEffect, useRef, useState } from './vendor/libraries.js';

/** @import { CallError } from './api.js' */
/** @import { Loaded } from './hooks.js' */

/** Longer keys are cut in lists and titles. */
const MAX_SHOWN_BYTES = 500;
const MAX_CRUMBS = 30;
const MAX_LISTED_KEYS = 100;

/** By the kind or the message of an error. @type {Record<string, string>} */
const ADVICE = {
  offline: 'Check that it runs, or open the console of another member.',
  unavailable: 'It may have lost its quorum, which logins need too: run `pintle diagnose`.',
  denied: 'Log in as another user, or ask for a role that allows this.',
  login: 'Log in to continue.',
  login_v2: 'Log in as a user of the v2 API.',
  compacted: 'With continuous backups, `pintle history --from-backup` may have it.',
  'request is too large':
    'The limit is `--max-request-bytes`, by default 1.5 MiB, or that of a proxy.',
  'database space exceeded': 'The overview has the remedy.',
};

/** @param {number} number @param {number} digits */
export const formatNumber = (number, digits = 0) =>
  number.toLocaleString('en', { maximumFractionDigits: digits });

/** @param {number} count @param {string} noun */
export const counted = (count, noun) => `${formatNumber(count)} ${noun}${count === 1 ? '' : 's'}`;

/** @param {number} bytes */
export function formatBytes(bytes) {
  const power = Math.min(Math.floor(Math.log10(Math.max(bytes, 1)) / 3), 4);
  const size = bytes / 1000 ** power;
  const unit = ['B', 'kB', 'MB', 'GB', 'TB'][power];
  return `${formatNumber(size, power > 0 && size < 10 ? 1 : 0)} ${unit}`;
}

/** @param {number} time in seconds */
export function formatSeconds(time) {
  const [seconds, minutes, hours] = [time, time / 60, time / 3600].map(Math.floor);
  if (hours >= 48) return `${formatNumber(Math.floor(hours / 24))} d ${hours % 24} h`;
  if (hours > 0) return `${hours} h ${minutes % 60} min`;
  return minutes > 0 ? `${minutes} min ${seconds % 60} s` : `${seconds} s`;
}

/** Returns a message of the server as a sentence. @param {string} message */
export function sentence(message) {
  const text = message.replace(/^etcdserver: (mvcc: )?|^pintle: /, '');
  // The first word may be the name of a member or an option.
  return `${text.replace(/^[a-z]+(?= )/, (word) => word[0].toUpperCase() + word.slice(1))}.`;
}

/** Returns a text in which commands between backquotes are code. @param {string} text */
export const withCode = (text) =>
  text.split('`').map((part, at) => (at % 2 === 1 ? html`<code>${part}</code>` : part));

/**
 * Returns bytes as text, with escapes for those that are none, and for spaces at the ends.
 * @param {string} bytes @param {boolean} isPart whether these are not the ends of the whole
 */
export function readable(bytes, isPart = false) {
  /** @param {string} text */
  const escape = (text) => text && html`<span class="escape">${text}</span>`;
  /** @param {string} piece */
  const show = (piece) => toParts(piece).map((it) => (it.isEscape ? escape(it.text) : it.text));
  const space = (/** @type {boolean} */ isThere) => (isThere && !isPart ? '\\x20' : '');
  const [first, last] = [space(bytes.startsWith(' ')), space(bytes.slice(1).endsWith(' '))];
  const inner = bytes.slice(first ? 1 : 0, last ? -1 : undefined);
  const half = MAX_SHOWN_BYTES / 2;
  const isLong = inner.length > MAX_SHOWN_BYTES;
  const parts = isLong ? [show(inner.slice(0, half)), '…', show(inner.slice(-half))] : show(inner);
  return html`<bdi class="bytes">${escape(first)}${parts}${escape(last)}</bdi>`;
}

/** @param {'good' | 'warning' | 'error' | 'info' | 'plain'} tone @param {unknown} text */
export const badge = (tone, text) => html`<span class="badge ${tone}">${text}</span>`;

/** @param {number} value @param {number} max @param {string} label @param {string} [tone] */
export const meter = (value, max, label, tone) =>
  html`<progress class=${tone} value=${value} max=${max} aria-label=${label} />`;

/** Returns the facts that have a value, by their names. @param {Record<string, unknown>} facts */
export function factList(facts) {
  const given = Object.entries(facts).filter(([, fact]) => fact);
  const items = given.map(([name, fact]) => html`<div><dt>${name}</dt><dd>${fact}</dd></div>`);
  return html`<dl class="facts">${items}</dl>`;
}

/** @param {string} title @param {string} advice */
export const empty = (title, advice) =>
  html`<div class="empty"><strong>${title}</strong><p>${withCode(advice)}</p></div>`;

/** @param {string} tone @param {string} text */
export const notice = (tone, text) =>
  html`<div class="notice ${tone}"><p>${withCode(text)}</p></div>`;

/**
 * A warning that takes the focus, so that a second Enter confirms nothing that was not read.
 * @param {{children: unknown}} props
 */
export function Warning({ children }) {
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => element.current?.focus(), []);
  return html`<div ref=${element} class="notice warning" role="alert" tabindex="-1">
    <p>${children}</p>
  </div>`;
}

/** @param {number} count */
export const andMore = (count) => count > 0 && html`<small>and ${formatNumber(count)} more</small>`;

/**
 * Returns the first keys of a list, which are in base64.
 * @param {{key: string, reason?: string}[]} keys @param {number} count the number of all keys
 */
export function keyList(keys, count = keys.length) {
  const items = keys.slice(0, MAX_LISTED_KEYS).map(
    ({ key, reason }) => html`<li>
    ${readable(atob(key))}${reason && html`<small>${sentence(reason)}</small>`}
  </li>`,
  );
  return (
    count > 0 &&
    html`<div class="listed" role="region" aria-label="Affected keys" tabindex="0">
    <ul>${items}</ul>${andMore(count - items.length)}
  </div>`
  );
}

/**
 * Returns the result of an import or an Undo.
 * @param {string} verb @param {import('./calls.js').Written} result
 */
export function writtenKeys(verb, { written, skipped }) {
  const rest = skipped.length > 0 && html` <b>Left out ${counted(skipped.length, 'key')}:</b>`;
  return html`<p role="status">${verb} ${counted(written, 'key')}.${rest}</p>${keyList(skipped)}`;
}

/**
 * Counts the seconds of a lease down.
 * @param {{ttl: number, readAt: number, granted?: number}} props
 */
export function Countdown({ ttl, readAt, granted }) {
  const [, setTime] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTime(performance.now()), 500);
    return () => clearInterval(timer);
  }, []);
  const left = Math.max(ttl - Math.floor((performance.now() - readAt) / 1000), 0);
  const timer = html`<span role="timer">${formatSeconds(left)}</span>`;
  if (granted === undefined) return html`${timer} left`;
  return html`${timer} <span class="muted">of ${formatSeconds(granted)}</span>
    ${meter(left, granted, 'Remaining time')}`;
}

/** @param {string} name @param {BlobPart[]} parts */
export function saveFile(name, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: 'application/octet-stream' }));
  Object.assign(document.createElement('a'), { href, download: name }).click();
  URL.revokeObjectURL(href);
}

/** @param {CallError | undefined} error @param {() => void} [retry] */
export function failure(error, retry) {
  if (!error) return null;
  const problem = sentence(error.message);
  const advice = ADVICE[error.kind] ?? ADVICE[problem.slice(0, -1).toLowerCase()] ?? '';
  const action = error.kind.startsWith('login') ? 'Log in' : 'Try again';
  return html`<div class="notice error" role="alert">
    <p><strong>${withCode(problem)}</strong> ${withCode(advice)}</p>
    ${retry && html`<button onClick=${retry}>${action}</button>`}
  </div>`;
}

/** Like `failure`, for a change. @param {CallError | undefined} error */
export function failedChange(error) {
  if (error?.kind === 'conflict') {
    return html`<${Warning}><strong>${sentence(error.message)}</strong><//>`;
  }
  const isOpen = error?.kind === 'unavailable' || error?.kind === 'offline';
  const remark = html`<p><b>The change may still be made.</b> Check that before you repeat it.</p>`;
  return html`${failure(error)}${isOpen && remark}`;
}

/** @template T @param {Loaded<T>} loaded @param {(data: T) => unknown} show */
export function whenLoaded({ data, error, reload }, show) {
  const waiting = !error && html`<p class="loading" role="status">Loading…</p>`;
  return html`${failure(error, reload)}${data === undefined ? waiting : show(data)}`;
}

/**
 * Like `whenLoaded`, for a report that not each user or cluster has.
 * @template T @param {Loaded<T>} loaded @param {(data: T) => unknown} show
 */
export function unlessRefused(loaded, show) {
  const { kind = '', message = '' } = loaded.error ?? {};
  if (kind === 'denied') return empty('Not allowed', 'This needs a user with the role root.');
  if (kind === 'not_found' || kind === 'refused') return empty('Not available', sentence(message));
  return whenLoaded(loaded, show);
}

/**
 * Returns links to the prefixes that a user can use.
 * @param {string[]} prefixes @param {(prefix: string) => string} linkTo
 */
export function prefixList(prefixes, linkTo) {
  const links = prefixes.map(
    (it) => html`<a class="directory" href=${linkTo(it)}>${readable(it)}</a>`,
  );
  return html`<ul class="entries">${links.map((link) => html`<li>${link}</li>`)}</ul>`;
}

/** @param {string} title @param {unknown} content @param {unknown} [tools] */
export const card = (title, content, tools) =>
  html`<section class="card"><header><h2>${title}</h2>${tools}</header>${content}</section>`;

/**
 * Returns a table, whose rows become blocks on a phone. A title after `>` aligns its column right.
 * @param {string[]} columns @param {unknown[][]} rows
 */
export function table(columns, rows) {
  const titles = columns.map((column) => column.replace('>', ''));
  const kinds = columns.map((column) => (column.startsWith('>') ? 'number' : undefined));
  const cells = (/** @type {unknown[]} */ row) =>
    row.map(
      (cell, at) => html`<td class=${kinds[at]} data-title=${titles[at]}><div>${cell}</div></td>`,
    );
  return html`<table>
    <thead><tr>${titles.map((title, at) => html`<th class=${kinds[at]}>${title}</th>`)}</tr></thead>
    <tbody>${rows.map((row) => html`<tr>${cells(row)}</tr>`)}</tbody>
  </table>`;
}

/** @typedef {[text: string, href: string, isCurrent: boolean]} Link */

/** @param {Link} link */
export const navigationLink = ([text, href, isCurrent]) =>
  html`<a href=${href} aria-current=${isCurrent ? 'page' : undefined}>${text}</a>`;

/** @param {string} label @param {Link[]} links */
export const tabs = (label, links) =>
  html`<nav class="tabs" aria-label=${label}>${links.map(navigationLink)}</nav>`;

/**
 * Returns the links to the first and the next page.
 * @param {string | false} first @param {string | false} next
 */
export const pager = (first, next) =>
  (first || next) &&
  html`<nav class="pager" aria-label="Pages">
    ${first && html`<a class="button" href=${first}>First page</a>`}
    ${next && html`<a class="button" href=${next}>Next page</a>`}
  </nav>`;

/**
 * Returns the links to the directories of a prefix.
 * @param {string} prefix @param {boolean} v2
 * @param {(prefix: string, v2: boolean) => string} linkTo
 */
export function breadcrumbs(prefix, v2, linkTo = prefixLink) {
  const parts = Array.from(prefix.matchAll(/[^/]*\/|[^/]+/g))
    .slice(v2 ? 1 : 0)
    .slice(-MAX_CRUMBS);
  const links = parts.map(({ 0: name, index }) => {
    const href = linkTo(prefix.slice(0, index + name.length), v2);
    return html`<a href=${href}>${readable(name)}</a>`;
  });
  return html`<nav class="breadcrumbs" aria-label="Directories">
    <a href=${linkTo('', v2)}>${v2 ? 'All v2 keys' : 'All keys'}</a>${links}
  </nav>`;
}

/** @param {unknown} control */
export const ifWritable = (control) => session.settings?.allows_writes && control;

/**
 * Returns a handler that gets the fields of a form, which the browser then does not send.
 * @param {(fields: Record<string, string>) => void} handle
 */
export const onSubmit = (handle) => (/** @type {SubmitEvent} */ event) => {
  event.preventDefault();
  const fields = new FormData(/** @type {HTMLFormElement} */ (event.target));
  handle(Object.fromEntries(Array.from(fields, ([name, value]) => [name, String(value)])));
};

/** @param {{title: string, onClose: () => void, children: unknown}} props */
export function Dialog({ title, onClose, children }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useLayoutEffect(() => {
    const opener = /** @type {HTMLElement | null} */ (document.activeElement);
    dialog.current?.showModal();
    return () => queueMicrotask(() => opener?.focus());
  }, []);
  // The button that had the focus may be gone.
  useLayoutEffect(() => {
    if (document.activeElement === document.body) dialog.current?.focus();
  });
  return html`<dialog ref=${dialog} tabindex="-1" aria-label=${title} onClose=${onClose}>
    <h2>${title}</h2>${children}
  </dialog>`;
}
