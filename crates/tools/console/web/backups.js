// Continuous backups: uploads, rehearsals, and the points that can be restored.

import { call } from './api.js';
import { fromText } from './bytes.js';
import { pause, useLoaded } from './hooks.js';
import { link } from './route.js';
import { html } from './vendor/libraries.js';
import {
  andMore,
  badge,
  card,
  empty,
  formatSeconds,
  notice,
  sentence,
  table,
  unlessRefused,
  whenLoaded,
  withCode,
} from './widgets.js';

/** @import { Period, Point, Replies, Upload } from './calls.js' */
/** @import { Route } from './route.js' */

const REFRESH_MS = 5000;
const [MAX_ROWS, MAX_PROBLEMS] = [200, 5];
/** A restore raises the revision by at least this. */
const RESTORE_BUMP = 1_000_000_000n;
const ADVICE =
  '`pintle backup restore URL --to-time TIME --data-dir DIR` restores a point. ' +
  'Only a rehearsal or `pintle backup verify` finds damage inside an object.';

/** Returns a time as `--to-time` takes it. @param {Point} point */
const timeOf = ({ unix_ms }) => `${new Date(unix_ms).toISOString().replace(/[TZ]/g, ' ')}UTC`;

/** @param {Upload} upload */
function stateOf({ is_failing, is_behind, is_disputed, is_uploading }) {
  if (is_failing || is_behind) return badge('error', is_failing ? 'failing' : 'behind');
  if (is_disputed) return badge('error', 'disputed');
  return is_uploading ? badge('good', 'uploading') : badge('plain', 'standby');
}

/** @param {Upload} upload */
function rehearsals({
  rehearsal_age: age,
  failed_rehearsals: failed,
  skipped_rehearsals: skipped,
}) {
  const last = age === null ? 'none passed since its start' : `passed ${formatSeconds(age)} ago`;
  return html`${last} ${failed > 0 && badge('error', `${failed} failed`)}${' '}
    ${skipped > 0 && badge('warning', `${skipped} skipped`)}`;
}

/** @param {Upload} upload */
function uploadRow(upload) {
  const { member, member_name, target, age } = upload;
  const href = link('backups', { member, target: fromText(target) });
  return [
    html`<strong>${member_name}</strong>`,
    html`<a class="bytes" href=${href}>${target}</a>`,
    stateOf(upload),
    age === null ? '–' : `${formatSeconds(age)} ago`,
    rehearsals(upload),
  ];
}

/** @param {Period} gap */
function describeGap({ start, end }) {
  const [before, after] = [BigInt(start.revision), BigInt(end.revision)];
  if (after < before) return `back from ${before} to ${after}, by a wipe or restore`;
  if (after - before >= RESTORE_BUMP) return 'raised by a restore';
  return after - before > 1n ? `${before + 1n} to ${after - 1n} are missing` : 'none is missing';
}

/** @param {Replies['restorable']} reply */
function periods({ ranges, gaps, problems }) {
  const all = [...ranges, ...gaps].sort((a, b) => b.end.unix_ms - a.end.unix_ms);
  const rows = all.slice(0, MAX_ROWS).map((period) => {
    const [{ start, end }, isGap] = [period, gaps.includes(period)];
    const isHarmless = [0n, 1n].includes(BigInt(end.revision) - BigInt(start.revision));
    return [
      isGap ? badge(isHarmless ? 'plain' : 'warning', 'gap') : badge('good', 'restorable'),
      timeOf(start),
      timeOf(end),
      isGap ? describeGap(period) : `${start.revision} to ${end.revision}`,
    ];
  });
  const none = empty('Nothing can be restored', 'This target has no complete base.');
  return html`${problems.slice(0, MAX_PROBLEMS).map((it) => notice('warning', sentence(it)))}
    ${rows.length > 0 ? table(['State', 'From', 'To', 'Revisions'], rows) : none}
    <footer>${andMore(all.length - rows.length)}<p class="muted">${withCode(ADVICE)}</p></footer>`;
}

/** @param {Replies['restorable']} reply */
function nameTable({ names }) {
  if (names.length === 0) return empty('None', '`pintle backup now --name NAME` makes one.');
  const rows = names.toReversed().map(({ name, point }) => [name, timeOf(point), point.revision]);
  return table(['Name', 'Time', '>Revision'], rows);
}

/** A listing can cost money, so only the user repeats it. @param {{upload: Upload}} props */
function Content({ upload: { member, member_name, target } }) {
  const loaded = useLoaded((signal) => call('restorable', { member, target }, signal), null);
  const content = html`<p class="remark">
      <span class="bytes">${target}</span>, as ${member_name} sees it
    </p>${whenLoaded(loaded, periods)}`;
  const button = html`<button onClick=${loaded.reload}>List again</button>`;
  return html`${card('What can be restored', content, button)}
    ${loaded.data && card('Named backups', nameTable(loaded.data))}`;
}

/** @param {Replies['backups']} reply @param {Route['parameters']} parameters */
function backups({ uploads, silent_members }, { member, target }) {
  const shown =
    uploads.find((it) => it.member === member && fromText(it.target) === target) ??
    uploads.find((it) => it.is_uploading) ??
    uploads.at(0);
  const silent = silent_members.map((name) => name || 'a member that has not started').join(', ');
  const columns = ['Member', 'Target', 'State', 'Last upload', 'Last rehearsal'];
  const none = empty('No backups', 'Members upload backups if they have `--backup-url`.');
  return html`${silent && notice('warning', `The backups of ${silent} are unknown: no answer.`)}
    ${card('Uploads', shown ? table(columns, uploads.map(uploadRow)) : none)}
    ${shown && html`<${Content} key=${shown.member + shown.target} upload=${shown} />`}`;
}

/** @param {{parameters: Route['parameters']}} props */
export function BackupsPage({ parameters }) {
  const loaded = useLoaded(
    (signal) => call('backups', {}, signal),
    () => pause(REFRESH_MS),
  );
  return html`<h1>Backups</h1>${unlessRefused(loaded, (reply) => backups(reply, parameters))}`;
}
