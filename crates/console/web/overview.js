// The overview: whether the cluster is well, its members, findings, load and space.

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
  sentence,
  table,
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
/** @param {Member} member */
const isDown = ({ error }) => error?.kind === 'unavailable';

/**
 * @param {Member[]} members @param {Loaded<Replies['findings']>} findings
 * @returns {[tone: string, text: string]}
 */
function verdict(members, { data, error }) {
  const [statuses, down] = [statusesOf(members), members.filter(isDown).length];
  /** @param {string} severity */
  const has = (severity) => data?.findings.some((finding) => finding.severity === severity);
  // A learner may not notice that the leader is gone.
  const voters = statusesOf(members.filter((member) => !member.is_learner));
  if (voters.length > 0 && !voters.some((status) => status.has_leader)) {
    return ['error', 'The cluster has no leader'];
  }
  if (down > 0)
    return [
      'error',
      `${down} of ${counted(members.length, 'member')} ${down === 1 ? 'does' : 'do'} not answer`,
    ];
  if (has('error') || statuses.some((status) => status.problems.length > 0)) {
    return ['error', 'The cluster has a problem'];
  }
  if (has('warning')) return ['warning', 'The cluster works, but needs attention'];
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
  return html`${age < Infinity ? `${formatSeconds(age)} ago` : 'none yet'} ${failing || behind}`;
}

/** @param {Member[]} members @param {[tone: string, text: string]} verdict */
function summary(members, [tone, text]) {
  const statuses = statusesOf(members);
  const leader = members.find(({ status }) => status?.is_leader);
  const { keys, revision } = leader?.status ?? statuses[0] ?? {};
  const facts = {
    Leader: leader?.name ?? '–',
    Keys: typeof keys === 'number' ? formatNumber(keys) : '–',
    Revision: revision ?? '–',
    'Newest backup': newestBackup(statuses),
  };
  return html`<section class="card summary">
    <p class="verdict ${tone}" role="status">${text}</p>
    ${factList(facts)}
  </section>`;
}

/** @param {Member} member */
function stateOf(member) {
  const { status, is_learner, error } = member;
  if (!status) {
    const reason = isDown(member) && html`<small>${error?.message}</small>`;
    return html`${isDown(member) ? badge('error', 'down') : badge('plain', 'unknown')}${reason}`;
  }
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
    No problems found. <code>pintle ctl diagnose</code> also compares the data of the members.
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

/** @param {Replies['usage']} reply */
function usageTable({ directories }) {
  if (directories.length === 0) return empty('No prefixes', 'Keys with a slash are counted here.');
  return table(
    ['Prefix', '>Keys', '>Size', '>History'],
    directories.map((row) => [
      html`<span class="bytes">${row.prefix}</span>`,
      formatNumber(row.keys),
      formatBytes(row.bytes),
      formatBytes(row.history_bytes),
    ]),
  );
}

/** @param {Replies['quotas']} reply */
function quotaTable({ quotas }) {
  if (quotas.length === 0) return empty('No quotas', 'Members limit prefixes with --quota-file.');
  return table(
    ['Prefix', 'Used', '>Refused writes'],
    quotas.map(({ prefix, percent, enforced, refused }) => [
      html`<span class="bytes">${prefix || '(all other keys)'}</span>`,
      html`${percent}% ${meter(percent, 100, 'Used quota', percent >= 80 ? 'error' : '')}`,
      enforced ? formatNumber(refused) : 'not enforced',
    ]),
  );
}

/** @template T @param {Loaded<T>} loaded @param {(data: T) => unknown} show */
function unlessRefused(loaded, show) {
  const { kind = '', message = '' } = loaded.error ?? {};
  if (kind === 'denied') return empty('Not allowed', 'This needs a user with the role root.');
  if (kind === 'not_found' || kind === 'refused') return empty('Not available', sentence(message));
  return whenLoaded(loaded, show);
}

/** @param {{members: Member[], isCurrent: boolean}} props */
function Cluster({ members, isCurrent }) {
  const states = members.map(({ status }) => [status?.has_leader, status?.problems]).join(';');
  const findings = useLoaded(
    (signal) => call('findings', {}, signal),
    () => pause(FINDINGS_MS),
    [states],
  );
  const top = useLoaded(
    (signal) => call('top', {}, signal),
    () => pause(TOP_MS),
  );
  const usage = useLoaded(
    (signal) => call('usage', {}, signal),
    () => pause(FINDINGS_MS),
  );
  const quotas = useLoaded(
    (signal) => call('quotas', {}, signal),
    () => pause(FINDINGS_MS),
  );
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
        ${card('Largest prefixes', unlessRefused(usage, usageTable))}
        ${card('Fullest quotas', unlessRefused(quotas, quotaTable))}
      </div>
    `
    }
  `;
}

export function OverviewPage() {
  /** @param {AbortSignal} signal */
  const load = async (signal) => {
    const { members } = await call('members', {}, signal);
    addSample(members);
    return members;
  };
  const loaded = useLoaded(load, () => pause(MEMBERS_MS));
  const cluster = () => html`<${Cluster} members=${loaded.data} isCurrent=${!loaded.error} />`;
  return html`<h1>Overview</h1>${whenLoaded(loaded, cluster)}`;
}
