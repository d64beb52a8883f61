// The shell of the console: navigation, theme, login, and the choice of the page.

import { call, logIn, logOut, session, storedLogin, takeSecretFromUrl } from './api.js';
import { BackupsPage } from './backups.js';
import { toEscaped } from './bytes.js';
import { NewKeyPage } from './edit.js';
import { useAction, useLoaded } from './hooks.js';
import { KeyPage } from './key.js';
import { KeysPage } from './keys.js';
import { LeasesPage } from './leases.js';
import { OverviewPage } from './overview.js';
import { currentRoute, link } from './route.js';
import { SpacePage } from './space.js';
import { UsersPage } from './users.js';
import { html, render, useLayoutEffect, useRef, useState } from './vendor/libraries.js';
import { Dialog, badge, empty, failure, navigationLink, onSubmit, whenLoaded } from './widgets.js';

/** @import { LoginRequest } from './api.js' */

const THEME = 'pintle-theme';
const SHARED_LOGIN = 'pintle-shared-login';
/** The entries of the navigation, each with its pages. The first of them is its link. */
const SECTIONS = Object.entries({
  Overview: { '': OverviewPage },
  Keys: { keys: KeysPage, key: KeyPage, new: NewKeyPage },
  Leases: { leases: LeasesPage },
  Space: { space: SpacePage },
  Backups: { backups: BackupsPage },
  Users: { users: UsersPage },
}).map(([title, pages]) => ({ title, pages: new Map(Object.entries(pages)) }));

function toggleTheme() {
  const { dataset } = document.documentElement;
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  dataset.theme = (dataset.theme || system) === 'dark' ? 'light' : 'dark';
  localStorage.setItem(THEME, dataset.theme === system ? '' : dataset.theme);
}

/**
 * Keeps the second click of a double click from the controls of a dialog or a form. It would land
 * on whatever the first has brought up, such as Close in the dialog that offers Undo.
 * @param {MouseEvent} event
 */
function ignoreRepeatedClick(event) {
  if (event.detail < 2 || !(event.target instanceof Element)) return;
  if (!event.target.closest('dialog :is(button, label), form footer')) return;
  event.preventDefault();
  event.stopPropagation();
}

/** @param {{request: LoginRequest}} props */
function LoginDialog({ request: { isV2, hasExpired, end } }) {
  const { run, error, isBusy } = useAction();
  const submit = onSubmit(({ name, password, shared }) => {
    if (!isV2) localStorage.setItem(SHARED_LOGIN, shared ?? '');
    return run(() => logIn({ name, password }, isV2, Boolean(shared)).then(() => end(true)));
  });
  const wasShared = Boolean(localStorage.getItem(SHARED_LOGIN));
  const reasons = isV2
    ? ['The v2 API has users of its own.', 'The password is wrong, or that user may not do this.']
    : ['This cluster asks for a user. You get the rights of that user.', 'Your login has expired.'];
  const sharing = html`<label class="check">
    <input type="checkbox" name="shared" defaultChecked=${wasShared} />
    Log in at all members. Choose this if a load balancer makes this dialog return at once.
    Logging out will then not revoke the token.
  </label>`;
  return html`<${Dialog} title="Log in" onClose=${() => end(false)}>
    <form class="fields" onSubmit=${submit}>
      <p>${reasons[Number(hasExpired)]}</p>
      ${failure(error)}
      <label>
        User<input name="name" required autocomplete="username" autocapitalize="off" />
      </label>
      <label>
        Password<input name="password" type="password" autocomplete="current-password" />
      </label>
      ${(hasExpired || wasShared) && !isV2 && session.settings?.in_member && sharing}
      <footer><button class="primary" aria-disabled=${isBusy}>Log in</button></footer>
    </form>
  <//>`;
}

/**
 * @param {string | undefined} current the title of the section
 * @param {import('./calls.js').Replies['cluster']} [cluster]
 */
function header(current, cluster) {
  const { settings, rights } = session;
  const login = storedLogin();
  const name = login.name ?? (!settings?.has_own_user && settings?.certificate_name);
  const option = settings?.in_member ? '--console-allow-writes' : '--allow-writes';
  const sections = SECTIONS.filter(
    ({ pages }) => !pages.has('backups') || rights?.is_root !== false,
  );
  const links = sections.map(({ title, pages }) => {
    const [page] = pages.keys();
    return navigationLink([title, link(page), title === current]);
  });
  return html`<header class="top">
    <a class="brand" href=${link('')}><img src="icon.svg" alt="" width="26" height="26" />pintle</a>
    <p class="cluster" title=${cluster && `Cluster ${cluster.name}, with the id ${cluster.id}`}>
      <b>${cluster?.name}</b><small class="bytes">${cluster?.id}</small>
    </p>
    <nav aria-label="Main">${links}</nav>
    <div class="account">
      ${
        settings &&
        !settings.allows_writes &&
        html`<span title="Changes need ${option}">${badge('plain', 'read-only')}</span>`
      }
      ${name && html`<span class="user">${name}</span>`}
      ${login.token && !settings?.has_own_user && html`<button onClick=${logOut}>Log out</button>`}
      <button class="theme" onClick=${toggleTheme} aria-label="Switch between dark and light" />
    </div>
  </header>`;
}

function App() {
  // Each visit starts its page anew, even if the URL is the same.
  const [route, setRoute] = useState(() => ({ ...currentRoute(), visit: 0 }));
  const [, setTurn] = useState(0);
  const main = useRef(/** @type {HTMLElement | null} */ (null));
  const settings = useLoaded(async () => (session.settings = await call('settings')), null);
  const section = SECTIONS.find(({ pages }) => pages.has(route.page));
  // A login needs the settings. Roles may change, so each section reads them again.
  const inputs = [settings.data, storedLogin().token, section];
  const rights = useLoaded(
    async (signal) => settings.data && call('rights', {}, signal),
    null,
    inputs,
  );
  const cluster = useLoaded(
    async (signal) => settings.data && call('cluster', {}, signal),
    null,
    inputs,
  );
  session.rights = rights.data;
  useLayoutEffect(() => {
    session.onChange = () => setTurn((turn) => turn + 1);
    addEventListener('hashchange', () => {
      if (takeSecretFromUrl()) location.reload();
      if (session.loginRequest?.isV2) session.loginRequest.end(false);
      setRoute(({ visit }) => ({ ...currentRoute(), visit: visit + 1 }));
      main.current?.focus({ preventScroll: true });
      scrollTo(0, 0);
    });
  }, []);
  const subject = toEscaped((route.parameters.key ?? route.parameters.prefix ?? '').slice(0, 200));
  document.title = [subject, section?.title, cluster.data?.name, 'pintle']
    .filter(Boolean)
    .join(' · ');
  const Page = section?.pages.get(route.page);
  const page = () =>
    Page
      ? html`<${Page} key=${route.visit} parameters=${route.parameters} />`
      : html`<h1>Not found</h1>${empty('There is no such page', 'Choose one above.')}`;
  return html`
    ${header(section?.title, cluster.data)}
    <main ref=${main} tabindex="-1">${whenLoaded(settings, page)}</main>
    ${session.loginRequest && html`<${LoginDialog} request=${session.loginRequest} />`}
  `;
}

takeSecretFromUrl();
addEventListener('click', ignoreRepeatedClick, { capture: true });
document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? '';
render(html`<${App} />`, document.body);
