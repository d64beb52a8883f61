'use strict';

// Values in lists, searches, documents, drafts, Undo, files, leases, space, backups, and the views
// of limited users.

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const { review, save, search } = require('./keys.js');
const { base64, click, cluster, inspect, logIn, open, see, setting } = require('./tools.js');

/** @typedef {import('playwright-core').Page} Page */

/** @param {string[]} words */
const ctl = (...words) =>
  execFileSync(setting('PINTLE'), ['ctl', '--endpoints', setting('ENDPOINT'), ...words], {
    maxBuffer: 2 ** 24,
  });

/** @param {string} key */
const valueOf = async (key) => (await cluster.get(key))?.value.toString();

/** Puts more keys than one call reads. @param {string} prefix @param {string} value */
function putMany(prefix, value) {
  const success = Array.from({ length: 1300 }, (_, at) => ({
    request_put: { key: base64(`${prefix}${at}`), value: base64(value) },
  }));
  return cluster.call('kv/txn', { success });
}

/** @param {Page} page */
async function listsShowValuesAndTimes(page) {
  await page.locator('.cluster').getByText('production').waitFor();
  await cluster.call('lease/grant', { ID: 0x1000, TTL: 3000 });
  await cluster.put('/services/web-1', '{"address":"10.0.0.1:80"}', '4096');
  await cluster.put('/services/logo', Buffer.from([0xff, 0]));
  await cluster.put('/services/note', `<img src=x onerror=alert(1)>\n${'ä'.repeat(100)}`);
  await cluster.put('/services/old/web-0', '');
  await open(page, 'keys?prefix=/services/');
  for (const text of ['10.0.0.1:80', 'binary, 2 B', /<img.*ä…/, /4\d min \d+ s left/])
    await see(page, text);
  await inspect(page, 'previews');
}

/** @param {Page} page */
async function aRepeatedSearchAsksAgain(page) {
  await open(page, 'keys?prefix=/again/&search=needle');
  await see(page, 'Nothing found');
  await cluster.put('/again/key', 'needle');
  await search(page, 'needle', 'in keys and values');
  await see(page, '1 found in 1 key');
}

/** @param {Page} page */
async function aRepeatedCheckOfRightsAsksAgain(page) {
  await cluster.call('auth/role/add', { name: 'reader' });
  await cluster.call('auth/user/add', { name: 'carol', password: 'secret' });
  await cluster.call('auth/user/grant', { user: 'carol', role: 'reader' });
  await open(page, 'users?user=carol&key=/again/key');
  await see(page, 'Read and watch');
  const perm = { permType: 'READ', key: base64('/again/key') };
  await cluster.call('auth/role/grant', { name: 'reader', perm });
  await click(page, 'Check');
  await see(page, 'Role reader:');
}

/** @param {Page} page */
async function documentsAreChecked(page) {
  const json = '{"id":9007199254740993, "port":5432,"name":"<b>\\u00e4</b>"}';
  await cluster.put('/app/config', json);
  await open(page, 'key?key=/app/config&view=edit');
  await page.locator('.code [data-token=property]').first().waitFor();
  await review(page, json.slice(0, -1));
  await see(page, 'no longer valid JSON');
  await click(page, 'Back');
  await review(page, json.replace('5432', '6432'));
  assert.equal(await page.locator('.diff .added').textContent(), '+  "port": 6432,');
  await save(page);
  assert.equal(await valueOf('/app/config'), json.replace('5432', '6432'));

  const yaml = '# The database\ndb:\n  port: 5432\n  hosts: ["a", "b"]\n';
  await cluster.put('/app/yaml', yaml);
  await open(page, 'key?key=/app/yaml&view=edit');
  await page.locator('.code [data-token=key]').first().waitFor();
  await inspect(page, 'colors');
  await review(page, yaml.replace('  hosts', ' hosts'));
  await see(page, /no longer valid YAML: .* in line 4/);
  await inspect(page, 'invalid');
  await click(page, 'Save anyway');
  await see(page, 'Download');
}

