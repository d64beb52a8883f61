// The largest prefixes, and the quotas of prefixes.

import { call, session } from './api.js';
import { pause, useLoaded } from './hooks.js';
import { prefixesWith } from './rights.js';
import { link, prefixLink } from './route.js';
import { html } from './vendor/libraries.js';
import {
  andMore,
  breadcrumbs,
  card,
  empty,
  factList,
  formatBytes,
  formatNumber,
  meter,
  notice,
  prefixList,
  readable,
  table,
  unlessRefused,
} from './widgets.js';

/** @import { Replies, Usage } from './calls.js' */
/** @import { Route } from './route.js' */

const REFRESH_MS = 10_000;
const ROWS = 50;
/** From this percentage on, members warn of a quota. */
const NEARLY_FULL = 80;

/** @param {string} prefix */
const spaceLink = (prefix) => link('space', { prefix });

/** @param {number} count */
const omittedRows = (count) => count > 0 && html`<footer>${andMore(count)}</footer>`;

/** @param {Usage} usage */
const sizeOf = ({ bytes, history_bytes }) => bytes + history_bytes;

/** @param {Replies['usage']} total */
function usageTable(total) {
  const { directories, omitted, incomplete } = total;
  if (directories.length === 0) return empty('No directories', 'No key here has a further slash.');
  const rows = directories.map((row) => {
    const percent = (100 * sizeOf(row)) / (sizeOf(total) || 1);
    return [
      html`<a href=${spaceLink(atob(row.key))}>${readable(atob(row.key))}</a>`,
      html`${formatNumber(percent)}% ${meter(percent, 100, 'Share of the space')}`,
      formatNumber(row.keys),
      formatBytes(row.bytes),
      formatBytes(row.history_bytes),
    ];
  });
  return html`${incomplete && notice('warning', 'There are too many directories to examine all.')}
    ${table(['Prefix', 'Share', '>Keys', '>Size', '>History'], rows)}${omittedRows(omitted)}`;
}

/** @param {number} used @param {number | null} limit @param {(number: number) => string} format */
const ofLimit = (used, limit, format) =>
  html`${format(used)}${limit !== null && html`<small>of ${format(limit)}</small>`}`;

/** @param {Replies['quotas']} reply */
function quotaTable({ quotas, omitted, outdated }) {
  const rows = quotas.map(({ percent, ...row }) => [
    html`<span class="bytes">${row.prefix || '(all other keys)'}</span>`,
    html`${percent}% ${meter(percent, 100, 'Used quota', percent >= NEARLY_FULL ? 'error' : '')}`,
    ofLimit(row.keys, row.max_keys, formatNumber),
    ofLimit(row.bytes, row.max_bytes, formatBytes),
    ofLimit(row.history_bytes, row.max_history_bytes, formatBytes),
    row.enforced ? formatNumber(row.refused) : 'not enforced',
  ]);
  const columns = ['Prefix', 'Used', '>Keys', '>Size', '>History', '>Refused writes'];
  const none = empty('No quotas', 'Members limit prefixes with `--quota-file`.');
  return html`${outdated && notice('warning', 'The quota file is invalid, so earlier rules apply.')}
    ${rows.length > 0 ? table(columns, rows) : none}${omittedRows(omitted)}`;
}

/** @param {Usage} usage @param {string} prefix */
function totals({ keys, bytes, history_bytes }, prefix) {
  const facts = {
    Keys: formatNumber(keys),
    Size: formatBytes(bytes),
    'History, until it is compacted': formatBytes(history_bytes),
  };
  return html`<section class="card summary">
    ${factList(facts)}<a class="button actions" href=${prefixLink(prefix)}>Show the keys</a>
  </section>`;
}

/** @param {{parameters: Route['parameters']}} props */
export function SpacePage({ parameters: { prefix = '' } }) {
  const wait = () => pause(REFRESH_MS);
  const request = { prefix: btoa(prefix), depth: 1, rows: ROWS };
  const usage = useLoaded((signal) => call('usage', request, signal), wait);
  const quotas = useLoaded((signal) => call('quotas', { rows: ROWS }, signal), wait);
  const denied = html`
    ${empty('You may not read all keys here', 'Sizes are shown for prefixes that you may read.')}
    ${session.rights?.permissions && prefixList(prefixesWith('reads'), spaceLink)}`;
  const directories = usage.error?.kind === 'denied' ? denied : unlessRefused(usage, usageTable);
  return html`<h1>Space</h1>
    ${breadcrumbs(prefix, false, spaceLink)}
    ${usage.data && totals(usage.data, prefix)}
    ${card('Largest prefixes', directories)}
    ${card('Fullest quotas', unlessRefused(quotas, quotaTable))}`;
}
