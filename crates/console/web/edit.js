// The editor of a value, and the dialog that shows a change before it is saved.

import { call, session } from './api.js';
import { fromEscaped, fromHex, fromText, keepLineEnds, toEscaped, toHex, toText } from './bytes.js';
import { Diff } from './diff.js';
import { useAction, useLoaded } from './hooks.js';
import { directoryOf, keyLink, prefixLink } from './route.js';
import { html, useRef, useState } from './vendor/libraries.js';
import {
  Dialog,
  breadcrumbs,
  empty,
  failedChange,
  onSubmit,
  readable,
  whenLoaded,
  withCode,
} from './widgets.js';

/** @import { Found } from './calls.js' */
/** @import { Side } from './diff.js' */
/** @import { Route } from './route.js' */

/** @typedef {Side & {expires?: boolean}} Value `expires` if its key had a lease or a TTL */
/** @typedef {{id: string, base: Found | null, start: Start, input: string}} Draft */
/** @typedef {{bytes: string, text: string | null}} Start the text is null for hexadecimal */

/** The last input that was neither saved nor cancelled, for a return by the browser's buttons. */
let draft = /** @type {Draft | null} */ (null);

/** @param {Found | null} found */
const expires = (found) => Boolean(found?.lease) || typeof found?.ttl === 'number';

/** @param {Found | null} found @returns {Value} */
export const sideOf = (found) => ({
  bytes: atob(found?.value ?? ''),
  yaml: found?.is_kubernetes ? found.yaml : null,
  expires: expires(found),
});

/**
 * Shows a new value beside the current one, and saves it unless that changes in the meantime.
 * `base` is the revision from which the user has started; 0 for no key.
 * @param {{name: string, v2: boolean, value: Value, base: string, onClose: () => void}} props
 */
export function SaveDialog({ name, v2, value, base, onClose }) {
  const key = { v2, key: btoa(name) };
  const current = useLoaded((signal) => call('get', key, signal), null);
  const { run, error, isBusy } = useAction();
  /** @param {string} revision */
  const save = (revision) =>
    run(async () => {
      await call('put', { ...key, value: btoa(value.bytes), revision }).catch((error) => {
        current.reload();
        throw error;
      });
      draft = null;
      location.hash = keyLink(name, v2);
    });
  const permanent = html`<div class="notice warning" role="alert">
    <p><strong>This value had a lease or TTL.</strong> The saved key will not expire.</p>
  </div>`;
  return html`<${Dialog} title="Review the change" onClose=${onClose}>
    ${error?.kind !== 'conflict' && failedChange(error)}
    ${whenLoaded(current, ({ found }) => {
      const revision = found?.revision ?? '0';
      const event =
        base === '0'
          ? 'This key exists already.'
          : `Somebody has ${found ? 'changed' : 'deleted'} this key meanwhile.`;
      const keeps = found?.lease
        ? ' keeps its lease'
        : typeof found?.ttl === 'number' && ' keeps its TTL';
      return html`
        ${
          revision !== base &&
          html`<div class="notice warning" role="alert">
          <p><strong>${event}</strong> Below is what you would change in the key as it is now.</p>
        </div>`
        }
        ${value.expires && !expires(found) && permanent}
        <p>${readable(name)}${keeps}</p>
        <${Diff} before=${sideOf(found)} after=${value} />
        <footer>
          <button onClick=${onClose}>Back</button>
          <button key=${revision} class="primary ${revision === base ? '' : 'danger'}"
            aria-disabled=${isBusy} onClick=${() => save(revision)}>
            ${isBusy ? 'Saving…' : revision === base ? 'Save' : 'Overwrite'}
          </button>
        </footer>`;
    })}
  <//>`;
}

/**
 * Edits a key, or creates one if `found` is null.
 * @param {{name: string, v2: boolean, found: Found | null}} props
 */
export function Editor({ name, v2, found }) {
  // Later changes by others must not replace the input.
  const id = keyLink(name, v2);
  const [kept] = useState(draft?.id === id ? draft : null);
  const [base] = useState(kept ? kept.base : found);
  const [start, setStart] = useState(() => {
    const bytes = atob(found?.value ?? '');
    return kept?.start ?? { bytes, text: toText(bytes) };
  });
  const [change, setChange] = useState(/** @type {{name: string, bytes: string} | null} */ (null));
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const isHex = start.text === null;
  /** @param {string} problem */
  const refuse = (problem) => {
    area.current?.setCustomValidity(problem);
    area.current?.reportValidity();
    return null;
  };
  const readValue = () => {
    const input = area.current?.value ?? '';
    if (start.text !== null) return fromText(keepLineEnds(start.text, input));
    return fromHex(input) ?? refuse('Use pairs of hexadecimal digits, such as 0a ff.');
  };
  const switchFormat = () => {
    const bytes = readValue();
    if (bytes === null) return;
    const text = isHex ? toText(bytes) : null;
    if (isHex && text === null) refuse('These bytes are not text.');
    else setStart({ bytes, text });
  };
  const review = onSubmit((fields) => {
    const bytes = readValue();
    if (bytes !== null) setChange({ name: base ? name : fromEscaped(fields.key), bytes });
  });
  const clearProblem = () => area.current?.setCustomValidity('');
  const keepDraft = () => {
    clearProblem();
    draft = { id, base, start, input: area.current?.value ?? '' };
  };
  const input = kept?.start === start ? kept.input : (start.text ?? toHex(start.bytes));
  const formatButton = html`<button type="button" class="first" onClick=${switchFormat}>
    Edit as ${isHex ? 'text' : 'hex'}
  </button>`;
  const back = base ? keyLink(name, v2) : prefixLink(directoryOf(name), v2);
  return html`<form class="card fields" onSubmit=${review}>
      ${
        !base &&
        html`<label>Key
        <input name="key" class="bytes" required autocapitalize="off" spellcheck=${false}
          defaultValue=${toEscaped(name)} />
        <small>${withCode('Type other bytes as `\\x00`, `\\n` or `\\\\`.')}</small>
      </label>`
      }
      <label>${isHex ? 'Value in hexadecimal' : 'Value'}
        <textarea key=${isHex} ref=${area} rows="16" autocapitalize="off" spellcheck=${false}
          onInput=${keepDraft} onBlur=${clearProblem} defaultValue=${input} />
      </label>
      <footer>
        ${!v2 && formatButton}
        <a class="button" href=${back} onClick=${() => (draft = null)}>Cancel</a>
        <button class="primary">Review</button>
      </footer>
    </form>
    ${
      change &&
      html`<${SaveDialog} name=${change.name} v2=${v2}
      value=${{ bytes: change.bytes, expires: expires(base) }}
      base=${base?.revision ?? '0'} onClose=${() => setChange(null)} />`
    }`;
}

/**
 * Returns an editor, or the way to get one.
 * @param {string} name @param {boolean} v2 @param {Found | null} found
 */
export function editorIfAllowed(name, v2, found) {
  const option = session.settings?.in_member
    ? 'the member with `--console-'
    : '`pintle ctl console --';
  return session.settings?.allows_writes
    ? html`<${Editor} name=${name} v2=${v2} found=${found} />`
    : empty('This console is read-only', `To change keys, start ${option}allow-writes\`.`);
}

/** @param {{parameters: Route['parameters']}} props */
export function NewKeyPage({ parameters: { key = '', v2 } }) {
  return html`<h1>New key</h1>
    ${breadcrumbs(directoryOf(key), Boolean(v2))}
    ${editorIfAllowed(key, Boolean(v2), null)}`;
}