/** @param {Page} page */
async function aBracketOfYamlMayLineUpWithItsKey(page) {
  const yaml = 'hosts: [\n  a,\n]\ndb:\n  - ports: [{\n      tls: 1\n    }, {\n    }]\n';
  await cluster.put('/app/brackets', 'hosts: []\n');
  await open(page, 'key?key=/app/brackets&view=edit');
  await review(page, yaml);
  await save(page);
  // The stored value counts as YAML too, so the next edit is checked.
  await click(page, 'Edit');
  await review(page, yaml.replace('}, {', '} {'));
  await see(page, /no longer valid YAML: .* in line 7/);
  await click(page, 'Back');
  await review(page, yaml.replace(']\ndb', 'db'));
  await see(page, /no longer valid YAML: .* in line 3/);
  await click(page, 'Back');
  await click(page, 'Cancel');
}

/** Returns the fields of the editor, and whether it shows a draft. @param {Page} page */
async function readEditor(page) {
  const value = await page.locator('textarea').inputValue();
  const [keyField] = await page.getByLabel('Key').all();
  return {
    key: await keyField?.inputValue(),
    value,
    isHex: await page.getByLabel('Value in hexadecimal').isVisible(),
    isDraft: await page.getByText('unsaved draft').isVisible(),
  };
}

/** Opens an editor by way of another page. @param {Page} page @param {string} fragment */
async function returnToEditor(page, fragment) {
  await click(page, 'Users');
  await see(page, 'Users and roles');
  await open(page, fragment);
  return readEditor(page);
}

/** @param {Page} page */
async function aDraftComesBackWhole(page) {
  const fragment = 'new?key=/draft/';
  const blank = { key: '/draft/', value: '', isHex: false, isDraft: false };
  assert.deepEqual(await returnToEditor(page, fragment), blank);
  await page.getByLabel('Key').fill('/draft/name\\x00');
  const named = { ...blank, key: '/draft/name\\x00', isDraft: true };
  assert.deepEqual(await returnToEditor(page, fragment), named);
  await page.locator('textarea').fill('ab');
  await click(page, 'Edit as hex');
  const whole = { ...named, value: '61 62\n', isHex: true };
  assert.deepEqual(await returnToEditor(page, fragment), whole);
  await inspect(page, 'draft');
  await click(page, 'Review');
  await save(page);
  assert.equal(await valueOf('/draft/name\0'), 'ab');
  assert.deepEqual(await returnToEditor(page, fragment), blank);
}

/** @param {Page} page */
async function eachEditorHasItsOwnDraft(page) {
  const [first, second] = ['key?key=/drafts/&view=edit', 'key?key=/drafts/b&view=edit'];
  const stored = { key: undefined, value: 'stored', isHex: false, isDraft: false };
  for (const key of ['/drafts/', '/drafts/b']) await cluster.put(key, 'stored');
  await returnToEditor(page, first);
  await page.locator('textarea').fill('mine');
  // A new key starts with the name of its directory, which is also the name of the first key.
  const blank = { ...stored, key: '/drafts/', value: '' };
  assert.deepEqual(await returnToEditor(page, 'new?key=/drafts/'), blank);
  await click(page, 'Cancel');
  await returnToEditor(page, second);
  await review(page, 'saved');
  await save(page);
  await cluster.put('/drafts/', 'theirs');
  assert.deepEqual(await returnToEditor(page, first), { ...stored, value: 'mine', isDraft: true });
  await click(page, 'Review');
  await see(page, 'Somebody has changed this key');
  await click(page, 'Back');
  await click(page, 'Cancel');
  assert.deepEqual(await returnToEditor(page, first), { ...stored, value: 'theirs' });

  // An edit that was taken back is no draft, and must not hide a later value.
  for (const text of ['mine', 'theirs']) await page.locator('textarea').fill(text);
  await cluster.put('/drafts/', 'stored');
  assert.deepEqual(await returnToEditor(page, first), stored);

  // A text area changes line ends, which is no edit either.
  await cluster.put('/drafts/b', 'a\r\nb\r');
  await returnToEditor(page, second);
  await click(page, 'Edit as hex');
  assert.equal(await page.getByLabel('Value in hexadecimal').inputValue(), '61 0d 0a 62 0d\n');
  assert.deepEqual(await returnToEditor(page, second), { ...stored, value: 'a\nb\n' });
}

