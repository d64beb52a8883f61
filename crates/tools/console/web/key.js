// One key: its value in several formats, its history, and the editor.

import { call, session } from './api.js';
import { indentJson, toArray, toHexDump, toText } from './bytes.js';
import { DeleteDialog } from './delete.js';
import { highlight } from './documents.js';
import { editorIfAllowed } from './edit.js';
import { History } from './history.js';
import { changeOf, useLoaded } from './hooks.js';
import { mayWrite } from './rights.js';
import { directoryOf, link, prefixLink } from './route.js';
import { html, useMemo, useState } from './vendor/libraries.js';
import {
  breadcrumbs,
  empty,
  factList,
  formatBytes,
  formatSeconds,
  ifWritable,
  readable,
  saveFile,
  tabs,
  whenLoaded,
} from './widgets.js';

/** @import { Found } from './calls.js' */
/** @import { Route } from './route.js' */

/** A browser needs seconds to lay out megabytes, so more is shown only on request. */
const SHOWN_CHARACTERS = 100_000;

/** Returns the formats that a value has, the most readable one first. @param {Found} found */
function formatsOf({ value, yaml, is_kubernetes }) {
  const bytes = atob(value);
  const text = toText(bytes);
  const json = text && indentJson(text);
  /** @type {[string, unknown, () => string | null][]} */
  const formats = [
    ['YAML', is_kubernetes, () => yaml],
    ['JSON', json, () => json],
    ['YAML', yaml && !is_kubernetes, () => yaml],
    // A browser would show nothing for a carriage return alone.
    ['Text', text !== null, () => text?.replace(/\r(?!\n)/g, '\\r\n') ?? null],
    ['Hex', true, () => toHexDump(bytes)],
  ];
  return formats.filter(([, applies]) => applies).map(([name, , show]) => ({ name, show }));
}

/** @param {string} name @param {Found} found */
function download(name, { value }) {
  saveFile(toText(name.slice(directoryOf(name).length)) || 'value', [toArray(atob(value))]);
}

/** @param {{name: string, found: Found, parameters: Route['parameters']}} props */
function Value({ name, found, parameters }) {
  const [showsAll, setShowsAll] = useState(false);
  const formats = useMemo(() => formatsOf(found), [found.value]);
  const format = formats.find((it) => it.name.toLowerCase() === parameters.format) ?? formats[0];
  const text = useMemo(() => format.show() ?? '', [format]);
  const colored = useMemo(() => highlight(text) ?? text, [text]);
  const isCut = !showsAll && text.length > SHOWN_CHARACTERS;
  const links = formats.map(
    (it) =>
      /** @type {[string, string, boolean]} */ ([
        it.name,
        link('key', { ...parameters, format: it.name.toLowerCase() }),
        it === format,
      ]),
  );
  return html`<section class="card">
    <header>
      ${tabs('Format', links)}<button onClick=${() => download(name, found)}>Download</button>
    </header>
    ${
      text
        ? html`<pre class="value ${format.name.toLowerCase()}" role="region" aria-label="Value"
            tabindex="0">${isCut ? text.slice(0, SHOWN_CHARACTERS) : colored}</pre>`
        : empty('The value is empty', 'The key exists, with no bytes.')
    }
    ${
      isCut &&
      html`<footer>
      <span class="muted">This is the start of the value.</span>
      <button onClick=${() => setShowsAll(true)}>Show all</button>
    </footer>`
    }
  </section>`;
}

/** @param {Found} found */
function facts({ value, revision, create_revision, version, lease, ttl }) {
  const all = {
    Size: formatBytes(atob(value).length),
    Version: version,
    Revision: revision,
    'Created in revision': create_revision,
    Lease: lease && html`<a class="bytes" href=${link('leases', { id: lease })}>${lease}</a>`,
    TTL: typeof ttl === 'number' && formatSeconds(ttl),
  };
  return factList(all);
}

/** @param {{parameters: Route['parameters']}} props */
export function KeyPage({ parameters }) {
  const { key: name = '', view } = parameters;
  const key = { v2: Boolean(parameters.v2), key: btoa(name) };
  // The editor starts from one version, and the review shows what has happened since.
  const loaded = useLoaded(
    (signal) => call('get', key, signal),
    view === 'edit' ? null : changeOf(key),
  );
  const [isDeleting, setIsDeleting] = useState(false);
  const found = loaded.data?.found;
  const isWriteOnly =
    loaded.error?.kind === 'denied' && session.rights?.permissions && mayWrite(name);
  /** @param {string} [view] */
  const viewLink = (view) => link('key', { v2: parameters.v2, key: name, view });
  const content = () => {
    if (view === 'edit') return editorIfAllowed('key', name, key.v2, found ?? null);
    if (isWriteOnly) {
      const text = empty('You may not read this key', 'Your roles allow you only to write it.');
      return html`<section class="card">${text}</section>`;
    }
    if (view === 'history' && !key.v2) {
      return html`<${History} name=${name} current=${found} revision=${parameters.revision} />`;
    }
    if (found) return html`<${Value} name=${name} found=${found} parameters=${parameters} />`;
    return html`<section class="card">
      ${empty('This key does not exist', key.v2 ? 'Check its name.' : 'Its history may have it.')}
      <footer><a href=${prefixLink(directoryOf(name), key.v2)}>Back to its directory</a></footer>
    </section>`;
  };
  return html`
    <div class="title">
      <h1>${readable(name.slice(directoryOf(name).length) || name)}</h1>
      ${ifWritable(
        (found || isWriteOnly) &&
          mayWrite(name, key.v2) &&
          view !== 'edit' &&
          html`<div class="actions">
        <button class="danger" onClick=${() => setIsDeleting(true)}>Delete</button>
        <a class="button primary" href=${viewLink('edit')}>Edit</a>
      </div>`,
      )}
    </div>
    ${breadcrumbs(directoryOf(name), key.v2)}
    ${
      view !== 'edit' &&
      html`<div class="toolbar">
      ${found && facts(found)}
      ${
        !key.v2 &&
        !isWriteOnly &&
        tabs('View', [
          ['Value', viewLink(), !view],
          ['History', viewLink('history'), view === 'history'],
        ])
      }
    </div>`
    }
    ${isWriteOnly ? content() : whenLoaded(loaded, content)}
    ${
      isDeleting &&
      html`<${DeleteDialog} name=${name} v2=${key.v2} current=${found ?? null}
      isWriteOnly=${isWriteOnly} onClose=${() => setIsDeleting(false)} />`
    }
  `;
}
