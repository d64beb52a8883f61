// The difference between two values, by lines.

import { indentJson, toHex, toText } from './bytes.js';
import { html, structuredPatch, useMemo } from './vendor/libraries.js';
import { counted } from './widgets.js';

/** @typedef {{bytes: string, yaml?: string | null}} Side */

const MAX_LINES = 1000;
/** The characters of a long line that are shown around a change, and of the change. */
const [CONTEXT, MAX_CHANGE] = [160, 4000];
const TIME_LIMIT_MS = 1000;

/** Returns the most readable texts in which two values differ. @param {Side[]} sides */
function textsOf(sides) {
  const plain = sides.map((it) => toText(it.bytes));
  const isCompact = plain.some((text) => text && !text.trim().includes('\n'));
  const indented = plain.map((text) => (isCompact ? text && indentJson(text) : null));
  const forms = [sides.map((it) => (it.bytes ? it.yaml : '')), indented, plain];
  const form =
    forms.find((form) => form.every((it) => typeof it === 'string') && form[0] !== form[1]) ??
    sides.map((it) => toHex(it.bytes));
  const [old, text] = form.map((it) => (it ?? '').replace(/\r/g, '\\r'));
  return { old, text, isIndented: form === indented };
}

/** @param {string} text @param {number} length */
const cut = (text, length) => (text.length > length ? `${text.slice(0, length)}…` : text);

/**
 * Marks where a line differs from the one that it replaces.
 * @param {string} line @param {string} other
 */
function markChange(line, other) {
  const most = Math.min(line.length, other.length);
  let [start, rest] = [0, 0];
  while (start < most && line[start] === other[start]) start += 1;
  while (rest < most - start && line.at(-1 - rest) === other.at(-1 - rest)) rest += 1;
  const before = (start > CONTEXT ? '…' : '') + line.slice(0, start).slice(-CONTEXT);
  const [change, after] = [line.slice(start, line.length - rest), line.slice(line.length - rest)];
  return html`${before}<mark>${cut(change, MAX_CHANGE)}</mark>${cut(after, CONTEXT)}`;
}

/** @param {string[]} lines each begins with `+`, `-`, a space, or a backslash for a remark */
function hunkLines(lines) {
  const rows = lines.flatMap((line, at) => {
    const row = { sign: line[0], text: line.slice(1), lacksEnd: lines[at + 1]?.[0] === '\\' };
    return row.sign === '\\' ? [] : [row];
  });
  /** Lines that are replaced by as many others are compared one by one. */
  const partners = new Map();
  const signs = rows.map((row) => row.sign).join('');
  for (const { 1: removed, 2: added, index } of signs.matchAll(/(-+)(\++)/g)) {
    for (let at = index; removed.length === added.length && at < index + added.length; at += 1) {
      partners.set(at, rows[at + added.length]).set(at + added.length, rows[at]);
    }
  }
  return rows.map(({ sign, text, lacksEnd }, at) => {
    const partner = partners.get(at);
    const length = sign === ' ' ? CONTEXT : MAX_CHANGE;
    const content = partner ? markChange(text, partner.text) : cut(text, length);
    const remark = lacksEnd && partner && !partner.lacksEnd && html` <em>(no line break)</em>`;
    const kind = { '-': 'removed', '+': 'added' }[sign];
    return html`<div class=${kind}><b>${sign}</b><span>${content}${remark}</span></div>`;
  });
}

/** @param {Side} before @param {Side} after */
function diffLines(before, after) {
  if (before.bytes === after.bytes) return [html`<div class="hunk">The value is the same.</div>`];
  const { old, text, isIndented } = textsOf([before, after]);
  const patch = structuredPatch('', '', old, text, '', '', { context: 3, timeout: TIME_LIMIT_MS });
  if (!patch) return [html`<div class="hunk">The values differ in too many lines to show.</div>`];
  const remark = isIndented && ' (indented only for this view)';
  const lines = patch.hunks.flatMap((hunk) => [
    html`<div class="hunk">Line ${hunk.newStart}${remark}</div>`,
    ...hunkLines(hunk.lines.slice(0, MAX_LINES + 1)),
  ]);
  const more = html`<div class="hunk">More than ${counted(MAX_LINES, 'line')} differ.</div>`;
  return lines.length > MAX_LINES ? [...lines.slice(0, MAX_LINES), more] : lines;
}

/** @param {{before: Side, after: Side}} props */
export function Diff({ before, after }) {
  const lines = useMemo(() => diffLines(before, after), [before.bytes, after.bytes]);
  return html`<div class="diff" role="region" aria-label="Changes" tabindex="0">${lines}</div>`;
}
