// The rights of the user, by which pages leave out buttons. The cluster still checks each request.

import { session } from './api.js';

/** @import { Permission } from './calls.js' */
/** @typedef {[start: string, end: string]} Span */
/** @typedef {'reads' | 'writes'} Right */

/** Sorts after all bytes. */
const NO_END = '\u0100';

/** @param {string} key @returns {Span} */
export const keySpan = (key) => [key, `${key}\0`];

/** @param {string} prefix @returns {Span} */
export function prefixSpan(prefix) {
  const stem = prefix.replace(/\xff+$/, '');
  const last = String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1);
  return [prefix || '\0', stem ? stem.slice(0, -1) + last : NO_END];
}

/** @param {Permission} permission @returns {Span} */
export function spanOf({ key, range_end }) {
  const [start, end] = [atob(key), atob(range_end)];
  return end === '' ? keySpan(start) : [start, end === '\0' ? NO_END : end];
}

/**
 * Returns the keys for which the user has a right, in their order; all if that cannot be known.
 * @param {Right} right @returns {Span[]}
 */
function spansWith(right) {
  if (!session.rights) return [];
  const spans = session.rights.permissions?.filter((it) => it[right]).map(spanOf);
  return spans?.sort(([a], [b]) => Number(a > b) - Number(a < b)) ?? [prefixSpan('')];
}

/** Returns whether the user has a right for all keys. @param {Right} right @param {Span} span */
export function coversAll(right, [start, end]) {
  for (const [from, to] of spansWith(right)) if (from <= start && start < to) start = to;
  return start >= end;
}

/** Returns whether the user has a right for any key. @param {Right} right @param {Span} span */
export const coversSome = (right, [start, end]) =>
  spansWith(right).some(([from, to]) => from < end && start < to);

/** @param {Span} span */
export const mayReadAndWrite = (span) => coversAll('reads', span) && coversAll('writes', span);

/** The users of the v2 API cannot read their roles. @param {string} key @param {boolean} v2 */
export const mayWrite = (key, v2 = false) => v2 || coversAll('writes', keySpan(key));

/** Returns the whole prefixes for which the user has a right. @param {Right} right */
export function prefixesWith(right) {
  const prefixes = spansWith(right).filter(([start, end]) => end === prefixSpan(start)[1]);
  return [...new Set(prefixes.map(([start]) => start))];
}
