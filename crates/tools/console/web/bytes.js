// Keys and values are bytes. Here they are strings with one character from 0 to 255 for each byte,
// which compare and slice as bytes do.

import { diffArrays } from './vendor/libraries.js';

/** @typedef {string} Bytes */

const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const CHARACTER = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|./gs;
/** Control characters, and those that change the direction of a text or have no width. */
const INVISIBLE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;
/** @type {Record<string, string>} */
const ESCAPES = { '\n': '\\n', '\r': '\\r', '\t': '\\t', '\\': '\\\\' };

/** @param {Bytes} bytes */
export function toArray(bytes) {
  return new Uint8Array(bytes.length).map((_, at) => bytes.charCodeAt(at));
}

/** @param {string} text @returns {Bytes} */
export function fromText(text) {
  const array = new TextEncoder().encode(text);
  let bytes = '';
  for (let at = 0; at < array.length; at += 8192) {
    bytes += String.fromCharCode(...array.subarray(at, at + 8192));
  }
  return bytes;
}

/** Returns the text of UTF-8, or null. @param {Bytes} bytes */
export function decode(bytes) {
  try {
    return strictDecoder.decode(toArray(bytes));
  } catch {
    return null;
  }
}

/** Returns the text of UTF-8 without unusual control characters, or null. @param {Bytes} bytes */
export function toText(bytes) {
  const text = decode(bytes);
  return text === null || /[^\P{Cc}\t\n\r]/u.test(text) ? null : text;
}

/** @param {string} byte */
const hexOfByte = (byte) => byte.charCodeAt(0).toString(16).padStart(2, '0');

/** Splits bytes into readable text, and escapes for all else. @param {Bytes} bytes */
export function toParts(bytes) {
  /** @type {{text: string, isEscape: boolean}[]} */
  const parts = [];
  for (const [encoded] of bytes.matchAll(CHARACTER)) {
    const character = encoded < '\x80' ? encoded : decode(encoded);
    const isEscape = character === null || INVISIBLE.test(character);
    const escape = () => ESCAPES[encoded] ?? encoded.replace(/./gs, (it) => `\\x${hexOfByte(it)}`);
    const [text, last] = [isEscape ? escape() : character, parts.at(-1)];
    if (last?.isEscape === isEscape) last.text += text;
    else parts.push({ text, isEscape });
  }
  return parts;
}

/** Returns bytes as one types them, with `\n`, `\x00` and `\\`. @param {Bytes} bytes */
export function toEscaped(bytes) {
  const typed = toParts(bytes).map((it) =>
    it.isEscape ? it.text : it.text.replace(/\\/g, '\\\\'),
  );
  return typed.join('');
}

/** The inverse of `toEscaped`. Another backslash stands for itself. @param {string} text */
export function fromEscaped(text) {
  return fromText(text).replace(/\\(?:x([0-9a-fA-F]{2})|[nrt\\])/g, (escape, hex) => {
    const named = Object.keys(ESCAPES).find((it) => ESCAPES[it] === escape);
    return named ?? String.fromCharCode(parseInt(hex, 16));
  });
}

/** Returns lines of 16 bytes in hexadecimal. @param {Bytes} bytes */
export function toHex(bytes) {
  return bytes.replace(/.{1,16}/gs, (line) => `${Array.from(line, hexOfByte).join(' ')}\n`);
}

/** Returns null unless the text has only pairs of digits and white space. @param {string} text */
export function fromHex(text) {
  const digits = text.replace(/\s/g, '');
  if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits)) return null;
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/** Returns lines with offset, hexadecimal and ASCII. @param {Bytes} bytes */
export function toHexDump(bytes) {
  return bytes.replace(/.{1,16}/gs, (line, offset) => {
    const [hex, ascii] = [toHex(line).trimEnd().padEnd(47), line.replace(/[^ -~]/g, '.')];
    return `${offset.toString(16).padStart(8, '0')}  ${hex}  ${ascii}\n`;
  });
}

/**
 * Returns an edited text with the line ends of its original. A text area turns all into `\n`.
 * @param {string} original @param {string} edited
 */
export function keepLineEnds(original, edited) {
  if (!original.includes('\r')) return edited;
  /** @param {string} text @returns {string[]} */
  const linesOf = (text) => text.match(/[^\r\n]*(?:\r\n|\r|\n)|[^\r\n]+/g) ?? [];
  const lines = linesOf(original);
  const plain = lines.map((line) => line.replace(/\r\n?/, '\n'));
  const ends = lines.map((line) => line.match(/[\r\n]+$/)?.[0]);
  let [result, at, removed] = ['', 0, 0];
  for (const change of diffArrays(plain, linesOf(edited))) {
    if (change.added) {
      // A new line ends as the one that it replaces, or else as the one before.
      change.value.forEach((line, offset) => {
        const isLast = offset === change.count - 1;
        const model = at - (isLast ? 1 : Math.max(removed - offset, removed > 1 ? 2 : 1));
        result += line.replace('\n', ends[model] ?? ends[0] ?? '\n');
      });
    } else if (!change.removed) {
      result += lines.slice(at, at + change.count).join('');
    }
    at += change.added ? 0 : change.count;
    removed = change.removed ? change.count : 0;
  }
  return result;
}

/** Indents an object or array in JSON, and keeps its numbers and order. @param {string} text */
export function indentJson(text) {
  try {
    if (!(JSON.parse(text) instanceof Object)) return null;
  } catch {
    return null;
  }
  let depth = 0;
  const newLine = () => `\n${'  '.repeat(Math.min(depth, 64))}`;
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/g, (token) => {
    if (token === '{' || token === '[') depth += 1;
    if (token === '}' || token === ']') depth -= 1;
    if (token === '{' || token === '[' || token === ',') return token + newLine();
    if (token === '}' || token === ']') return newLine() + token;
    if (token === ':') return ': ';
    return token[0] === '"' ? token : token.replace(/\s/g, '');
  });
}
