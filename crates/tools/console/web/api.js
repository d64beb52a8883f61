// The calls to the server, with the login of the user.

/** @import { Replies, Settings } from './calls.js' */
/** @typedef {{name: string, password: string}} Password */
/** @typedef {{isV2: boolean, hasExpired: boolean, end: (isDone: boolean) => void}} LoginRequest */

/** A proxy may serve several clusters below different paths. */
const LOGIN = `pintle-login ${new URL('.', location.href).pathname}`;
const SECRET = 'pintle-console-token';
/**
 * The time limits of calls in seconds, above those of the server: a frozen one closes nothing.
 * @type {Record<string, number>}
 */
const TIME_LIMITS = {
  members: 10,
  changes: 35,
  history: 90,
  search: 60,
  users: 60,
  locks: 60,
  restorable: 60,
  export: 60,
  import: 60,
  undelete: 60,
  other: 20,
};

export class CallError extends Error {
  /** @param {string} kind @param {string} message */
  constructor(kind, message) {
    super(message);
    this.kind = kind;
  }
}

/** The state that the shell of the page shows. */
export const session = {
  /** @type {Settings | null} */
  settings: null,
  /** @type {Replies['rights'] | undefined} */
  rights: undefined,
  /** @type {LoginRequest | null} */
  loginRequest: null,
  onChange() {},
};

/** The v2 API takes a password with each request. It is kept until the page is closed. */
let v2User = /** @type {Password | null} */ (null);
let isLoggingOut = false;
let loggingIn = /** @type {Promise<boolean> | null} */ (null);

/** @returns {Partial<Replies['login']>} */
export const storedLogin = () => JSON.parse(localStorage.getItem(LOGIN) ?? '{}');

/** Keeps the token in the URL of `ctl console`, and takes it out of the address bar. */
export function takeSecretFromUrl() {
  const secret = location.hash.match(/^#token=(\w+)$/)?.[1];
  if (!secret) return false;
  localStorage.setItem(SECRET, secret);
  localStorage.removeItem(LOGIN);
  history.replaceState(null, '', '#/');
  return true;
}

/** @param {string} name @param {object} body @param {AbortSignal} [signal] */
async function send(name, body, signal) {
  let response, text;
  try {
    const headers = { 'X-Console-Token': localStorage.getItem(SECRET) ?? 'none' };
    const limit = AbortSignal.timeout((TIME_LIMITS[name] ?? TIME_LIMITS.other) * 1000);
    const either = AbortSignal.any([limit, signal ?? limit]);
    const request = { method: 'POST', headers, body: JSON.stringify(body), signal: either };
    response = await fetch(`api/${name}`, request);
    text = await response.text();
  } catch {
    throw new CallError('offline', 'the server of this page does not answer');
  }
  if (response.status === 413) throw new CallError('refused', 'request is too large');
  if (response.headers.get('content-type') !== 'application/json') {
    const kind = response.status >= 500 ? 'offline' : 'refused';
    throw new CallError(kind, `the server has answered ${response.status} ${response.statusText}`);
  }
  const reply = JSON.parse(text);
  if (!response.ok) throw new CallError(reply.kind, reply.message);
  return reply;
}

/**
 * Makes a call. If that needs a login, it asks for one and repeats the call, so no input is lost.
 * @template {keyof Replies} Name
 * @param {Name} name @param {object} args @param {AbortSignal} [signal]
 * @returns {Promise<Replies[Name]>}
 */
export async function call(name, args = {}, signal) {
  for (let attempt = 1; ; attempt += 1) {
    const login = { ...storedLogin(), v2: v2User };
    try {
      return await send(name, { ...args, login }, signal);
    } catch (error) {
      const kind = error instanceof CallError ? error.kind : '';
      if (!kind.startsWith('login') || attempt > 3 || isLoggingOut) throw error;
      // Another call or tab may have logged in meanwhile.
      if (storedLogin().token !== login.token || v2User !== login.v2) continue;
      loggingIn ??= askForLogin(kind === 'login_v2').finally(() => (loggingIn = null));
      if (!(await loggingIn)) throw error;
    }
  }
}

/** Returns false if the user declines. @param {boolean} isV2 */
async function askForLogin(isV2) {
  if (!isV2 && session.settings?.has_own_user) {
    await logIn(null, false);
    return true;
  }
  const hasExpired = Boolean(isV2 ? v2User : storedLogin().token);
  const isDone = await new Promise((end) => {
    session.loginRequest = { isV2, hasExpired, end };
    session.onChange();
  });
  session.loginRequest = null;
  session.onChange();
  return isDone;
}

/** @param {Password | null} user null for the user of `ctl` @param {boolean} isV2 */
export async function logIn(user, isV2, shared = false) {
  if (isV2) v2User = user;
  else localStorage.setItem(LOGIN, JSON.stringify(await send('login', { user, shared })));
  session.onChange();
}

// A logout in another tab ends this one too.
addEventListener('storage', ({ key, newValue }) => key === LOGIN && !newValue && location.reload());

/** Ends the session. The browser forgets it even if the server does not answer. */
export async function logOut() {
  const login = storedLogin();
  isLoggingOut = true;
  localStorage.removeItem(LOGIN);
  await send('logout', { login }).finally(() => location.reload());
}
