// The dialog that imports a file: it checks all keys, shows what would change, and then writes.

import { CallError, call } from './api.js';
import { fromEscaped, toEscaped } from './bytes.js';
import { useAction, useLifetime } from './hooks.js';
import { readKeyFile } from './key-file.js';
import { keySpan, mayReadAndWrite } from './rights.js';
import { html, useState } from './vendor/libraries.js';
import {
  Dialog,
  counted,
  factList,
  failure,
  formatNumber,
  keyList,
  onSubmit,
  readable,
  writtenKeys,
} from './widgets.js';

/** @import { Written } from './calls.js' */
/** @import { FileKey, KeyFile } from './key-file.js' */
/** @typedef {{key: string, value: string, revision?: string}} Put in base64 */
/** @typedef {{created: Put[], differing: Put[], equal: number, leased: number}} Plan */

/** By default, nginx takes requests of up to 1 MiB. */
const [BATCH_KEYS, BATCH_BYTES] = [500, 256_000];

/** Splits keys into the parts that fit into a request. @param {Put[]} puts */
function batchesOf(puts) {
  /** @type {Put[][]} */
  const batches = [];
  let bytes = Infinity;
  for (const put of puts) {
    const size = put.key.length + put.value.length;
    if (bytes + size > BATCH_BYTES || batches.at(-1)?.length === BATCH_KEYS) {
      batches.push([]);
      bytes = 0;
    }
    batches.at(-1)?.push(put);
    bytes += size;
  }
  return batches;
}

/** Replaces the prefix of a key. @param {FileKey} entry @param {string} from @param {string} to */
function toPut({ key, value, line }, from, to) {
  /** @param {string} problem */
  const refusal = (problem) => new CallError('refused', `line ${line}: ${problem}`);
  if (from !== to && !key.startsWith(from)) {
    throw refusal(`the key does not begin with ${toEscaped(from)}, so it cannot be moved`);
  }
  const moved = from === to ? key : to + key.slice(from.length);
  if (moved === '') throw refusal('the key would be empty');
  if (!mayReadAndWrite(keySpan(moved))) {
    throw refusal(`your roles do not allow you to read and write ${toEscaped(moved)}`);
  }
  return { key: btoa(moved), value: btoa(value) };
}

/**
 * Compares the keys of a file with those of the cluster.
 * @param {KeyFile} file @param {Record<string, string>} fields @param {AbortSignal} signal
 */
async function makePlan(file, fields, signal) {
  const prefix = fromEscaped(fields.prefix);
  const wanted = file.keys.filter((entry) => !entry.hasLease || fields.permanent);
  /** @type {Plan} */
  const plan = { created: [], differing: [], equal: 0, leased: file.keys.length - wanted.length };
  for (const keys of batchesOf(wanted.map((entry) => toPut(entry, file.prefix, prefix)))) {
    const reply = await call('compare', { keys }, signal);
    for (const [at, { revision, is_equal }] of reply.keys.entries()) {
      if (is_equal) plan.equal += 1;
      else (revision === '0' ? plan.created : plan.differing).push({ ...keys[at], revision });
    }
  }
  return plan;
}

/** @param {KeyFile} file @param {string} prefix the prefix of the page */
function options(file, prefix) {
  const leased = file.keys.filter((entry) => entry.hasLease).length;
  // Keys that are below the open directory keep their names, and others move there.
  const start = file.keys.every(({ key }) => key.startsWith(prefix)) ? file.prefix : prefix;
  const effect = file.prefix ? html`replaces ${readable(file.prefix)} in` : 'is put before';
  const checkbox = html`<label class="check">
    <input type="checkbox" name="permanent" />
    Also import ${counted(leased, 'key')} that had a lease. Imported keys never expire.
  </label>`;
  return html`<label>Prefix
      <input name="prefix" class="bytes" autocapitalize="off" spellcheck=${false}
        defaultValue=${toEscaped(start)} />
      <small>It ${effect} the ${counted(file.keys.length, 'key')} of the file.</small>
    </label>${leased > 0 && checkbox}`;
}

