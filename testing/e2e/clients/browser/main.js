'use strict';

// Usage: main.js open|auth|tokens|etcd|proxy
//
// Goes through the pages of the console at $CONSOLE_URL with $CHROMIUM, for an empty cluster at
// $ENDPOINT. $PIDS has the processes of its members, the first of which serves the console.
// $PINTLE is the program.

const assert = require('node:assert/strict');
const daily = require('./daily.js');
const keys = require('./keys.js');
const {
  base64,
  click,
  cluster,
  inspect,
  logIn,
  open,
  see,
  setting,
  withPage,
} = require('./tools.js');

/** @typedef {import('playwright-core').Page} Page */

/** @param {Page} page */
async function overviewShowsTheMembers(page) {
  await open(page, '');
  const { members } = await cluster.call('cluster/member/list');
  for (const { ID } of members) await see(page, BigInt(ID).toString(16));
  await see(page, /^The cluster (is healthy|works)/);
  await page.locator('.badge', { hasText: 'leader' }).waitFor();
}

/** @param {Page} page */
async function overviewShowsTheLoad(page) {
  let isLoading = true;
  const load = (async () => {
    while (isLoading) await cluster.put('/busy/counter', '1');
  })();
  try {
    await page
      .getByRole('cell', { name: /\/busy\// })
      .first()
      .waitFor();
    await page.locator('.chart polyline').nth(2).waitFor({ state: 'attached' });
  } finally {
    isLoading = false;
    await load;
  }
  await inspect(page, 'overview');
}

/** @param {Page} page */
async function leasesCountDownAndLocksHaveTheirOrder(page) {
  // The holder has the higher id.
  for (const id of [0x7000000000000003n, 0x7000000000000002n]) {
    await cluster.call('lease/grant', { ID: `${id}`, TTL: 3000 });
    await cluster.put(`/locks/deploy/${id.toString(16)}`, `worker-${id % 16n}`, `${id}`);
  }
  await click(page, 'Leases');
  const cells = page.getByRole('row').filter({ hasText: 'worker-' }).getByRole('cell');
  await cells.first().waitFor();
  assert.deepEqual(await cells.allInnerTexts(), [
    '/locks/deploy',
    '7000000000000003 worker-3',
    '7000000000000002 worker-2',
  ]);
  await click(page, '7000000000000002');
  await page.getByRole('heading', { name: 'Lease', exact: true }).waitFor();
  const first = await page.getByRole('timer').innerText();
  await page.getByRole('timer').filter({ hasNotText: first }).waitFor();
  await click(page, 'All leases');
  await see(page, '4000000000000001');
  await inspect(page, 'leases');
  await cluster.call('lease/revoke', { ID: `${0x7000000000000003n}` });
  await cells.nth(1).filter({ hasText: 'worker-2' }).waitFor();
}

/** @param {Page} page */
async function withoutAuthThereAreNoUsers(page) {
  await click(page, 'Users');
  await see(page, 'Authentication is off');
  await see(page, 'There are no users');
  await inspect(page, 'no-users');
}

/** @param {Page} page */
async function membersDie(page) {
  const [own, other] = setting('PIDS').split(',').map(Number);
  await overviewShowsTheMembers(page);
  process.kill(other, 'SIGKILL');
  await see(page, '1 of 3 members is down');
  await see(page, 'Remedy:');
  await inspect(page, 'member-down');
  // A frozen member does not even close its connections.
  process.kill(own, 'SIGSTOP');
  await see(page, 'open the console of another member');
  await see(page, 'This is the last known state');
  await inspect(page, 'offline');
}

async function enableAuth() {
  for (const [name, role] of [
    ['root', 'root'],
    ['alice', 'team'],
  ]) {
    await cluster.call('auth/role/add', { name: role });
    await cluster.call('auth/user/add', { name, password: 'secret' });
    await cluster.call('auth/user/grant', { user: name, role });
  }
  for (const [permType, key, end] of [
    ['READWRITE', '/teams/a/', '/teams/a0'],
    ['WRITE', '/inbox/', '/inbox0'],
    ['READ', '/app/config', ''],
  ]) {
    const perm = { permType, key: base64(key), range_end: base64(end) };
    await cluster.call('auth/role/grant', { name: 'team', perm });
  }
  await cluster.call('auth/enable');
  await cluster.logIn('root', 'secret');
}

/** @param {Page} page */
async function rootLogsIn(page) {
  await enableAuth();
  await page.reload();
  await logIn(page, 'root', 'wrong');
  await see(page, 'invalid user ID or password');
  await inspect(page, 'login');
  await logIn(page, 'root', 'secret');
  await see(page, 'Log out');
}

/** @param {Page} page */
async function permissionsAreExplained(page) {
  await click(page, 'Users');
  for (const [key, results] of /** @type {const} */ ([
    ['/teams/b/x', ['denied', 'denied']],
    ['/teams/a/x', ['allowed', 'allowed']],
    ['/app/config', ['allowed', 'denied']],
  ])) {
    await page.getByLabel('User', { exact: true }).selectOption('alice');
    await page.getByLabel('Key', { exact: true }).fill(key);
    const form = await page.locator('form').elementHandle();
    await click(page, 'Check');
    await form?.waitForElementState('hidden');
    const badges = page.getByRole('status').locator('.good, .error');
    await badges.first().waitFor();
    assert.deepEqual(await badges.allInnerTexts(), results);
  }
  await inspect(page, 'users');
}

/** @param {Page} page */
async function aUserSeesOnlyItsKeys(page) {
  await cluster.put('/teams/a/plan', 'shared word');
  await cluster.put('/teams/b/plan', 'shared word');
  await click(page, 'Log out');
  await logIn(page, 'alice', 'secret');
  await see(page, 'This is your own user');
  await click(page, 'Keys');
  await see(page, '2 keys with this prefix');
  await keys.search(page, 'shared', 'in keys and values');
  await see(page, '1 found in 2 keys');
  await open(page, 'keys?prefix=/teams/');
  await see(page, '1 key with this prefix');
  assert.equal(await page.locator('.entries a').count(), 1);
  await cluster.put('/teams/a/later', '');
  await see(page, '2 keys with this prefix');
  await open(page, 'key?key=/teams/b/plan');
  await see(page, 'Permission denied');
  await inspect(page, 'denied');
  await click(page, 'Leases');
  await see(page, 'You may not see all keys');
  await click(page, 'Overview');
  await see(page, 'need a user with the role root');
}

/** @param {Page} page */
async function anExpiredTokenLosesNoInput(page) {
  await open(page, 'key?key=/teams/a/plan&view=edit');
  await page.locator('textarea').waitFor();
  // A new password ends the tokens of a user, with the same error as their time does.
  await cluster.call('auth/user/changepw', { name: 'alice', password: 'newer' });
  await keys.review(page, 'typed before the login');
  await see(page, 'Your login has expired');
  await logIn(page, 'alice', 'newer');
  await page.getByRole('dialog', { name: 'Log in' }).waitFor({ state: 'detached' });
  await keys.save(page);
  assert.equal((await cluster.get('/teams/a/plan')).value.toString(), 'typed before the login');
}

/** @param {Page} page */
async function allMembersAnswer(page) {
  await page.locator('.badge', { hasText: 'follower' }).nth(1).waitFor();
  await see(page, /^The cluster (is healthy|works)/);
}

/**
 * The tokens last 15 seconds, and only one member is used on another page. The token of `cluster`
 * has expired too if the login was slow, so this step must not use it.
 * @param {Page} page
 */
async function tokensExpireAtTheOtherMembers(page) {
  await allMembersAnswer(page);
  await click(page, 'Users');
  for (const end = performance.now() + 16_000; performance.now() < end;) {
    await page.reload();
    await see(page, 'alice');
  }
  await click(page, 'Overview');
  await page.locator('.verdict').waitFor();
  assert.equal(await page.getByText('refusing this login').count(), 0);
  await allMembersAnswer(page);
}

/** The test stops a member when this step begins, and starts it at the next. @param {Page} page */
async function aMemberIsDown(page) {
  await see(page, '1 of 3 members is down');
}

/** @param {Page} page */
async function theTokenOfCtlIsNeeded(page) {
  await see(page, 'Overview');
  assert.ok(!page.url().includes('token'));
  await page.evaluate(() => localStorage.clear());
  await page.reload();
  await see(page, 'lacks the token of the console');
  await page.goto(setting('CONSOLE_URL'));
  await see(page, 'Only members of pintle record their load');
}

const overview = [overviewShowsTheMembers, overviewShowsTheLoad];
const pages = [...keys.v3, leasesCountDownAndLocksHaveTheirOrder, ...overview];
/** @type {Record<string, ((page: Page) => Promise<void>)[]>} */
const SCENARIOS = {
  open: [
    ...pages,
    withoutAuthThereAreNoUsers,
    keys.v2KeysAreEdited,
    keys.manyChildrenComeInPages,
    membersDie,
  ],
  auth: [
    rootLogsIn,
    ...pages,
    permissionsAreExplained,
    aUserSeesOnlyItsKeys,
    anExpiredTokenLosesNoInput,
  ],
  tokens: [rootLogsIn, tokensExpireAtTheOtherMembers, aMemberIsDown, allMembersAnswer],
  etcd: [
    theTokenOfCtlIsNeeded,
    overviewShowsTheMembers,
    ...keys.v3,
    daily.undoKeepsTheWritesOfOthers,
    keys.manyChildrenComeInPages,
  ],
  proxy: [...daily.withoutAuth, enableAuth, ...daily.asLimitedUser],
};

withPage(async (page) => {
  for (const step of SCENARIOS[process.argv[2]]) {
    console.log(step.name);
    await step(page);
  }
});
