'use strict';

// The pages for keys.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const path = require('node:path');
const { base64, click, cluster, inspect, open, see, setting } = require('./tools.js');

/** @typedef {import('playwright-core').Page} Page */

/** 2^62 + 1, which no number of JavaScript is. */
const LEASE = '4611686018427387905';

/** @param {Page} page */
const entries = (page) => page.locator('.entries a');

/** @param {Page} page @param {string} text @param {string} scope */
async function search(page, text, scope) {
  await page.getByLabel('Text to search').fill(text);
  await page.getByLabel('Where to search').selectOption({ label: scope });
  await page.getByLabel('Text to search').press('Enter');
}

/**
 * Types a value into the open editor, and asks for the review.
 * @param {Page} page @param {string} text
 */
async function review(page, text) {
  await page.locator('textarea').fill(text);
  await click(page, 'Review');
}

/** @param {Page} page */
async function save(page) {
  await click(page, 'Save');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

/** @param {Page} page */
async function oddKeysStayText(page) {
  const script = '<script>alert(1)</script>';
  /** @type {[Buffer | string, string][]} the key after `/odd/`, and how it is shown */
  const keys = [
    [Buffer.from([0, 0xff, 0xc3]), '\\x00\\xff\\xc3'],
    [`"'&#?%41+ <img src=x onerror=alert(1)>`, `"'&#?%41+ <img src=x onerror=alert(1)>`],
    ['<script>alert(1)', '<script>alert(1)'],
    ['line\nbreak', 'line\\nbreak'],
    ['配置', '配置'],
  ];
  for (const [at, [key]] of keys.entries()) {
    await cluster.put(Buffer.concat([Buffer.from('/odd/'), Buffer.from(key)]), `${script} ${at}`);
  }
  await cluster.put('no-slash', 'at the top');
  await cluster.put('/odd//double', 'below an empty name');
  await cluster.put('/odd/', 'a key like a directory');
  for (const [at, [, shown]] of keys.entries()) {
    await open(page, 'keys?prefix=/odd/');
    await entries(page).getByText(shown, { exact: true }).first().click();
    await see(page, `${script} ${at}`);
    // The URL alone leads to the same key.
    await page.reload();
    await see(page, `${script} ${at}`);
  }
  await open(page, 'keys?prefix=/odd/');
  await see(page, '7 keys with this prefix');
  await inspect(page, 'tree');
  await page.locator('.entries .directory').press('Enter');
  await click(page, 'double');
  await see(page, 'below an empty name');
  await open(page, 'keys?prefix=/odd/');
  await entries(page).filter({ hasText: 'itself' }).click();
  await see(page, 'a key like a directory');
  await click(page, 'All keys');
  await click(page, 'no-slash');
  await see(page, 'at the top');

  await open(page, 'keys?prefix=/odd/');
  await click(page, 'List');
  await click(page, '/double');
  await open(page, 'keys');
  await search(page, 'ALERT(1)</', 'in keys and values');
  await see(page, /^5 found in \d+ keys/);
  await inspect(page, 'search');
  await search(page, '\\xff', 'in keys');
  await see(page, /^1 found/);
  await search(page, 'at the top', 'in keys');
  await see(page, 'Nothing found');
}

/** @param {Page} page */
async function valuesHaveTheirFormats(page) {
  await cluster.put('/app/config', '{"id":9007199254740993,"tags":[],"db":{"port":5432}}');
  await open(page, 'key?key=/app/config');
  await see(page, '"id": 9007199254740993,');
  await inspect(page, 'value');
  await click(page, 'YAML');
  await see(page, /^db:\s+port: 5432\s+id: 9007199254740993/);
  await click(page, 'Hex');
  await see(page, '00000000  7b 22 69 64');
  await inspect(page, 'hex');

  const fixture = path.join(
    __dirname,
    '../../../../crates/tools/print/src/kubernetes/fixtures/deployment.value',
  );
  await cluster.put('/registry/deployments/default/web', fs.readFileSync(fixture));
  await open(page, 'key?key=/registry/deployments/default/web');
  await see(page, 'kind: Deployment');
  await inspect(page, 'kubernetes');

  const large = `${'a long line '.repeat(87_000)}the end`;
  await cluster.put('/app/large', large);
  await open(page, 'key?key=/app/large');
  await click(page, 'Show all');
  await see(page, /the end$/);
  await click(page, 'Edit');
  await page.locator('textarea').press('Control+End');
  await page.keyboard.type('!');
  await click(page, 'Review');
  await save(page);
  assert.ok((await cluster.get('/app/large')).value.equals(Buffer.from(`${large}!`)));
}

/** @param {Page} page */
async function editsKeepLeaseAndBytes(page) {
  await cluster.call('lease/grant', { ID: LEASE, TTL: 3600 });
  await cluster.put('/app/motd', '\ufeffone\r\ntwo\r\nthree\nfour\rend', LEASE);
  await open(page, 'key?key=/app/motd');
  await see(page, '4000000000000001');
  await click(page, 'Edit');
  const text = await page.locator('textarea').inputValue();
  await inspect(page, 'edit');
  await review(page, text.replace('two', '二\nnew').replace('three', '3'));
  await see(page, 'keeps its lease');
  await inspect(page, 'review');
  await save(page);
  const { value, lease } = await cluster.get('/app/motd');
  assert.deepEqual([value.toString(), lease], ['\ufeffone\r\n二\r\nnew\r\n3\nfour\rend', LEASE]);

  await cluster.call('lease/grant', { ID: 7, TTL: 3600 });
  await cluster.put('/app/service', 'up', '7');
  await open(page, 'key?key=/app/service');
  await click(page, 'Edit');
  await page.locator('textarea').fill('a draft');
  await page.goBack();
  await see(page, 'Download');
  await page.goForward();
  assert.equal(await page.locator('textarea').inputValue(), 'a draft');
  await cluster.call('lease/revoke', { ID: 7 });
  await click(page, 'Review');
  await see(page, 'The saved key will not expire');
  await page.keyboard.press('Escape');
  await click(page, 'Cancel');

  await open(page, 'keys?prefix=/app/');
  await click(page, 'New key');
  await page.getByLabel('Key').fill('/app/bin\\x00');
  await click(page, 'Edit as hex');
  await page.getByLabel('Value in hexadecimal').waitFor();
  await review(page, '00 ff\n0d');
  await save(page);
  assert.equal((await cluster.get('/app/bin\0')).value.toString('hex'), '00ff0d');
}

/** @param {Page} page */
async function changesOfOthersAreShownAndKept(page) {
  await cluster.put('/live/key', 'first');
  await open(page, 'keys?prefix=/live/');
  await see(page, '1 key with this prefix');
  await cluster.put('/live/other', '');
  await see(page, '2 keys with this prefix');
  await click(page, 'key');
  await see(page, 'first');
  await cluster.put('/live/key', 'second');
  await see(page, 'second');

  await click(page, 'Edit');
  await review(page, 'mine');
  await page.locator('.diff').waitFor();
  await cluster.put('/live/key', 'theirs');
  await click(page, 'Save');
  await see(page, 'Somebody has changed this key');
  assert.equal((await cluster.get('/live/key')).value.toString(), 'theirs');
  await page.locator('.notice:focus').waitFor();
  await inspect(page, 'conflict');
  await click(page, 'Overwrite');
  await click(page, 'History');
  await see(page, 'version 4');
  await inspect(page, 'history');
  await page.locator('.versions button').filter({ hasText: 'created' }).click();
  await click(page, 'Restore this version');
  await save(page);
  assert.equal((await cluster.get('/live/key')).value.toString(), 'first');

  await open(page, 'keys?prefix=/live/');
  await click(page, 'Delete prefix');
  await see(page, 'This deletes 2 keys');
  await cluster.put('/live/late', '');
  await click(page, 'Delete 2 keys');
  await see(page, 'This deletes 3 keys');
  await inspect(page, 'delete');
  await click(page, 'Delete 3 keys');
  await click(page, 'Close');
  await see(page, 'There are no keys here');
  await inspect(page, 'empty');

  await open(page, 'key?key=/live/key&view=history');
  await click(page, 'Restore the deleted value');
  await save(page);
  const { value, mod_revision: revision } = await cluster.get('/live/key');
  assert.equal(value.toString(), 'first');
  const later = (await cluster.put('/live/other', '')).header.revision;
  await cluster.call('kv/compaction', { revision: later, physical: true });
  await click(page, 'History');
  await see(page, 'Earlier versions are compacted');
  await page.getByRole('heading', { name: `Revision ${revision}` }).waitFor();
  await open(page, 'key?key=/live/key&view=history&revision=2');
  await see(page, 'Revision 2 is compacted');
  await click(page, 'Delete');
  await click(page, 'Delete 1 key');
  await see(page, 'You have deleted');
  assert.equal(await cluster.get('/live/key'), undefined);
  await click(page, 'Close');
}

/** @param {Page} page */
async function manyChildrenComeInPages(page) {
  for (let first = 0; first < 100_000; first += 5000) {
    const success = Array.from({ length: 5000 }, (_, at) => ({
      request_put: { key: base64(`/many/${String(first + at).padStart(6, '0')}`) },
    }));
    await cluster.call('kv/txn', { success });
  }
  await open(page, 'keys?prefix=/');
  await entries(page).filter({ hasText: '100,000 keys' }).click();
  await click(page, 'Next page');
  await see(page, '000399');
  assert.equal(await entries(page).count(), 200);
  await search(page, '09999', 'at the start of names');
  await see(page, '10 keys with this prefix');
  await open(page, 'keys?prefix=/many/&search=099999');
  await see(page, '1 found in 100,000 keys');
  await search(page, '7', 'in keys');
  await click(page, 'Search further');
  await see(page, /^2\d\d found in the first/);
}

/** @param {Page} page */
async function v2KeysAreEdited(page) {
  /** @param {string} key @param {Record<string, string>} [form] */
  const request = async (key, form) => {
    const options = form && { method: 'PUT', body: new URLSearchParams(form) };
    return (await fetch(`${setting('ENDPOINT')}/v2/keys/${key}`, options)).json();
  };
  await request('service/leader', { value: 'db-1', ttl: '3600' });
  await click(page, 'Keys');
  await click(page, 'v2');
  await click(page, 'service/');
  await see(page, 'leader');
  await request('service/members/a%20%3Fb', { value: '<b>needle</b>' });
  await see(page, 'members/');
  await see(page, 'db-1');
  await page.getByRole('timer').waitFor();
  await inspect(page, 'v2');
  await click(page, 'leader');
  await click(page, 'Edit');
  await review(page, 'db-2');
  await save(page);
  const { node } = await request('service/leader');
  assert.ok(node.value === 'db-2' && node.ttl > 3000, JSON.stringify(node));
  await open(page, 'new?v2=1&key=/service');
  await review(page, 'in place of a directory');
  await click(page, 'Save');
  await see(page, 'There is a directory with this name');
  await click(page, 'Back');
  await click(page, 'All v2 keys');
  await search(page, 'needle', 'in keys and values');
  await entries(page).filter({ hasText: 'a ?b' }).click();
  for (const name of ['Delete', 'Delete 1 key', 'Undo']) await click(page, name);
  await see(page, 'Restored 1 key.');
  await click(page, 'Close');
  await click(page, 'service/');
  await click(page, 'Delete prefix');
  await see(page, 'with hidden keys');
  await click(page, 'Delete 2 keys');
  await click(page, 'Close');
  assert.equal((await request('service')).errorCode, 100);
}

module.exports = {
  v3: [
    oddKeysStayText,
    valuesHaveTheirFormats,
    editsKeepLeaseAndBytes,
    changesOfOthersAreShownAndKept,
  ],
  manyChildrenComeInPages,
  review,
  save,
  search,
  v2KeysAreEdited,
};
