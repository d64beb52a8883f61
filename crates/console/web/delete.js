// The dialog that deletes a key, or all keys with a prefix.

import { call } from './api.js';
import { useAction, useLoaded } from './hooks.js';
import { html, useState } from './vendor/libraries.js';
import { Dialog, counted, failedChange, readable, whenLoaded } from './widgets.js';

/**
 * `name` is a key if its `revision` is given, and else a prefix.
 * @param {{name: string, revision?: string, v2: boolean, onClose: () => void}} props
 */
export function DeleteDialog({ name, revision, v2, onClose }) {
  const keys = { v2, key: btoa(name), is_prefix: revision === undefined };
  // The revision is that of the opening: a later version is not what the user has agreed to.
  const found = useLoaded(
    async () => (revision ? { count: revision === '0' ? 0 : 1, revision } : call('count', keys)),
    null,
  );
  const { run, error, isBusy } = useAction();
  const [deleted, setDeleted] = useState(/** @type {{revision: string | null} | null} */ (null));
  const remove = () =>
    run(() =>
      call('delete', { ...keys, ...found.data })
        .then(setDeleted)
        .catch((error) => {
          found.reload();
          throw error;
        }),
    );
  const subject = keys.is_prefix
    ? html`${counted(found.data?.count ?? 0, 'key')} with the prefix ${readable(name)}`
    : html`the key ${readable(name)}`;
  if (deleted) {
    const target = keys.is_prefix ? '--prefix PREFIX' : 'KEY';
    const command = html`<code>pintle ctl undelete ${target} --rev ${deleted.revision}</code>`;
    return html`<${Dialog} key="deleted" title="Deleted" onClose=${onClose}>
      <p>You have deleted ${subject}.</p>
      ${deleted.revision && html`<p>Until the next compaction, ${command} undoes that.</p>`}
      <footer><button class="primary" onClick=${onClose}>Close</button></footer>
    <//>`;
  }
  const title = keys.is_prefix ? 'Delete prefix' : 'Delete key';
  const scope = keys.is_prefix
    ? ' The directory goes too, with hidden keys that are not counted.'
    : '';
  const warning = v2 && html`${scope} <b>This cannot be undone.</b>`;
  const isGone = found.data?.count === 0 && !(v2 && keys.is_prefix);
  const question = () =>
    isGone
      ? html`<p>There is nothing to delete.</p>`
      : html`<p>This deletes ${subject}.${warning}</p>`;
  return html`<${Dialog} title=${title} onClose=${onClose}>
    ${failedChange(error)}
    ${whenLoaded(found, question)}
    <footer>
      <button onClick=${onClose}>Cancel</button>
      ${
        found.data &&
        !isGone &&
        html`<button class="primary danger" aria-disabled=${isBusy} onClick=${remove}>
        Delete ${counted(found.data.count, 'key')}
      </button>`
      }
    </footer>
  <//>`;
}
