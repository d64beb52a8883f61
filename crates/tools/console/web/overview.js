// The overview: whether the cluster is well, its members, findings and load.

import { call } from './api.js';
import { addSample, charts } from './chart.js';
import { pause, useLoaded } from './hooks.js';
import { html } from './vendor/libraries.js';
import {
  badge,
  card,
  counted,
  empty,
  factList,
  formatBytes,
  formatNumber,
  formatSeconds,
  meter,
  notice,
  table,
  unlessRefused,
  whenLoaded,
  withCode,
} from './widgets.js';

/** @import { Finding, Load, Member, Replies, Status } from './calls.js' */
/** @import { Loaded } from './hooks.js' */

const [MEMBERS_MS, FINDINGS_MS, TOP_MS] = [2000, 30_000, 3000];
/** @type {[tone: string, text: string]} */
const OUTDATED = ['info', 'This is the last known state'];

/** @param {Member[]} members */
const statusesOf = (members) => members.flatMap(({ status }) => status ?? []);

/** Says how many members are in which state. @param {Member[]} members */
function describeAbsent(members) {
  const states = members.flatMap(({ absence }) => absence?.state ?? []);
  const describe = (/** @type {string} */ state) => {
    const count = states.filter((other) => other === state).length;
    const verb = count === 1 ? 'is' : 'are';
    return `${count} of ${counted(members.length, 'member')} ${verb} ${state}`;
  };
  return [...new Set(states)].map(describe).join(', and ');
}

/**
 * @param {Member[]} members @param {Loaded<Replies['findings']> | null} findings
 * @returns {[tone: string, text: string]}
 */
function verdict(members, findings) {
  const { data, error } = findings ?? {};
  const [statuses, absent] = [statusesOf(members), describeAbsent(members)];
  /** @param {string} severity */
  const has = (severity) => data?.findings.some((finding) => finding.severity === severity);
  // A learner may not notice that the leader is gone.
  const voters = statusesOf(members.filter((member) => !member.is_learner));
  if (voters.length > 0 && !voters.some((status) => status.has_leader)) {
    return ['error', 'The cluster has no leader'];
  }
  if (absent) return ['error', absent];
  if (has('error') || statuses.some((status) => status.problems.length > 0)) {
    return ['error', 'The cluster has a problem'];
  }
  if (has('warning')) return ['warning', 'The cluster works, but needs attention'];
  if (!findings) return ['info', 'The cluster has a leader'];
  if (error) return ['info', 'The cluster has a leader, but was not examined'];
  return data ? ['good', 'The cluster is healthy'] : ['info', 'Examining the cluster…'];
}

/** @param {Status[]} statuses */
function newestBackup(statuses) {
  const backups = statuses.flatMap(({ backup }) => backup ?? []);
  const age = Math.min(...backups.map((backup) => backup.age ?? Infinity));
  if (backups.length === 0) return html`not set up <small>see <code>--backup-url</code></small>`;
  const failing = backups.some((backup) => backup.is_failing) && badge('error', 'failing');
  const behind = backups.some((backup) => backup.is_behind) && badge('error', 'behind');
  const disputed = backups.some((backup) => backup.is_disputed) && badge('error', 'disputed');
  const problem = failing || behind || disputed;
  return html`${age < Infinity ? `${formatSeconds(age)} ago` : 'none yet'} ${problem}`;
}

/** @param {Member[]} members @param {[tone: string, text: string]} verdict */
function summary(members, [tone, text]) {
  const statuses = statusesOf(members);
  const leader = members.find(({ status }) => status?.is_leader);
  const { keys, revision, counters } = leader?.status ?? statuses[0] ?? {};
  const facts = {
    Leader: leader?.name ?? '–',
    Keys: typeof keys === 'number' && formatNumber(keys),
    Revision: revision ?? '–',
    'Newest backup': counters && newestBackup(statuses),
  };
  return html`<section class="card summary">
    <p class="verdict ${tone}" role="status">${text}</p>
    ${factList(facts)}
  </section>`;
}

/** @param {Member} member */
function stateOf({ status, is_learner, absence }) {
  if (absence)
    return html`${badge('error', absence.state)}<small>${withCode(absence.reason)}</small>`;
  if (!status) return badge('plain', 'unknown');
  const role = status.is_leader
    ? badge('good', 'leader')
    : badge('plain', is_learner ? 'learner' : 'follower');
  const problems = status.problems.map((it) =>
    badge('error', it.replace(/^.*alarm:|^etcdserver: /, '').trim()),
  );
  return html`${role} ${problems} ${status.data_age && dataAge(status.data_age.seconds)}`;
}

/** @param {number | null} seconds */
function dataAge(seconds) {
  if (seconds === null) return html`<small>data not confirmed since its start</small>`;
  return html`<small>data at most ${formatSeconds(Math.ceil(seconds))} old</small>`;
}

