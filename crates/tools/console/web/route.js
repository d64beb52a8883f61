// The URL of a view is `#/PAGE?NAME=BYTES&...`. A fragment reaches no log of a server or proxy.

import { fromText } from './bytes.js';

/** @typedef {{page: string, parameters: Record<string, string | undefined>}} Route */

/** @param {string} page @param {Record<string, string | null | undefined | false>} parameters */
export function link(page, parameters = {}) {
  /** @param {string} byte */
  const encode = (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`;
  const pairs = Object.entries(parameters).flatMap(([name, bytes]) =>
    bytes ? [`${name}=${bytes.replace(/[^\w./:-]/g, encode)}`] : [],
  );
  return `#/${page}${pairs.length > 0 ? '?' : ''}${pairs.join('&')}`;
}

/** @returns {Route} */
export function currentRoute() {
  const [, page = '', query = ''] = location.hash.match(/^#\/([^?]*)\??(.*)/s) ?? [];
  const pairs = Array.from(query.matchAll(/([^&=]+)=([^&]*)/g), ([, name, value]) => [
    name,
    fromText(value).replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16))),
  ]);
  return { page, parameters: Object.fromEntries(pairs) };
}

/** Opens a view, and loads it again if it is the current one. @param {string} href */
export function navigate(href) {
  if (location.hash === href) dispatchEvent(new HashChangeEvent('hashchange'));
  else location.hash = href;
}

/** Returns the prefix of a key up to its last slash. @param {string} key */
export const directoryOf = (key) => key.slice(0, key.lastIndexOf('/') + 1);

/** @param {string} key @param {boolean} v2 */
export const keyLink = (key, v2 = false) => link('key', { v2: v2 && '1', key });

/** @param {string} prefix @param {boolean} v2 */
export const prefixLink = (prefix, v2 = false) => link('keys', { v2: v2 && '1', prefix });
