// The editor of a value, and the dialog that shows a change before it is saved.

import { CallError, call, session } from './api.js';
import { fromEscaped, fromHex, fromText, keepLineEnds, toEscaped, toHex, toText } from './bytes.js';
import { Diff } from './diff.js';
import { findNewMistake, highlight } from './documents.js';
import { useAction, useLoaded } from './hooks.js';
import { mayWrite } from './rights.js';
import { directoryOf, keyLink, prefixLink } from './route.js';
import { html, useLayoutEffect, useMemo, useRef, useState } from './vendor/libraries.js';
import {
  Dialog,
  Warning,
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
 * Reads a key. For a v3 key that the user may not read, the result is `isHidden`.
 * @param {{v2: boolean, key: string}} key @param {AbortSignal} signal
 */
async function readIfAllowed(key, signal) {
  try {
    return { found: (await call('get', key, signal)).found, isHidden: false };
  } catch (error) {
    if (key.v2 || !(error instanceof CallError) || error.kind !== 'denied') throw error;
    return { found: null, isHidden: true };
  }
}

/**
 * Returns the reasons to look twice at a change, each as a title and a text.
 * @param {{found: Found | null, isHidden: boolean}} current
 * @param {Value} value @param {string} base
 */
function warningsOf({ found, isHidden }, value, base) {
  const broken = findNewMistake(sideOf(found).bytes, value.bytes);
  const isConflict = !isHidden && (found?.revision ?? '0') !== base;
  const warnings = [];
  if (isHidden) {
    warnings.push(['You may not read this key.', 'If it exists, its value is replaced unseen.']);
  }
  if (isConflict) {
    const change = `Somebody has ${found ? 'changed' : 'deleted'} this key meanwhile.`;
    const event = base === '0' ? 'This key exists already.' : change;
    warnings.push([event, 'Below is what you would change in the key as it is now.']);
  }
  if (broken) warnings.push([`This is no longer valid ${broken.language}:`, `${broken.mistake}.`]);
  if (value.expires && !expires(found)) {
    warnings.push(['This value had a lease or TTL.', 'The saved key will not expire.']);
  }
  const action = isConflict ? 'Overwrite' : broken || isHidden ? 'Save anyway' : 'Save';
  return { warnings, action };
}

/**
 * Shows a new value beside the current one, and saves it unless that changes in the meantime.
 * `base` is the revision from which the user has started; 0 for no key.
 * @param {{name: string, v2: boolean, value: Value, base: string, onClose: () => void}} props
 */
export function SaveDialog({ name, v2, value, base, onClose }) {
  const key = { v2, key: btoa(name) };
  const current = useLoaded((signal) => readIfAllowed(key, signal), null);
  const write_only = current.data?.isHidden;
  const { run, error, isBusy } = useAction();
  const [isSaved, setIsSaved] = useState(false);
  const showKey = () => (location.hash = keyLink(name, v2));
  /** @param {string} revision */
  const save = (revision) =>
    run(async () => {
      const request = { ...key, value: btoa(value.bytes), revision, write_only };
      await call('put', request).catch((error) => {
        current.reload();
        throw error;
      });
      draft = null;
      if (write_only) setIsSaved(true);
      else showKey();
    });
  if (isSaved) {
    return html`<${Dialog} key="saved" title="Saved" onClose=${showKey}>
      <p>You have saved ${readable(name)}.</p>
      <footer><button class="primary" onClick=${showKey}>Close</button></footer>
    <//>`;
  }
  return html`<${Dialog} title="Review the change" onClose=${onClose}>
    ${error?.kind !== 'conflict' && failedChange(error)}
    ${whenLoaded(current, ({ found, isHidden }) => {
      const revision = found?.revision ?? '0';
      const { warnings, action } = warningsOf({ found, isHidden }, value, base);
      const lines = warnings.map(
        ([title, text]) => html`<span><strong>${title}</strong> ${text}</span>`,
      );
      const keeps = found?.lease
        ? ' keeps its lease'
        : typeof found?.ttl === 'number' && ' keeps its TTL';
      return html`
        ${lines.length > 0 && html`<${Warning} key=${revision}>${lines}<//>`}
        <p>${readable(name)}${keeps}</p>
        <${Diff} before=${sideOf(found)} after=${value} />
        <footer>
          <button onClick=${onClose}>Back</button>
          <button key=${revision} class="primary ${action === 'Save' ? '' : 'danger'}"
            aria-disabled=${isBusy} onClick=${() => save(revision)}>
            ${isBusy ? 'Saving…' : action}
          </button>
        </footer>`;
    })}
  <//>`;
}

/**
 * A text area with colors. They are in a copy of the text below it, so editing stays native.
 * @param {{area: {current: HTMLTextAreaElement | null}, input: string, onInput: () => void,
 *   onBlur: () => void}} props
 */
function CodeArea({ area, input, onInput, onBlur }) {
  const [text, setText] = useState(() => input.replace(/\r\n?/g, '\n'));
  const colored = useMemo(() => highlight(text), [text]);
  const copy = useRef(/** @type {HTMLElement | null} */ (null));
  const follow = () => {
    if (copy.current && area.current) copy.current.scrollTop = area.current.scrollTop;
  };
  useLayoutEffect(follow);
  const update = () => {
    setText(area.current?.value ?? '');
    onInput();
  };
  return html`<div class="code">
    ${colored && html`<pre ref=${copy} aria-hidden="true">${colored}${'\n'}</pre>`}
    <textarea id="value" ref=${area} rows="16" autocapitalize="off" spellcheck=${false}
      onInput=${update} onBlur=${onBlur} onScroll=${follow} defaultValue=${input} />
  </div>`;
}

/** @param {string} name @param {boolean} v2 */
function keyField(name, v2) {
  /** @param {HTMLInputElement | null} field */
  const check = (field) => {
    const isRefused = session.rights && field?.value && !mayWrite(fromEscaped(field.value), v2);
    field?.setCustomValidity(isRefused ? 'Your roles do not allow you to write this key.' : '');
  };
  return html`<label>Key
    <input name="key" class="bytes" required autocapitalize="off" spellcheck=${false} ref=${check}
      onInput=${(/** @type {{target: HTMLInputElement}} */ { target }) => check(target)}
      defaultValue=${toEscaped(name)} />
    <small>${withCode('Type other bytes as `\\x00`, `\\n` or `\\\\`.')}</small>
  </label>`;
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
      ${!base && keyField(name, v2)}
      <div>
        <label for="value">${isHex ? 'Value in hexadecimal' : 'Value'}</label>
        <${CodeArea} key=${isHex} area=${area} input=${input} onInput=${keepDraft}
          onBlur=${clearProblem} />
      </div>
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
  if (found && session.rights && !mayWrite(name, v2)) {
    return empty('You may not change this key', 'Your roles allow you only to read it.');
  }
  const option = session.settings?.in_member ? 'the member with `--console-' : '`pintle console --';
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
