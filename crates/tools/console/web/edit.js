// The editor of a value, and the dialog that shows a change before it is saved.

import { CallError, call, session } from './api.js';
import { fromEscaped, fromHex, fromText, keepLineEnds, toEscaped, toHex, toText } from './bytes.js';
import { Diff } from './diff.js';
import { findNewMistake, highlight } from './documents.js';
import { useAction, useLoaded } from './hooks.js';
import { mayWrite } from './rights.js';
import { directoryOf, keyLink, link, navigate, prefixLink } from './route.js';
import { html, useLayoutEffect, useMemo, useRef, useState } from './vendor/libraries.js';
import {
  Dialog,
  Warning,
  breadcrumbs,
  empty,
  failedChange,
  notice,
  onSubmit,
  readable,
  whenLoaded,
  withCode,
} from './widgets.js';

/** @import { Found } from './calls.js' */
/** @import { Side } from './diff.js' */
/** @import { Route } from './route.js' */

/** @typedef {Side & {expires?: boolean}} Value `expires` if its key had a lease or a TTL */
/** @typedef {{bytes: string, text: string | null}} Start the text is null for hexadecimal */
/**
 * The state of an editor. `base` is the version that the user has started from, and `key` and
 * `input` are the texts in the fields.
 * @typedef {{base: Found | null, key: string, start: Start, input: string}} Draft
 */

/**
 * The input that was neither saved nor cancelled, by the link of its editor. Values may be secrets,
 * so drafts are kept only in memory. They end with the page or at a logout.
 * @type {Map<string, Draft>}
 */
const drafts = new Map();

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
 * @param {{name: string, v2: boolean, value: Value, base: string, onSaved?: () => void,
 *   onClose: () => void}} props
 */
