// Values that are JSON or YAML: their colors, and the check of an edit.

import { toText } from './bytes.js';
import { YAMLException, html, languages, loadAll, tokenize } from './vendor/libraries.js';

/** @typedef {'JSON' | 'YAML'} Language */

/** Longer texts have no colors, which would slow the typing down. */
const MAX_COLORED_CHARACTERS = 50_000;
/** The time for a line of YAML can grow with the square of its length, so these have no colors. */
const LONG_LINE = /^(.{500,})$/m;

/**
 * Parses YAML. js-yaml refuses a `]` or `}` that lines up with its key, although the parsers of Go
 * and Python accept it. So a second attempt has one more space before such brackets.
 * @param {string} text
 */
function parseYaml(text) {
  try {
    return loadAll(text);
  } catch {
    return loadAll(text.replace(/^ *[\]}]/gm, ' $&'));
  }
}

/**
 * Returns the mistake in a document, or null. Nearly any text is a scalar of YAML, so only mappings
 * and lists count there.
 * @param {string} text @param {Language} language
 */
function findMistake(text, language) {
  try {
    if (language === 'JSON') JSON.parse(text.replace(/^\ufeff/, ''));
    else if (!parseYaml(text).some((it) => it instanceof Object))
      return 'it has no mapping or list';
    return null;
  } catch (error) {
    if (!(error instanceof YAMLException)) return /** @type {Error} */ (error).message;
    return error.mark ? `${error.reason} in line ${error.mark.line + 1}` : error.reason;
  }
}

/** @param {string} text */
const beginsLikeJson = (text) => /^\s*[[{]/.test(text);

/** Returns the language of a valid document. @param {string} text @returns {Language | null} */
function languageOf(text) {
  if (beginsLikeJson(text) && !findMistake(text, 'JSON')) return 'JSON';
  return findMistake(text, 'YAML') ? null : 'YAML';
}

/**
 * Returns the mistake in bytes that replace a valid document, or null. YAML with custom tags does
 * not count as valid, so an edit of such a document is not checked.
 * @param {string} before @param {string} after
 */
export function findNewMistake(before, after) {
  const [language, text] = [languageOf(toText(before) ?? ''), toText(after)];
  const mistake = language && (text === null ? 'it is not text' : findMistake(text, language));
  return mistake ? { language, mistake } : null;
}

/** @param {import('prismjs').TokenStream} tokens @returns {unknown} */
function toElements(tokens) {
  if (typeof tokens === 'string') return tokens;
  if (Array.isArray(tokens)) return tokens.map(toElements);
  return html`<span data-token=${tokens.type}>${toElements(tokens.content)}</span>`;
}

/**
 * Returns a text with colors, or null if it does not look like JSON or YAML. It need not be valid.
 * @param {string} text
 */
export function highlight(text) {
  if (text.length > MAX_COLORED_CHARACTERS) return null;
  if (beginsLikeJson(text)) return toElements(tokenize(text, languages.json));
  if (!/^ *(-|---|[^\s:]+:)( |$)/m.test(text)) return null;
  const parts = text.split(LONG_LINE);
  return parts.map((part, at) => (at % 2 ? part : toElements(tokenize(part, languages.yaml))));
}