/** @param {Status} status */
function space({ db_bytes, used_bytes, quota_bytes }) {
  if (db_bytes === null || used_bytes === null) return '–';
  const quota = (quota_bytes ?? 0) > 0 ? quota_bytes : null;
  return html`${formatBytes(db_bytes)}${quota && ` of ${formatBytes(quota)}`}
    ${quota && meter(db_bytes, quota, 'Used quota', db_bytes > 0.8 * quota ? 'error' : '')}
    <small>${formatBytes(used_bytes)} in use</small>`;
}

/** @param {Member[]} members */
function memberTable(members) {
  const newest = Math.max(...statusesOf(members).map((status) => status.applied_index));
  const rows = members.map((member) => {
    const { name, id, urls, status } = member;
    return [
      html`<strong>${name || 'not started'}</strong><small class="bytes">${id}</small>`,
      stateOf(member),
      urls.map((url) => html`<div class="bytes">${url}</div>`),
      status ? `${status.program === 'etcd' ? 'etcd' : 'pintle, API'} ${status.version}` : '–',
      status ? space(status) : '–',
      status ? formatNumber(newest - status.applied_index) : '–',
    ];
  });
  return table(['Member', 'State', 'Client URLs', 'Version', 'Space', '>Entries behind'], rows);
}

/** @param {Finding} finding */
const findingItem = ({ severity, text, remedy }) => html`<li>
  ${badge(severity, severity)}
  <div>${withCode(text)}${remedy && html`<small><b>Remedy:</b> ${withCode(remedy)}</small>`}</div>
</li>`;

/** @param {Finding[]} findings */
function findingList(findings) {
  const notes = findings.filter((finding) => finding.severity === 'info');
  const problems = findings.filter((finding) => finding.severity !== 'info');
  const none = html`<p class="remark">
    No problems found. <code>pintle diagnose</code> also compares the data of the members.
  </p>`;
  const details = html`<details>
    <summary>${counted(notes.length, 'note')}</summary>
    <ul class="findings">${notes.map(findingItem)}</ul>
  </details>`;
  const list = html`<ul class="findings">${problems.map(findingItem)}</ul>`;
  return html`${problems.length > 0 ? list : none}${notes.length > 0 && details}`;
}

/** @param {string} column @param {Load[]} rows */
function loadTable(column, rows) {
  if (rows.length === 0) return empty('No load', 'Requests and watches show here while they last.');
  return table(
    [column, '>Requests/s', '>Traffic/s', '>Watches'],
    rows.map((row) => [
      html`<span class="bytes">${row.name}</span>`,
      formatNumber(row.requests_per_second, 1),
      formatBytes(row.received_bytes_per_second + row.sent_bytes_per_second),
      formatNumber(row.watches),
    ]),
  );
}

/** @param {{members: Member[], isCurrent: boolean}} props */
function Cluster({ members, isCurrent }) {
  const states = members
    .map(({ status, absence }) => [status?.has_leader, status?.problems, absence?.state])
    .join(';');
  const findings = useLoaded(
    (signal) => call('findings', {}, signal),
    () => pause(FINDINGS_MS),
    [states],
  );
  const top = useLoaded(
    (signal) => call('top', {}, signal),
    () => pause(TOP_MS),
  );
  const missing = top.data?.missing_members ?? 0;
  return html`
    ${summary(members, isCurrent ? verdict(members, findings) : OUTDATED)}
    ${card('Members', memberTable(members))}
    ${
      isCurrent &&
      html`
      ${card(
        'Findings',
        unlessRefused(findings, (data) => findingList(data.findings)),
      )}
      ${charts()}
      <div class="grid two">
        ${card(
          'Busiest clients',
          unlessRefused(top, (data) => loadTable('Client', data.clients)),
        )}
        ${card(
          'Busiest prefixes',
          unlessRefused(top, (data) => loadTable('Prefix', data.prefixes)),
        )}
      </div>
      ${missing > 0 && notice('info', `The load of ${counted(missing, 'member')} is missing.`)}
    `
    }
  `;
}

/** The overview without the role root. @param {{members: Member[], isCurrent: boolean}} props */
const MembersOnly = ({ members, isCurrent }) => html`
  ${summary(members, isCurrent ? verdict(members, null) : OUTDATED)}
  ${card('Members', memberTable(members))}
  ${notice('info', 'Findings, totals, load and backups need a user with the role root.')}
`;

export function OverviewPage() {
  /** @param {AbortSignal} signal */
  const load = async (signal) => {
    const reply = await call('members', {}, signal);
    addSample(reply.members);
    return reply;
  };
  const loaded = useLoaded(load, () => pause(MEMBERS_MS));
  const View = loaded.data?.is_root ? Cluster : MembersOnly;
  const cluster = () =>
    html`<${View} members=${loaded.data?.members} isCurrent=${!loaded.error} />`;
  return html`<h1>Overview</h1>${whenLoaded(loaded, cluster)}`;
}
