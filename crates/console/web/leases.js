// Leases with their countdown and keys, and the locks and elections that they take part in.

import { call } from './api.js';
import { pause, useLoaded } from './hooks.js';
import { keyLink, link, prefixLink } from './route.js';
import { html, useEffect, useState } from './vendor/libraries.js';
import {
  badge,
  card,
  counted,
  empty,
  formatNumber,
  formatSeconds,
  meter,
  onSubmit,
  pager,
  readable,
  table,
  whenLoaded,
} from './widgets.js';

/** @import { Lease, Lock } from './calls.js' */
/** @import { Route } from './route.js' */

const REFRESH_MS = 3000;

/** @param {string} id */
const leaseLink = (id) => html`<a class="bytes" href=${link('leases', { id })}>${id}</a>`;

/** @param {number} count */
const rest = (count) => count > 0 && html`<small>and ${formatNumber(count)} more</small>`;

/** @param {{lease: Lease, readAt: number}} props */
function Countdown({ lease, readAt }) {
  const [, setTime] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTime(performance.now()), 500);
    return () => clearInterval(timer);
  }, []);
  const left = Math.max(lease.ttl - Math.floor((performance.now() - readAt) / 1000), 0);
  return html`<span role="timer">${formatSeconds(left)}</span>${' '}
    <span class="muted">of ${formatSeconds(lease.granted_ttl)}</span>
    ${meter(left, lease.granted_ttl, 'Remaining time')}`;
}

/** @param {Lease[]} leases @param {number} readAt */
function leaseTable(leases, readAt) {
  return table(
    ['Lease', 'Time left', 'Keys'],
    leases.map((lease) => {
      const keys = lease.keys
        .map(atob)
        .map((key) => html`<div><a href=${keyLink(key)}>${readable(key)}</a></div>`);
      return [
        leaseLink(lease.id),
        html`<${Countdown} lease=${lease} readAt=${readAt} />`,
        lease.key_count === 0
          ? html`<span class="muted">none</span>`
          : html`${keys}${rest(lease.key_count - keys.length)}`,
      ];
    }),
  );
}

/** @param {Lock['queue'][number]} place */
const participant = ({ key, lease, value }) =>
  html`<div>
    ${lease ? leaseLink(lease) : readable(atob(key))}${' '}
    ${value && badge('plain', readable(atob(value)))}
  </div>`;

/** @param {Lock[]} locks */
function lockTable(locks) {
  if (locks.length === 0) {
    return empty(
      'These leases hold no lock',
      'Locks of `pintle ctl lock`, `elect` and etcd’s clients show here.',
    );
  }
  return table(
    ['Name', 'Holder', 'Waiters, in their order'],
    locks.map(({ name, count, queue }) => [
      html`<a href=${prefixLink(`${atob(name)}/`)}>${readable(atob(name) || '/')}</a>`,
      participant(queue[0]),
      count === 1
        ? html`<span class="muted">none</span>`
        : html`${queue.slice(1).map(participant)}${rest(count - queue.length)}`,
    ]),
  );
}

/** @param {{parameters: Route['parameters']}} props */
export function LeasesPage({ parameters: { id, from } }) {
  const loaded = useLoaded(
    async (signal) => ({
      ...(await call('leases', { id, from }, signal)),
      readAt: performance.now(),
    }),
    () => pause(REFRESH_MS),
  );
  const find = onSubmit((fields) => (location.hash = link('leases', { id: fields.id.trim() })));
  const none = id
    ? empty('This lease does not exist', 'It has expired, or was revoked.')
    : empty('There are no leases', '`pintle ctl lease grant 60` makes one.');
  const denied = html`<section class="card">${empty(
    `You may not see all keys of ${id ? 'this lease' : 'these leases'}`,
    id ? 'Log in as a user who may.' : 'Open a lease from one of your keys, or by its id.',
  )}</section>`;
  return html`
    <h1>Leases and locks</h1>
    <div class="toolbar">
      <form class="search" role="search" onSubmit=${find}>
        <input name="id" type="search" aria-label="Id of a lease"
          placeholder="Id of a lease, in hexadecimal" pattern=" *[0-9a-fA-F]{1,16} *"
          autocapitalize="off" spellcheck=${false} defaultValue=${id} />
        <button>Open</button>
      </form>
      ${id && html`<a class="button" href=${link('leases')}>All leases</a>`}
    </div>
    ${
      loaded.error?.kind === 'denied'
        ? denied
        : whenLoaded(
            loaded,
            ({ leases, locks, total, next, readAt }) => html`
      ${
        leases.length > 0 &&
        card(`Locks and elections${from || next ? ' of this page' : ''}`, lockTable(locks))
      }
      ${card(
        id ? 'Lease' : 'Leases',
        html`${leases.length > 0 ? leaseTable(leases, readAt) : none}
        ${
          !id &&
          total > 0 &&
          html`<footer>
          <span class="muted">${counted(total, 'lease')}</span>
          ${pager(Boolean(from) && link('leases'), next !== null && link('leases', { from: next }))}
        </footer>`
        }`,
      )}
    `,
          )
    }
  `;
}
