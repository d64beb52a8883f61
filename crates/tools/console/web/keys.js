// The keys below a prefix: as a tree, as a list, or those that a search finds.

import { call, session } from './api.js';
import { fromEscaped, toEscaped, toText } from './bytes.js';
import { DeleteDialog } from './delete.js';
import { ExportDialog } from './export.js';
import { asCallError, changeOf, pause, useLoaded } from './hooks.js';
import { ImportDialog } from './import.js';
import { coversSome, mayReadAndWrite, prefixSpan, prefixesWith } from './rights.js';
import { directoryOf, keyLink, link, navigate, prefixLink } from './route.js';
import { html, useEffect, useMemo, useState } from './vendor/libraries.js';
import {
  Countdown,
  breadcrumbs,
  counted,
  empty,
  failure,
  formatBytes,
  formatNumber,
  ifWritable,
  onSubmit,
  pager,
  prefixList,
  readable,
  tabs,
  whenLoaded,
} from './widgets.js';

/** @import { CallError } from './api.js' */
/** @import { Entry } from './calls.js' */
/** @import { Route } from './route.js' */
/** @typedef {{prefix: string, v2: boolean, parameters: Route['parameters']}} Place */

/** A search pauses after this number of further matches. */
const MATCHES = 100;
/** A renewal changes no key, so times are read again at this interval. */
const TTL_REFRESH_MS = 3000;

/** Marks the first match of a text in bytes. @param {string} bytes @param {string} text */
function marked(bytes, text) {
  /** @param {string} it */
  const lower = (it) => it.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
  const start = text ? lower(bytes).indexOf(lower(text)) : -1;
  if (start < 0) return readable(bytes);
  const part = (/** @type {string} */ piece) => readable(piece, true);
  const end = start + text.length;
  const [before, match, after] = [bytes.slice(0, start), bytes.slice(start, end), bytes.slice(end)];
  return html`${part(before)}<mark>${part(match)}</mark>${part(after)}`;
}

/** @param {Entry['preview']} preview */
function valueStart(preview) {
  if (!preview) return html`<em>not read</em>`;
  const { size } = preview;
  const start = atob(preview.start);
  if (size === 0) return html`<em>empty</em>`;
  if (toText(start) === null) return html`<em>binary, ${formatBytes(size)}</em>`;
  const line = start.replace(/[\r\n][\r\n\t ]*/g, ' ');
  return html`${readable(line, true)}${size > start.length && '…'}`;
}

/** Reads the remaining times of the entries' leases. @param {Entry[]} entries */
function useTtls(entries) {
  const ids = [...new Set(entries.flatMap(({ lease }) => lease ?? []))];
  /** @param {AbortSignal} signal */
  const load = async (signal) => {
    const { ttls } = await call('ttls', { ids }, signal);
    return { ttls, readAt: performance.now() };
  };
  const wait = ids.length > 0 ? () => pause(TTL_REFRESH_MS) : null;
  return useLoaded(async (signal) => wait && load(signal), wait, [ids.join()]).data;
}

/** @param {{entries: Entry[], place: Place}} props */
function EntryList({ entries, place: { prefix, v2, parameters } }) {
  const { search = '' } = parameters;
  const [leases, listedAt] = [useTtls(entries), useMemo(() => performance.now(), [entries])];
  /** @param {Entry} entry */
  const timeLeft = ({ lease, ttl }) => {
    const [seconds, readAt] = lease ? [leases?.ttls[lease], leases?.readAt] : [ttl, listedAt];
    return typeof seconds === 'number' && html`<${Countdown} ttl=${seconds} readAt=${readAt} />`;
  };
  const items = entries.map((entry) => {
    const { is_directory, count, excerpt, preview } = entry;
    const key = atob(entry.key);
    const name = search ? key : key.slice(directoryOf(prefix).length);
    const value = excerpt ? marked(atob(excerpt), search) : valueStart(preview);
    const details = html`<span class="preview">${value}</span>
      <span class="expiry">${timeLeft(entry)}</span>`;
    return html`<li key=${entry.key}>
      <a class=${is_directory ? 'directory' : 'key'}
        href=${(is_directory ? prefixLink : keyLink)(key, v2)}>
        <span>${name ? marked(name, search) : html`<em>the key ${readable(key)} itself</em>`}</span>
        ${count ? html`<span class="muted">${counted(count, 'key')}</span>` : null}
      </a>
      ${!is_directory && details}
    </li>`;
  });
  return html`<ul class="entries">${items}</ul>`;
}

