// Users and roles, and what a user may do with a key.

import { call } from './api.js';
import { fromEscaped, fromText, toEscaped } from './bytes.js';
import { useLoaded } from './hooks.js';
import { prefixSpan, spanOf } from './rights.js';
import { link, navigate } from './route.js';
import { html } from './vendor/libraries.js';
import { badge, card, empty, notice, onSubmit, readable, table, whenLoaded } from './widgets.js';

/** @import { Permission, Users } from './calls.js' */
/** @import { Route } from './route.js' */

const AUTH_OFF =
  'Authentication is off, so everybody may do everything. `pintle auth enable` turns it on.';

/** @param {Permission} permission @param {string} key */
function covers(permission, key) {
  const [start, end] = spanOf(permission);
  return start <= key && key < end;
}

/** @param {Permission} permission */
function describe({ reads, writes, key, range_end }) {
  const [start, end] = [atob(key), atob(range_end)];
  let keys = html`from ${readable(start)} up to ${readable(end)}`;
  if (end === '') keys = html`the key ${readable(start)}`;
  else if (end === '\0') keys = start <= '\0' ? html`all keys` : html`from ${readable(start)} on`;
  else if (end === prefixSpan(start)[1]) keys = html`the prefix ${readable(start)}`;
  const rights = [reads && 'read', writes && 'write'].filter(Boolean).join(' and ');
  return html`${badge(writes ? 'warning' : 'info', rights)} ${keys}`;
}

/** @param {Users} data @param {Users['users'][number]} user @param {string} key */
function answer({ roles, is_enabled }, user, key) {
  const granting = roles
    .filter((role) => user.roles.includes(role.name))
    .flatMap((role) =>
      role.permissions.filter((it) => covers(it, key)).map((it) => ({ role: role.name, ...it })),
    );
  const rows = /** @type {const} */ ([
    ['reads', 'Read and watch'],
    ['writes', 'Put and delete'],
  ]).map(([right, action]) => {
    const reasons = granting
      .filter((it) => it[right])
      .map((it) => html`<div>Role <b>${it.role}</b>: ${describe(it)}</div>`);
    if (user.roles.includes('root'))
      reasons.unshift(html`<div>The role <b>root</b> allows everything</div>`);
    if (is_enabled === false)
      reasons.unshift(html`<div>Authentication is off, so everybody may</div>`);
    return reasons.length > 0
      ? [action, badge('good', 'allowed'), reasons]
      : [action, badge('error', 'denied'), 'No role of this user covers the key'];
  });
  return html`<div role="status">${table(['Action', 'Result', 'Reason'], rows)}</div>`;
}

/** @param {Users} data @param {Route['parameters']} parameters */
function question(data, { user: name, key }) {
  const user = data.users.find((it) => fromText(it.name) === name);
  const submit = onSubmit((fields) => {
    navigate(link('users', { user: fromText(fields.user), key: fromEscaped(fields.key) }));
  });
  const options = data.users.map(
    (it) => html`<option value=${it.name} defaultSelected=${it === user}>${it.name}</option>`,
  );
  return html`<form class="search" onSubmit=${submit}>
      <select name="user" aria-label="User">${options}</select>
      <input name="key" required aria-label="Key" placeholder="Key" autocapitalize="off"
        spellcheck=${false} defaultValue=${toEscaped(key ?? '')} />
      <button>Check</button>
    </form>
    ${user && key && answer(data, user, key)}`;
}

/** @param {Users} data @param {Route['parameters']} parameters */
function content(data, parameters) {
  const { users, roles, is_enabled, is_complete } = data;
  const none = html`<span class="muted">none</span>`;
  const userRows = users.map((user) => [
    html`<strong>${user.name}</strong>`,
    user.roles.length > 0 ? user.roles.map((role) => html`${badge('plain', role)} `) : none,
  ]);
  const roleRows = roles.map(({ name, permissions }) => [
    html`<strong>${name}</strong>`,
    name === 'root'
      ? 'everything'
      : permissions.length > 0
        ? permissions.map((it) => html`<div>${describe(it)}</div>`)
        : none,
  ]);
  const noUsers = empty('There are no users', '`pintle user add root` makes the first one.');
  const noRoles = empty('There are no roles', '`pintle role add NAME` makes one.');
  return html`
    ${is_enabled === false && notice('warning', AUTH_OFF)}
    ${!is_complete && notice('info', 'This is your own user. The others need the role root.')}
    ${users.length > 0 && card('What may this user do with this key?', question(data, parameters))}
    <div class="grid two">
      ${card('Users', users.length > 0 ? table(['User', 'Roles'], userRows) : noUsers)}
      ${card('Roles', roles.length > 0 ? table(['Role', 'Permissions'], roleRows) : noRoles)}
    </div>
  `;
}

/** @param {{parameters: Route['parameters']}} props */
export function UsersPage({ parameters }) {
  const loaded = useLoaded((signal) => call('users', {}, signal), null);
  return html`<h1>Users and roles</h1>${whenLoaded(loaded, (data) => content(data, parameters))}`;
}