/**
 * Makes the second click of a double click on a control that the first click has brought up.
 * @param {import('playwright-core').Locator} control
 */
async function secondClick(control) {
  await control.hover();
  await control.page().mouse.down({ clickCount: 2 });
  await control.page().mouse.up({ clickCount: 2 });
}

/** @param {Page} page */
async function aDoubleClickCountsOnce(page) {
  const button = (/** @type {string} */ name) => page.getByRole('button', { name, exact: true });
  await cluster.put('/double/key', 'old');
  await open(page, 'key?key=/double/key');
  await click(page, 'Delete');
  await button('Delete 1 key').dblclick();
  await secondClick(button('Close'));
  await click(page, 'Undo');
  await see(page, 'Restored 1 key.');
  await click(page, 'Close');

  await click(page, 'Edit');
  // A double click still selects a word.
  await page.locator('textarea').dblclick({ position: { x: 20, y: 18 } });
  await page.keyboard.type('new');
  assert.equal(await page.locator('textarea').inputValue(), 'new');
  await secondClick(page.getByRole('link', { name: 'Cancel' }));
  await click(page, 'Review');
  await secondClick(button('Save'));
  await click(page, 'Back');
  await click(page, 'Cancel');

  await open(page, 'keys?prefix=/double/');
  await click(page, 'Import');
  await upload(page, '{"key":"/double/key","value":"imported"}');
  await click(page, 'Review');
  await secondClick(page.getByText('Overwrite 1 key'));
  assert.equal(await page.getByRole('checkbox').isChecked(), false);
  await click(page, 'Cancel');
  assert.equal(await valueOf('/double/key'), 'old');
}

/** @param {Page} page */
async function aSecondEnterKeepsUndo(page) {
  await cluster.put('/double/key', 'old');
  await open(page, 'key?key=/double/key');
  await click(page, 'Delete');
  await page.getByRole('button', { name: 'Delete 1 key' }).press('Enter');
  await see(page, 'You have deleted');
  await page.keyboard.press('Enter');
  await see(page, 'This key does not exist');
  await click(page, 'Undo');
  await see(page, 'Restored 1 key.');
  await click(page, 'Close');
}

/** @param {Page} page */
async function undoKeepsTheWritesOfOthers(page) {
  await putMany('/undo/', 'old');
  for (const id of ['8001', '8002']) {
    await cluster.call('lease/grant', { ID: id, TTL: 3000 });
    await cluster.put(`/undo/lease-${id}`, 'old', id);
  }
  await open(page, 'keys?prefix=/undo/');
  await click(page, 'Delete prefix');
  await click(page, 'Delete 1,302 keys');
  await see(page, 'There are no keys here');
  await cluster.put('/undo/7', 'theirs');
  await cluster.call('lease/revoke', { ID: 8002 });
  await click(page, 'Undo');
  await see(page, 'Restored 1,300 keys. Left out 2 keys');
  await see(page, 'Its lease has ended');
  assert.deepEqual([await valueOf('/undo/7'), await valueOf('/undo/999')], ['theirs', 'old']);
  assert.equal((await cluster.get('/undo/lease-8001')).lease, '8001');
  await click(page, 'Close');

  await open(page, 'key?key=/undo/7');
  await click(page, 'Delete');
  await click(page, 'Delete 1 key');
  await see(page, 'This key does not exist');
  await inspect(page, 'undo');
  await click(page, 'Undo');
  await see(page, 'Restored 1 key.');
  assert.equal(await valueOf('/undo/7'), 'theirs');
  await click(page, 'Close');
}

/** @param {Page} page */
async function download(page) {
  const [file] = await Promise.all([page.waitForEvent('download'), click(page, 'Download')]);
  return fs.readFileSync(await file.path(), 'utf8');
}

