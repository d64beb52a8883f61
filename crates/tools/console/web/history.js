// The versions of a key, each with its difference to the one before.

import { CallError, call } from './api.js';
import { Diff } from './diff.js';
import { SaveDialog, sideOf } from './edit.js';
import { useLoaded } from './hooks.js';
import { mayWrite } from './rights.js';
import { link } from './route.js';
import { html, useState } from './vendor/libraries.js';
import { badge, card, empty, ifWritable, whenLoaded } from './widgets.js';

/** @import { Found, Replies, Version } from './calls.js' */
/** @import { Value } from './edit.js' */

/** @param {{name: string, version: Version, current: Found | null}} props */
function Change({ name, version: { revision, version, readable_at }, current }) {
  const [restored, setRestored] = useState(
    /** @type {{value: Value, base: string} | null} */ (null),
  );
  /** @param {AbortSignal} signal */
  const load = async (signal) => {
    /** @param {bigint} at */
    const get = async (at) =>
      (await call('get', { key: btoa(name), revision: `${at}` }, signal)).found;
    const earlier = get(BigInt(revision) - 1n).catch((error) => {
      if (error instanceof CallError && error.kind === 'compacted') return undefined;
      throw error;
    });
    // A version that is older than the compaction can be read only at a later revision.
    return Promise.all([earlier, get(BigInt(readable_at))]);
  };
  return whenLoaded(useLoaded(load, null), ([before, after]) => {
    // For a deletion, that is the value before it.
    const value = after ?? before;
    const restore = () =>
      setRestored({ value: sideOf(value ?? null), base: current?.revision ?? '0' });
    const button =
      value &&
      mayWrite(name) &&
      revision !== current?.revision &&
      html`<button onClick=${restore}>
      ${after ? 'Restore this version' : 'Restore the deleted value'}
    </button>`;
    const remark = html`<p class="remark">The version before this one is compacted.</p>`;
    const diff = html`${before === undefined && version !== 1 && remark}
      <${Diff} before=${sideOf(before ?? null)} after=${sideOf(after)} />`;
    const dialog = html`<${SaveDialog} name=${name} v2=${false} ...${restored}
      onClose=${() => setRestored(null)} />`;
    return html`${card(`Revision ${revision}`, diff, ifWritable(button))}${restored && dialog}`;
  });
}

/** @param {number} version */
function versionBadge(version) {
  if (version === 0) return badge('error', 'deleted');
  return version === 1 ? badge('good', 'created') : badge('plain', `version ${version}`);
}

/**
 * Reads a number of pages of versions, and further ones down to the revision `wanted`.
 * @param {string} name @param {number} pages @param {bigint | null} wanted
 * @param {AbortSignal} signal
 */
async function readVersions(name, pages, wanted, signal) {
  /** @type {Replies['history']} */
  let history = { versions: [], next: '0', is_compacted: false };
  let count = 0;
  for (; history.next !== null; count += 1) {
    if (count >= pages && (wanted === null || BigInt(history.next) < wanted)) break;
    const page = await call('history', { key: btoa(name), revision: history.next }, signal);
    history = { ...page, versions: [...history.versions, ...page.versions] };
  }
  return { ...history, pages: count };
}

/** @param {{name: string, current: Found | null, revision?: string}} props */
export function History({ name, current, revision = '' }) {
  const [pages, setPages] = useState(1);
  const [selected, setSelected] = useState(revision);
  const wanted = /^\d+$/.test(revision) ? BigInt(revision) : null;
  const inputs = [pages, current?.revision];
  const loaded = useLoaded((signal) => readVersions(name, pages, wanted, signal), null, inputs);
  /** Changes the URL without loading the page again. @param {string} revision */
  const select = (revision) => {
    setSelected(revision);
    history.replaceState(null, '', link('key', { key: name, view: 'history', revision }));
  };
  return whenLoaded(loaded, ({ versions, next, is_compacted, pages }) => {
    if (versions.length === 0) {
      return is_compacted
        ? empty('No version since the compaction', '`pintle history --from-backup` sees more.')
        : empty('This key has never existed', 'Check its name.');
    }
    const shown = selected ? versions.find((it) => it.revision === selected) : versions[0];
    const isCompacted =
      is_compacted && wanted !== null && versions.every((it) => wanted < BigInt(it.revision));
    const missing = isCompacted
      ? empty(`Revision ${selected} is compacted`, '`pintle history --from-backup` may have it.')
      : empty(`This key was not changed in revision ${selected}`, 'Choose one of its versions.');
    const change = shown
      ? html`<${Change} key=${shown.revision} name=${name} version=${shown} current=${current} />`
      : html`<section class="card">${missing}</section>`;
    const items = versions.map(
      ({ revision, version }) => html`<li key=${revision}>
      <button aria-current=${revision === shown?.revision} onClick=${() => select(revision)}>
        Revision ${revision}${versionBadge(version)}
      </button>
    </li>`,
    );
    const end = is_compacted ? 'Earlier versions are compacted.' : 'There are no earlier versions.';
    const footer =
      next === null
        ? html`<span class="muted">${end}</span>`
        : html`<button onClick=${() => setPages(pages + 1)}>Look for earlier versions</button>`;
    return html`<div class="history">
      ${card('Versions', html`<ul class="versions">${items}</ul><footer>${footer}</footer>`)}
      <div>${change}</div>
    </div>`;
  });
}
