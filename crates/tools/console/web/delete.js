// The dialog that deletes a key, or all keys with a prefix, and then offers to undo that.

import { call } from './api.js';
import { useAction, useLoaded } from './hooks.js';
import { html, useState } from './vendor/libraries.js';
import { Dialog, counted, failedChange, readable, whenLoaded, writtenKeys } from './widgets.js';

/** @import { Found, Written } from './calls.js' */
/** @typedef {{v2: boolean, key: string, is_prefix: boolean}} Keys */

/**
 * `revision` is the last one with the v3 keys. The v2 API has no history, so it needs the `value`.
 * @param {{keys: Keys, revision: string | null, value?: string, subject: unknown,
 *   onClose: () => void}} props
 */
function DeletedDialog({ keys, revision, value, subject, onClose }) {
  const { run, error, isBusy } = useAction();
  const [result, setResult] = useState(/** @type {Written | null} */ (null));
  const undo = async () => {
    if (keys.v2) {
      await call('put', { ...keys, value, revision: '0' });
      return setResult({ written: 1, skipped: [] });
    }
    /** @type {import('./calls.js').Replies['undelete']} */
    let all = { written: 0, skipped: [], next: '' };
    while (all.next !== null) {
      const { written, skipped, next } = await call('undelete', {
        ...keys,
        revision,
        from: all.next,
      });
      all = { written: all.written + written, skipped: all.skipped.concat(skipped), next };
      setResult(all);
    }
  };
  const isUndone = result?.skipped.length === 0 && !isBusy && !error;
  const target = keys.is_prefix ? '--prefix PREFIX' : 'KEY';
  const command = html`<code>pintle undelete ${target} --rev ${revision}</code>`;
  const later = html`<small>
    Until the next compaction, ${command} undoes it too. Do not use it for locks.
  </small>`;
  const button = html`<button aria-disabled=${isBusy} onClick=${() => run(undo)}>
    ${isBusy ? 'Restoring…' : 'Undo'}
  </button>`;
  // The message takes the focus, so that a second Enter presses neither Undo nor Close.
  const message = html`<p tabindex="-1" autofocus>You have deleted ${subject}.</p>`;
  return html`<${Dialog} title=${isUndone ? 'Undone' : 'Deleted'} onClose=${onClose}>
    ${failedChange(error)}
    ${result ? writtenKeys('Restored', result) : message}
    ${revision && !isUndone && later}
    <footer>
      ${(revision || value !== undefined) && !isUndone && button}
      ${!isBusy && html`<button class="primary" onClick=${onClose}>Close</button>`}
    </footer>
  <//>`;
}

/**
 * `name` is a key if its `current` version is given, and else a prefix.
 * @param {{name: string, current?: Found | null, v2: boolean, isWriteOnly?: boolean,
 *   onClose: () => void}} props
 */
export function DeleteDialog({ name, current, v2, isWriteOnly, onClose }) {
  const keys = { v2, key: btoa(name), is_prefix: current === undefined };
  // The version is that of the opening: a later one is not what the user has agreed to.
  const found = useLoaded(async () => {
    if (keys.is_prefix) return { ...(await call('count', keys)), value: undefined };
    const value = v2 && typeof current?.ttl !== 'number' ? current?.value : undefined;
    return { count: current || isWriteOnly ? 1 : 0, revision: current?.revision, value };
  }, null);
  const { count = 0, revision, value } = found.data ?? {};
  const { run, error, isBusy } = useAction();
  const [deleted, setDeleted] = useState(/** @type {{revision: string | null} | null} */ (null));
  const remove = () =>
    run(() =>
      call('delete', { ...keys, count, revision, write_only: Boolean(isWriteOnly) })
        .then(setDeleted)
        .catch((error) => {
          found.reload();
          throw error;
        }),
    );
  const subject = keys.is_prefix
    ? html`${counted(count, 'key')} with the prefix ${readable(name)}`
    : html`the key ${readable(name)}`;
  if (deleted) {
    return html`<${DeletedDialog} ...${{ ...deleted, keys, value, subject, onClose }} />`;
  }
  const scope = keys.is_prefix && ' The directory goes too, with hidden keys that are not counted.';
  const isFinal = v2 ? value === undefined : isWriteOnly;
  const warning = isFinal && html`${scope} <b>This cannot be undone.</b>`;
  const isGone = count === 0 && !(v2 && keys.is_prefix);
  const question = () =>
    isGone
      ? html`<p>There is nothing to delete.</p>`
      : html`<p>This deletes ${subject}.${warning}</p>`;
  const button = html`<button class="primary danger" aria-disabled=${isBusy} onClick=${remove}>
    Delete ${counted(count, 'key')}
  </button>`;
  const title = keys.is_prefix ? 'Delete prefix' : 'Delete key';
  return html`<${Dialog} title=${title} onClose=${onClose}>
    ${failedChange(error)}
    ${whenLoaded(found, question)}
    <footer><button onClick=${onClose}>Cancel</button>${found.data && !isGone && button}</footer>
  <//>`;
}