/** @param {Page} page @param {string} text */
const upload = (page, text) =>
  page
    .locator('[type=file]')
    .setInputFiles({ name: 'keys.jsonl', mimeType: 'text/plain', buffer: Buffer.from(text) });

/** The file is larger than a request that nginx takes. @param {Page} page */
async function filesAreThoseOfTheCommand(page) {
  await putMany('/services/many/', 'x'.repeat(900));
  await cluster.put(Buffer.from('/services/\xff', 'latin1'), '\ufeff"\\\r\n\f\u2028😀');
  await open(page, 'keys?prefix=/services/');
  await click(page, 'Export');
  await see(page, 'The file has 1,305 keys');
  await inspect(page, 'export');
  const file = await download(page);
  assert.ok(file === ctl('export', '--prefix=/services/').toString());

  for (const key of ['logo', 'note']) await cluster.put(`/copy/${key}`, 'different');
  await open(page, 'keys?prefix=/copy/');
  await click(page, 'Import');
  const line = '{"key":"a","value":""}\n';
  for (const [text, problem] of [
    [file.replace('{"end":true}', ''), 'The export is incomplete'],
    [line + line, 'Line 2: a key is repeated'],
    [`${line}{"key":"b","value_base64":"?"}`, 'Line 2: the value is not valid base64'],
    ['{"key":"a","value":"","ttl":5}', 'the field "ttl" is unknown'],
    ['[]', 'reads further formats'],
  ]) {
    await upload(page, text);
    await see(page, problem);
  }
  await upload(page, file);
  await see(page, 'Also import 1 key that had a lease');
  await inspect(page, 'import');
  await click(page, 'Review');
  await see(page, 'Import 1,302 keys');
  await page.getByLabel('Overwrite 2 keys').check();
  await inspect(page, 'import-review');
  for (const key of ['note', 'many/7']) await cluster.put(`/copy/${key}`, 'theirs');
  await click(page, 'Import 1,304 keys');
  await see(page, 'Imported 1,302 keys. Left out 2 keys');
  await click(page, 'Close');
  for (const key of ['note', 'many/7']) assert.equal(await valueOf(`/copy/${key}`), 'theirs');
  assert.equal(await valueOf('/copy/web-1'), undefined);
  for (const key of ['logo', '\xff', 'many/999']) {
    const read = (/** @type {string} */ prefix) => cluster.get(Buffer.from(prefix + key, 'latin1'));
    assert.deepEqual((await read('/copy/')).value, (await read('/services/')).value);
  }
}

/** @param {Page} page */
async function aLockIsFoundBesideManyLeasesAndRevoked(page) {
  const ids = Array.from({ length: 110 }, (_, at) => at + 1);
  await Promise.all(ids.map((ID) => cluster.call('lease/grant', { ID, TTL: 3000 })));
  await cluster.put('/locks/report/1000', '', '4096');
  await click(page, 'Leases');
  await see(page, '/locks/report');
  await click(page, '0000000000001000');
  await see(page, 'All leases');
  await click(page, 'Revoke');
  await see(page, 'deletes 2 keys');
  await cluster.put('/services/web-2', '', '4096');
  await click(page, 'Revoke');
  await see(page, 'deletes 3 keys');
  await page.locator('.notice:focus').waitFor();
  await inspect(page, 'revoke');
  await click(page, 'Revoke');
  await see(page, 'This lease does not exist');
  assert.equal(await valueOf('/services/web-1'), undefined);
}

/** @param {Page} page */
async function spaceAndBackupsAreShown(page) {
  await click(page, 'Space');
  await see(page, 'of 1,500');
  await see(page, '/copy/');
  await inspect(page, 'space');
  await click(page, '/copy/');
  await see(page, '/copy/many/');

  ctl('backup', 'now', '--name=before-upgrade');
  await click(page, 'Backups');
  // A machine with little space skips rehearsals.
  for (const text of ['before-upgrade', 'restorable', 'are missing', /passed \d|\d skipped/])
    await see(page, text);
  await inspect(page, 'backups');
}