/** @param {{prefix: string, onPlan: (plan: Plan) => void, onClose: () => void}} props */
function FileStep({ prefix, onPlan, onClose }) {
  const [{ run, error, isBusy }, signal] = [useAction(), useLifetime()];
  const [file, setFile] = useState(/** @type {KeyFile | null} */ (null));
  /** @param {{target: HTMLInputElement}} event */
  const choose = ({ target }) => {
    const chosen = target.files?.[0];
    setFile(null);
    if (chosen) run(async () => setFile(await readKeyFile(chosen)));
  };
  const review = onSubmit((fields) => {
    if (file) run(async () => onPlan(await makePlan(file, fields, signal)));
  });
  const button = html`<button class="primary" aria-disabled=${isBusy}>
    ${isBusy ? 'Comparing…' : 'Review'}
  </button>`;
  return html`<${Dialog} title="Import" onClose=${onClose}>
    <form class="fields" onSubmit=${review}>
      ${failure(error)}
      <label>File
        <input type="file" disabled=${Boolean(file && isBusy)} onChange=${choose} />
        <small>An export of the console or of <code>pintle export</code>.</small>
      </label>
      ${file && options(file, prefix)}
      <footer><button type="button" onClick=${onClose}>Cancel</button>${file && button}</footer>
    </form>
  <//>`;
}

/** @param {{plan: Plan, onClose: () => void}} props */
function WriteStep({ plan: { created, differing, equal, leased }, onClose }) {
  const [{ run, error, isBusy }, signal] = [useAction(), useLifetime()];
  const [overwrites, setOverwrites] = useState(false);
  const [result, setResult] = useState(/** @type {Written | null} */ (null));
  const puts = overwrites ? [...created, ...differing] : created;
  const write = async () => {
    /** @type {Written} */
    let all = { written: 0, skipped: [] };
    setResult(all);
    for (const keys of batchesOf(puts)) {
      const { written, skipped } = await call('import', { keys }, signal);
      all = { written: all.written + written, skipped: all.skipped.concat(skipped) };
      setResult(all);
    }
  };
  if (result) {
    const isWhole = !error && result.skipped.length === 0;
    const title = isBusy ? 'Importing…' : isWhole ? 'Import finished' : 'The import is incomplete';
    return html`<${Dialog} title=${title} onClose=${onClose}>
      ${failure(error, () => run(write))}
      ${writtenKeys(error ? 'Imported at least' : 'Imported', result)}
      <footer><button onClick=${onClose}>${isBusy ? 'Stop' : 'Close'}</button></footer>
    <//>`;
  }
  const facts = {
    New: formatNumber(created.length),
    Different: formatNumber(differing.length),
    Equal: formatNumber(equal),
    'Left out for a lease': leased && formatNumber(leased),
  };
  const choice = html`<label class="check">
    <input type="checkbox" checked=${overwrites} onChange=${() => setOverwrites(!overwrites)} />
    Overwrite ${counted(differing.length, 'key')} with another value or a lease:
  </label>${keyList(differing)}`;
  const button = html`<button class="primary ${overwrites ? 'danger' : ''}"
    onClick=${() => run(write)}>Import ${counted(puts.length, 'key')}</button>`;
  return html`<${Dialog} title="Review the import" onClose=${onClose}>
    ${factList(facts)}
    ${created.length > 0 && html`<p>These keys are created:</p>${keyList(created)}`}
    ${differing.length > 0 && choice}
    <footer><button onClick=${onClose}>Cancel</button>${puts.length > 0 && button}</footer>
  <//>`;
}

/** @param {{name: string, onClose: () => void}} props */
export function ImportDialog({ name: prefix, onClose }) {
  const [plan, setPlan] = useState(/** @type {Plan | null} */ (null));
  return plan
    ? html`<${WriteStep} plan=${plan} onClose=${onClose} />`
    : html`<${FileStep} prefix=${prefix} onPlan=${setPlan} onClose=${onClose} />`;
}
