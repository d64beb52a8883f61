// Leases with their countdown and keys, and the locks and elections that they take part in.

import { call } from './api.js';
import { pause, useAction, useLoaded } from './hooks.js';
import { mayWrite } from './rights.js';
import { keyLink, link, navigate, prefixLink } from './route.js';
import { html, useState } from './vendor/libraries.js';
import {
  Countdown,
  Dialog,
  andMore,
  badge,
  card,
  counted,
  empty,
  failedChange,
  ifWritable,
  keyList,
  notice,
  onSubmit,
  pager,
  readable,
  table,
  whenLoaded,
} from './widgets.js';

/** @import { Lease, Lock } from './calls.js' */
/** @import { Route } from './route.js' */

const REFRESH_MS = 3000;
const MAX_LOCKS = 200;
/** The pause between two searches for locks is this many times as long as a search. */
const LOCK_PAUSE_FACTOR = 20;

/** @param {string} id */
const leaseLink = (id) => html`<a class="bytes" href=${link('leases', { id })}>${id}</a>`;

/** @param {{id: string, onClose: () => void}} props */
function RevokeDialog({ id, onClose }) {
  const loaded = useLoaded((signal) => call('leases', { id }, signal), null);
  const { run, error, isBusy } = useAction();
  const lease = loaded.data?.leases[0];
  const revoke = () =>
    run(() => call('revoke', { id, count: lease?.key_count }).then(onClose).finally(loaded.reload));
  const question = () =>
    lease
      ? html`<p>
          This ends the lease ${readable(id)}, and deletes ${counted(lease.key_count, 'key')}.
          ${' '}Its owner loses its locks, but may still be at work. <b>This cannot be undone.</b>
        </p>${keyList(
          lease.keys.map((key) => ({ key })),
          lease.key_count,
        )}`
      : html`<p>This lease has ended.</p>`;
  const button = html`<button class="primary danger" aria-disabled=${isBusy} onClick=${revoke}>
    Revoke
  </button>`;
  return html`<${Dialog} title="Revoke lease" onClose=${onClose}>
    ${failedChange(error)}
    ${whenLoaded(loaded, question)}
    <footer><button onClick=${onClose}>Cancel</button>${lease && button}</footer>
  <//>`;
}

/** @param {Lease[]} leases @param {number} readAt @param {(id: string) => void} revoke */
function leaseTable(leases, readAt, revoke) {
  /** @param {Lease} lease */
  const button = ({ id, keys }) =>
    keys.every((key) => mayWrite(atob(key))) &&
    html`<button key=${id} class="danger" onClick=${() => revoke(id)}>Revoke</button>`;
  const hasButtons = ifWritable(leases.some(button));
  return table(
    ['Lease', 'Time left', 'Keys', ...(hasButtons ? ['>Action'] : [])],
    leases.map((lease) => {
      const keys = lease.keys
        .map(atob)
        .map((key) => html`<div><a href=${keyLink(key)}>${readable(key)}</a></div>`);
      return [
        leaseLink(lease.id),
        html`<${Countdown} ttl=${lease.ttl} granted=${lease.granted_ttl} readAt=${readAt} />`,
        lease.key_count === 0
          ? html`<span class="muted">none</span>`
          : html`${keys}${andMore(lease.key_count - keys.length)}`,
        ...(hasButtons ? [button(lease)] : []),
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
    return empty('No locks', 'Locks of `pintle lock`, `elect` and etcd’s clients show here.');
  }
  return table(
    ['Name', 'Holder', 'Waiters, in their order'],
    locks.map(({ name, count, queue }) => [
      html`<a href=${prefixLink(`${atob(name)}/`)}>${readable(atob(name) || '/')}</a>`,
      participant(queue[0]),
      count === 1
        ? html`<span class="muted">none</span>`
        : html`${queue.slice(1).map(participant)}${andMore(count - queue.length)}`,
    ]),
  );
}

/** Looks for locks in all leases. @param {AbortSignal} signal */
async function findLocks(signal) {
  const started = performance.now();
  /** @type {Map<string, Lock>} */
  const found = new Map();
  /** @type {import('./calls.js').Replies['locks']} */
  let page = { next: '0', has_more: false, locks: [] };
  const hasMore = () => page.has_more || found.size > MAX_LOCKS;
  while (page.next !== null && !hasMore()) {
    page = await call('locks', { from: page.next }, signal);
    for (const lock of page.locks) found.set(atob(lock.name), lock);
  }
  const names = [...found.keys()].sort().slice(0, MAX_LOCKS);
  const locks = names.flatMap((name) => found.get(name) ?? []);
  return { locks, hasMore: hasMore(), ms: performance.now() - started };
}

/** @param {{revoked: string | null}} props the end of a revocation starts a new search */
function AllLocks({ revoked }) {
  const loaded = useLoaded(
    findLocks,
    ({ ms }) => pause(Math.max(REFRESH_MS, LOCK_PAUSE_FACTOR * ms)),
    [revoked],
  );
  const more = notice('info', `There are more than ${MAX_LOCKS}. Open a lease to see its locks.`);
  return whenLoaded(loaded, ({ locks, hasMore }) => html`${hasMore && more}${lockTable(locks)}`);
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
  const [revoked, setRevoked] = useState(/** @type {string | null} */ (null));
  const closeDialog = () => {
    setRevoked(null);
    loaded.reload();
  };
  const find = onSubmit((fields) => navigate(link('leases', { id: fields.id.trim() })));
  const none = id
    ? empty('This lease does not exist', 'It has expired, or was revoked.')
    : empty('There are no leases', '`pintle lease grant 60` makes one.');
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
        card(
          'Locks and elections',
          id ? lockTable(locks) : html`<${AllLocks} revoked=${revoked} />`,
        )
      }
      ${card(
        id ? 'Lease' : 'Leases',
        html`${leases.length > 0 ? leaseTable(leases, readAt, setRevoked) : none}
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
    ${revoked && html`<${RevokeDialog} id=${revoked} onClose=${closeDialog} />`}
  `;
}