/** @param {Page} page */
async function aLimitedUserGetsOnlyWhatWorks(page) {
  await cluster.put('/teams/a/plan', 'ours');
  await open(page, 'keys?prefix=/app/');
  await logIn(page, 'alice', 'secret');
  await click(page, 'Export');
  await see(page, 'only the keys that you may read');
  assert.deepEqual((await download(page)).match(/"key":"[^"]*"/g), ['"key":"/app/config"']);
  assert.deepEqual(await page.locator('.actions > *').allInnerTexts(), ['Export']);
  await click(page, 'config');
  await see(page, 'Download');
  assert.equal(await page.locator('.actions').count(), 0);
  await open(page, 'keys?prefix=/teams/');
  await click(page, 'Import');
  await upload(page, '{"key":"/teams/a/x","value":""}\n{"key":"/teams/b/x","value":""}');
  await click(page, 'Review');
  await see(page, 'Line 2: your roles do not allow');
  await click(page, 'Cancel');
  await click(page, 'Space');
  await click(page, '/teams/a/');
  await see(page, '17 B');
  await click(page, 'Overview');
  await see(page, 'need a user with the role root');
  assert.deepEqual(await page.locator('dt').allInnerTexts(), ['Leader', 'Revision']);
  assert.equal(await page.getByRole('link', { name: 'Backups' }).count(), 0);
  await inspect(page, 'limited');
}

/** @param {Page} page */
async function aKeyIsWrittenWithoutTheRightToRead(page) {
  await cluster.put('/inbox/old', 'hidden', '1');
  for (const key of ['/inbox/old', '/inbox/new']) {
    await open(page, 'keys?prefix=/inbox/');
    await see(page, 'only to write keys');
    await click(page, 'New key');
    await page.getByLabel('Key').fill(key);
    await review(page, 'sent');
    await see(page, 'replaced unseen');
    await click(page, 'Save anyway');
    await click(page, 'Close');
    await see(page, 'only to write it');
    assert.equal(await valueOf(key), 'sent');
  }
  assert.equal((await cluster.get('/inbox/old')).lease, '1');
  for (const name of ['Delete', 'Delete 1 key', 'Close']) await click(page, name);
  assert.equal(await valueOf('/inbox/new'), undefined);
}

/** A page stops refreshing itself after a refusal. @param {Page} page */
async function aRefusedLeaseIsOpenedAgain(page) {
  await cluster.call('lease/grant', { ID: 0x2000, TTL: 3000 });
  await cluster.put('/teams/b/lock', '', '8192');
  await open(page, 'leases?id=2000');
  await see(page, 'You may not see all keys');
  await cluster.call('kv/deleterange', { key: base64('/teams/b/lock') });
  await click(page, 'Open');
  await see(page, '0000000000002000');
}

/** @param {Page} page */
async function aLogoutEndsTheSession(page) {
  const stored = await page.evaluate(() => ({ ...localStorage }));
  await click(page, 'Log out');
  await see(page, 'This cluster asks for a user');
  await page.evaluate((items) => void Object.assign(localStorage, items), stored);
  await page.reload();
  await see(page, 'Your login has expired');
}

module.exports = {
  withoutAuth: [
    listsShowValuesAndTimes,
    aRepeatedSearchAsksAgain,
    aRepeatedCheckOfRightsAsksAgain,
    documentsAreChecked,
    aBracketOfYamlMayLineUpWithItsKey,
    aDraftComesBackWhole,
    eachEditorHasItsOwnDraft,
    aDoubleClickCountsOnce,
    aSecondEnterKeepsUndo,
    undoKeepsTheWritesOfOthers,
    filesAreThoseOfTheCommand,
    aLockIsFoundBesideManyLeasesAndRevoked,
    spaceAndBackupsAreShown,
  ],
  asLimitedUser: [
    aLimitedUserGetsOnlyWhatWorks,
    aKeyIsWrittenWithoutTheRightToRead,
    aRefusedLeaseIsOpenedAgain,
    aLogoutEndsTheSession,
  ],
  undoKeepsTheWritesOfOthers,
};