/** @param {Entry[]} entries @param {Place} place */
const entryList = (entries, place) => html`<${EntryList} entries=${entries} place=${place} />`;

/** @param {{place: Place}} props */
function Listing({ place }) {
  const { prefix, v2, parameters } = place;
  const [keys, flat] = [{ v2, key: btoa(prefix) }, parameters.view === 'list'];
  const loaded = useLoaded(
    (signal) => call('list', { ...keys, flat, from: btoa(parameters.from ?? '') }, signal),
    (page, signal) =>
      page.entries.some(({ ttl }) => typeof ttl === 'number')
        ? pause(TTL_REFRESH_MS)
        : changeOf({ ...keys, is_prefix: true })(page, signal),
  );
  const writes = v2 || coversSome('writes', prefixSpan(prefix));
  if (loaded.error?.kind === 'denied' && session.rights?.permissions && writes) {
    const prefixes = prefixesWith('writes').filter((it) => it.startsWith(prefix) && it !== prefix);
    return html`<section class="card">
      ${empty('You may not read the keys here', 'Your roles allow you only to write keys.')}
      ${prefixList(prefixes, prefixLink)}
    </section>`;
  }
  /** @param {string} from */
  const pageLink = (from) => link('keys', { ...parameters, from });
  const advice = ifWritable(writes) ? 'Add one with “New key”.' : 'New ones show here at once.';
  return whenLoaded(
    loaded,
    ({ entries, next, total }) => html`<section class="card">
    ${entries.length > 0 ? entryList(entries, place) : empty('There are no keys here', advice)}
    <footer>
      <span class="muted">
        ${total === null ? `${entries.length} shown` : `${counted(total, 'key')} with this prefix`}
      </span>
      ${pager(Boolean(parameters.from) && pageLink(''), next !== null && pageLink(atob(next)))}
    </footer>
  </section>`,
  );
}

/** @param {{place: Place}} props */
function Search({ place }) {
  const { prefix, v2, parameters } = place;
  const start = { entries: /** @type {Entry[]} */ ([]), searched: 0, total: 0 };
  const [found, setFound] = useState({ ...start, next: /** @type {string | null} */ ('') });
  const [wanted, setWanted] = useState(MATCHES);
  const [error, setError] = useState(/** @type {CallError | undefined} */ (undefined));
  const isRunning = found.next !== null && found.entries.length < wanted && !error;
  useEffect(() => {
    if (!isRunning) return;
    const controller = new AbortController();
    const [text, in_values] = [btoa(parameters.search ?? ''), parameters.in !== 'keys'];
    call(
      'search',
      { v2, key: btoa(prefix), from: found.next, text, in_values },
      controller.signal,
    ).then(
      (page) => {
        const entries = [...found.entries, ...page.entries];
        setFound({ ...page, entries, searched: found.searched + page.searched });
      },
      (error) => controller.signal.aborted || setError(asCallError(error)),
    );
    return () => controller.abort();
  }, [isRunning, found]);
  const resume = () => {
    setError(undefined);
    setWanted(found.entries.length + MATCHES);
  };
  const progress =
    found.next === null
      ? `in ${counted(found.searched, 'key')}`
      : `in the first ${formatNumber(found.searched)} of ${counted(found.total, 'key')}`;
  const result = `${formatNumber(found.entries.length)} found ${progress}`;
  const nothing = empty('Nothing found', 'Try a shorter text, or search from a directory above.');
  const isEmpty = found.next === null && found.entries.length === 0;
  return html`${failure(error, resume)}<section class="card">
    <header>
      <span class=${isRunning ? 'loading' : 'muted'} role="status">
        ${found.searched === 0 && isRunning ? 'Searching…' : result}
      </span>
      ${
        found.next !== null &&
        html`<button onClick=${isRunning ? () => setWanted(0) : resume}>
        ${isRunning ? 'Stop' : 'Search further'}
      </button>`
      }
    </header>
    ${isEmpty ? nothing : entryList(found.entries, place)}
  </section>`;
}

