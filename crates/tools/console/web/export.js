// The dialog that saves the keys of a prefix in a file. A file is saved only if it is complete.

import { CallError, call } from './api.js';
import { useLoaded } from './hooks.js';
import { LAST_LINE, MAX_FILE_BYTES, firstLine, keyLine } from './key-file.js';
import { html, useState } from './vendor/libraries.js';
import { Dialog, counted, failure, formatBytes, notice, readable, saveFile } from './widgets.js';

/** @param {string} prefix @param {(keys: number) => void} onProgress @param {AbortSignal} signal */
async function readAll(prefix, onProgress, signal) {
  const key = btoa(prefix);
  let page = await call('export', { key }, signal);
  const { revision } = page;
  let [file, count, isPartial] = [new Blob([firstLine(prefix, revision)]), 0, false];
  for (;;) {
    file = new Blob([file, page.keys.map(keyLine).join(''), page.next === null ? LAST_LINE : '']);
    count += page.keys.length;
    isPartial ||= page.is_partial;
    if (file.size > MAX_FILE_BYTES) {
      const limit = formatBytes(MAX_FILE_BYTES);
      throw new CallError('refused', `the file would exceed ${limit}: use \`pintle export\``);
    }
    if (page.next === null) return { file, count, revision, isPartial };
    onProgress(count);
    page = await call('export', { key, revision, from: page.next }, signal);
  }
}

/** @param {{name: string, onClose: () => void}} props */
export function ExportDialog({ name: prefix, onClose }) {
  const [count, setCount] = useState(0);
  const { data, error, reload } = useLoaded((signal) => readAll(prefix, setCount, signal), null);
  const save = () => {
    const name = prefix.slice(-100).match(/\w+/g)?.join('-') ?? 'keys';
    if (data) saveFile(`${name}.jsonl`, [data.file]);
    onClose();
  };
  const scope = prefix && html` with the prefix ${readable(prefix)}`;
  const state = data
    ? html`The file has ${counted(data.count, 'key')}${scope}, as of revision ${data.revision}.`
    : `Read ${counted(count, 'key')}…`;
  const button = data && html`<button class="primary" onClick=${save}>Download</button>`;
  return html`<${Dialog} title="Export" onClose=${onClose}>
    ${failure(error, reload) ?? html`<p class=${data ? '' : 'loading'} role="status">${state}</p>`}
    ${data?.isPartial && notice('info', 'It has only the keys that you may read.')}
    <footer><button onClick=${onClose}>Cancel</button>${button}</footer>
  <//>`;
}
