// The file format of `pintle export` (`crates/tools/ctl/src/key_file.rs`). The browser reads and
// writes it, because a whole file does not fit into a request.

import { CallError } from './api.js';
import { decode, fromText } from './bytes.js';

/** @import { KeyValue } from './calls.js' */
/** @typedef {{key: string, value: string, hasLease: boolean, line: number}} FileKey */
/** @typedef {{prefix: string, keys: FileKey[]}} KeyFile */

/** The browser has a whole file in its memory. */
export const MAX_FILE_BYTES = 64_000_000;
export const LAST_LINE = '{"end":true}\n';
const VERSION = 1;
const HEADER_FIELDS = ['pintle_export', 'revision', 'prefix', 'prefix_base64'];
const KEY_FIELDS = ['key', 'key_base64', 'value', 'value_base64', 'lease'];

/** @param {string} name @param {string} bytes */
function field(name, bytes) {
  const text = /[^\t\n\f\r -~\x80-\xff]/.test(bytes) ? null : decode(bytes);
  return text === null ? `"${name}_base64":"${btoa(bytes)}"` : `"${name}":${JSON.stringify(text)}`;
}

/** @param {string} prefix @param {string} revision */
export const firstLine = (prefix, revision) =>
  `{"pintle_export":${VERSION},"revision":${revision},${field('prefix', prefix)}}\n`;

/** @param {KeyValue} entry */
export function keyLine({ key, value, lease }) {
  const rest = lease ? `,"lease":"${lease}"` : '';
  return `{${field('key', atob(key))},${field('value', atob(value))}${rest}}\n`;
}

/** @param {Record<string, unknown>} line @param {string} name */
function bytesOf(line, name) {
  const [text, base64] = [line[name], line[`${name}_base64`]];
  if (typeof text === 'string' && base64 === undefined) {
    if (/\p{Cs}/u.test(text)) throw new Error(`the ${name} is not valid Unicode`);
    return fromText(text);
  }
  if (typeof base64 !== 'string' || text !== undefined) {
    throw new Error(`the line needs a text in either "${name}" or "${name}_base64"`);
  }
  const isValid = base64.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(base64);
  if (!isValid) throw new Error(`the ${name} is not valid base64`);
  return atob(base64);
}

/** @param {string} text */
function parseLine(text) {
  if (!/^\s*\{\s*"(?!header"|kvs")/.test(text)) {
    throw new Error('this is not a line of an export; `pintle import` reads further formats');
  }
  const line = JSON.parse(text);
  const [names, version] = [Object.keys(line), line.pintle_export];
  if (line.end === true && names.length === 1) return { isEnd: true };
  if (version !== undefined && version !== VERSION) {
    const advice = version > VERSION ? ': use a newer pintle' : '';
    throw new Error(`the export has format ${JSON.stringify(version)}${advice}`);
  }
  const unknown = names.find((name) => !(version ? HEADER_FIELDS : KEY_FIELDS).includes(name));
  if (unknown !== undefined) throw new Error(`the field "${unknown}" is unknown`);
  const structure = text.replace(/\\./g, '').replace(/"[^"]*"/g, '');
  if (structure.split(':').length > names.length + 1) {
    throw new Error('a field is repeated, or has an object as its value');
  }
  if (version) return { prefix: bytesOf(line, 'prefix') };
  const lease = line.lease ?? '0';
  if (!/^[0-9a-f]{1,16}$/i.test(lease)) throw new Error('the lease is not a hexadecimal id');
  const hasLease = /[^0]/.test(lease);
  return { entry: { key: bytesOf(line, 'key'), value: bytesOf(line, 'value'), hasLease } };
}

/** @param {File} file */
async function readText(file) {
  if (file.size > MAX_FILE_BYTES) {
    throw new CallError('refused', 'the file is too large for a browser: use `pintle import`');
  }
  const bytes = new Uint8Array(await file.arrayBuffer());
  try {
    // PowerShell writes UTF-16 for `>`.
    return new TextDecoder(bytes[0] === 0xff ? 'utf-16' : 'utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw new CallError('refused', 'the file is not text in UTF-8 or UTF-16');
  }
}

/** Checks a whole file, and returns its keys. @param {File} file @returns {Promise<KeyFile>} */
export async function readKeyFile(file) {
  const lines = (await readText(file)).split(/\r\n?|\n/);
  /** @type {Map<string, FileKey>} */
  const keys = new Map();
  let [exported, isInExport] = [/** @type {string | null} */ (null), false];
  for (const [at, text] of lines.entries()) {
    if (text.trim() === '') continue;
    try {
      const { entry, prefix, isEnd } = parseLine(text);
      if (isEnd) isInExport = false;
      if (prefix !== undefined && exported !== null) throw new Error('a second export begins');
      if (prefix !== undefined) [exported, isInExport] = [prefix, true];
      const first = entry && keys.get(entry.key);
      if (first) throw new Error(`a key is repeated; it first occurs in line ${first.line}`);
      if (entry) keys.set(entry.key, { ...entry, line: at + 1 });
    } catch (error) {
      throw new CallError('refused', `line ${at + 1}: ${/** @type {Error} */ (error).message}`);
    }
  }
  if (isInExport) {
    throw new CallError('refused', 'the export is incomplete: its last line is missing');
  }
  if (keys.size === 0) throw new CallError('refused', 'the file has no keys');
  return { prefix: exported ?? '', keys: [...keys.values()] };
}