/** @param {Place} place */
function searchForm({ prefix, v2, parameters }) {
  const submit = onSubmit((fields) => {
    const text = fromEscaped(fields.text);
    const search = { v2: v2 && '1', prefix, search: text, in: text && fields.scope };
    const isJump = fields.scope === 'start';
    navigate(isJump ? prefixLink(directoryOf(prefix) + text, v2) : link('keys', search));
  });
  return html`<form class="search" role="search" onSubmit=${submit}>
    <input name="text" type="search" aria-label="Text to search" placeholder="Search here and below"
      autocapitalize="off" spellcheck=${false} defaultValue=${toEscaped(parameters.search ?? '')} />
    <select name="scope" aria-label="Where to search">
      <option value="">in keys and values</option>
      <option value="keys" defaultSelected=${parameters.in === 'keys'}>in keys</option>
      ${!v2 && html`<option value="start">at the start of names</option>`}
    </select>
    <button>Search</button>
  </form>`;
}

/** The buttons that the user can use for a prefix. @param {{place: Place}} props */
function Actions({ place: { prefix, v2, parameters } }) {
  const [dialog, setDialog] = useState(/** @type {unknown} */ (null));
  /** @param {string} text @param {unknown} component @param {string} [tone] */
  const button = (text, component, tone) =>
    html`<button class=${tone} onClick=${() => setDialog(() => component)}>${text}</button>`;
  const span = prefixSpan(prefix);
  const writes = ifWritable(v2 || coversSome('writes', span));
  const exports = !v2 && !parameters.search && coversSome('reads', span);
  const isTop = prefix === (v2 ? '/' : '');
  const deletes = writes && !isTop && !parameters.search && (v2 || mayReadAndWrite(span));
  const newKey = link('new', { v2: parameters.v2, key: prefix });
  return html`<div class="actions">
      ${deletes && button('Delete prefix', DeleteDialog, 'danger')}
      ${exports && button('Export', ExportDialog)}
      ${exports && writes && button('Import', ImportDialog)}
      ${writes && html`<a class="button primary" href=${newKey}>New key</a>`}
    </div>
    ${dialog && html`<${dialog} name=${prefix} v2=${v2} onClose=${() => setDialog(null)} />`}`;
}

/** @param {{parameters: Route['parameters']}} props */
export function KeysPage({ parameters }) {
  const v2 = Boolean(parameters.v2);
  const prefix = parameters.prefix ?? (v2 ? '/' : '');
  const place = { prefix, v2, parameters };
  /** @param {string} text @param {string | undefined} view @returns {[string, string, boolean]} */
  const viewTab = (text, view) => [
    text,
    link('keys', { v2: parameters.v2, prefix: parameters.prefix, view }),
    !parameters.search && parameters.view === view,
  ];
  return html`
    <div class="title">
      <h1>Keys</h1>
      ${
        session.settings?.has_v2 &&
        tabs('API', [
          ['v3', prefixLink(''), !v2],
          ['v2', prefixLink('', true), v2],
        ])
      }
      <${Actions} place=${place} />
    </div>
    ${breadcrumbs(prefix, v2)}
    <div class="toolbar">
      ${searchForm(place)}${tabs('View', [viewTab('Tree', undefined), viewTab('List', 'list')])}
    </div>
    <${parameters.search ? Search : Listing} place=${place} />
  `;
}