export function SaveDialog({ name, v2, value, base, onSaved, onClose }) {
  const key = { v2, key: btoa(name) };
  const current = useLoaded((signal) => readIfAllowed(key, signal), null);
  const write_only = current.data?.isHidden;
  const { run, error, isBusy } = useAction();
  const [isSaved, setIsSaved] = useState(false);
  const showKey = () => navigate(keyLink(name, v2));
  /** @param {string} revision */
  const save = (revision) =>
    run(async () => {
      const request = { ...key, value: btoa(value.bytes), revision, write_only };
      await call('put', request).catch((error) => {
        current.reload();
        throw error;
      });
      onSaved?.();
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
  const colored = useMemo(() => highlight(input), [input]);
  const [initial] = useState(input);
  const copy = useRef(/** @type {HTMLElement | null} */ (null));
  const follow = () => {
    if (copy.current && area.current) copy.current.scrollTop = area.current.scrollTop;
  };
  useLayoutEffect(follow);
  return html`<div class="code">
    ${colored && html`<pre ref=${copy} aria-hidden="true">${colored}${'\n'}</pre>`}
    <textarea id="value" ref=${area} rows="16" autocapitalize="off" spellcheck=${false}
      onInput=${onInput} onBlur=${onBlur} onScroll=${follow} defaultValue=${initial} />
  </div>`;
}

/** @param {string} text @param {boolean} v2 @param {(text: string) => void} onInput */
function keyField(text, v2, onInput) {
  const isRefused = session.rights && text && !mayWrite(fromEscaped(text), v2);
  /** @param {HTMLInputElement | null} field */
  const check = (field) => {
    field?.setCustomValidity(isRefused ? 'Your roles do not allow you to write this key.' : '');
  };
  return html`<label>Key
    <input class="bytes" required autocapitalize="off" spellcheck=${false} ref=${check}
      onInput=${(/** @type {{target: HTMLInputElement}} */ { target }) => onInput(target.value)}
      value=${text} />
    <small>${withCode('Type other bytes as `\\x00`, `\\n` or `\\\\`.')}</small>
  </label>`;
}

/** Returns a value and its input, with the line ends of a text area. @param {Start} start */
function startingAt(start) {
  return { start, input: start.text?.replace(/\r\n?/g, '\n') ?? toHex(start.bytes) };
}

/** @param {string} name @param {Found | null} found @returns {Draft} */
function newDraft(name, found) {
  const bytes = atob(found?.value ?? '');
  return { base: found, key: toEscaped(name), ...startingAt({ bytes, text: toText(bytes) }) };
}

/** Returns the value of a draft, or null for invalid hexadecimal. @param {Draft} draft */
const bytesOf = ({ start, input }) =>
  start.text === null ? fromHex(input) : fromText(keepLineEnds(start.text, input));

/** Returns the kept draft, unless it changes nothing. @param {string} id @param {string} name */
function findDraft(id, name) {
  const draft = drafts.get(id);
  if (!draft) return null;
  const isSameValue = bytesOf(draft) === atob(draft.base?.value ?? '');
  return isSameValue && draft.key === toEscaped(name) ? null : draft;
}

/**
 * Edits a key, or creates one if `found` is null.
 * @param {{page: string, name: string, v2: boolean, found: Found | null}} props
 */
export function Editor({ page, name, v2, found }) {
  const id = link(page, { v2: v2 && '1', key: name });
  const [kept] = useState(() => findDraft(id, name));
  // Later changes by others must not replace the input.
  const [draft, setDraft] = useState(() => kept ?? newDraft(name, found));
  const { base, key, start, input } = draft;
  /** @param {Partial<Draft>} fields */
  const update = (fields) => {
    const updated = { ...draft, ...fields };
    drafts.set(id, updated);
    setDraft(updated);
  };
  const dropDraft = () => drafts.delete(id);
  const [change, setChange] = useState(/** @type {{name: string, bytes: string} | null} */ (null));
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const isHex = start.text === null;
  /** @param {string} problem */
  const refuse = (problem) => {
    area.current?.setCustomValidity(problem);
    area.current?.reportValidity();
    return null;
  };
  const readValue = () =>
    bytesOf(draft) ?? refuse('Use pairs of hexadecimal digits, such as 0a ff.');
  const switchFormat = () => {
    const bytes = readValue();
    if (bytes === null) return;
    const text = isHex ? toText(bytes) : null;
    if (isHex && text === null) refuse('These bytes are not text.');
    else update(startingAt({ bytes, text }));
  };
  const review = onSubmit(() => {
    const bytes = readValue();
    if (bytes !== null) setChange({ name: base ? name : fromEscaped(key), bytes });
  });
  const clearProblem = () => area.current?.setCustomValidity('');
  const keepInput = () => {
    clearProblem();
    update({ input: area.current?.value ?? '' });
  };
  const formatButton = html`<button type="button" class="first" onClick=${switchFormat}>
    Edit as ${isHex ? 'text' : 'hex'}
  </button>`;
  const back = base ? keyLink(name, v2) : prefixLink(directoryOf(name), v2);
  return html`${kept && notice('info', 'This is your unsaved draft. Cancel discards it.')}
    <form class="card fields" onSubmit=${review}>
      ${!base && keyField(key, v2, (key) => update({ key }))}
      <div>
        <label for="value">${isHex ? 'Value in hexadecimal' : 'Value'}</label>
        <${CodeArea} key=${isHex} area=${area} input=${input} onInput=${keepInput}
          onBlur=${clearProblem} />
      </div>
      <footer>
        ${!v2 && formatButton}
        <a class="button" href=${back} onClick=${dropDraft}>Cancel</a>
        <button class="primary">Review</button>
      </footer>
    </form>
    ${
      change &&
      html`<${SaveDialog} name=${change.name} v2=${v2}
      value=${{ bytes: change.bytes, expires: expires(base) }}
      base=${base?.revision ?? '0'} onSaved=${dropDraft} onClose=${() => setChange(null)} />`
    }`;
}

/**
 * Returns an editor, or the way to get one.
 * @param {'key' | 'new'} page @param {string} name @param {boolean} v2 @param {Found | null} found
 */
export function editorIfAllowed(page, name, v2, found) {
  if (found && session.rights && !mayWrite(name, v2)) {
    return empty('You may not change this key', 'Your roles allow you only to read it.');
  }
  const option = session.settings?.in_member ? 'the member with `--console-' : '`pintle console --';
  return session.settings?.allows_writes
    ? html`<${Editor} page=${page} name=${name} v2=${v2} found=${found} />`
    : empty('This console is read-only', `To change keys, start ${option}allow-writes\`.`);
}

/** @param {{parameters: Route['parameters']}} props */
export function NewKeyPage({ parameters: { key = '', v2 } }) {
  return html`<h1>New key</h1>
    ${breadcrumbs(directoryOf(key), Boolean(v2))}
    ${editorIfAllowed('new', key, Boolean(v2), null)}`;
}
