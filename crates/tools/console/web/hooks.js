// The loading of data that stays current, and the state of an action.

import { CallError, call } from './api.js';
import { useEffect, useLayoutEffect, useState } from './vendor/libraries.js';

/** @template T @typedef {{data?: T, error?: CallError, reload: () => void}} Loaded */

/** The errors after which a read is repeated without the user. */
const PASSING = ['offline', 'unavailable'];
const RETRY_MS = 2000;
/** The least time between two reads of keys that change all the time. */
const REFRESH_MS = 1000;

/** @param {number} ms @returns {Promise<void>} */
export const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** @param {unknown} error */
export const asCallError = (error) =>
  error instanceof CallError ? error : new CallError('refused', String(error));

function useIsVisible() {
  const [isVisible, setIsVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = () => setIsVisible(!document.hidden);
    document.addEventListener('visibilitychange', update);
    return () => document.removeEventListener('visibilitychange', update);
  }, []);
  return isVisible;
}

/**
 * Loads data, and again each time that `waitForNews` returns. A hidden tab does nothing, since a
 * browser has only six connections to a server.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} load
 * @param {((data: T, signal: AbortSignal) => Promise<unknown>) | null} waitForNews
 * @param {unknown[]} inputs
 * @returns {Loaded<T>}
 */
export function useLoaded(load, waitForNews, inputs = []) {
  const [state, setState] = useState(/** @type {{data?: T, error?: CallError}} */ ({}));
  const [turn, setTurn] = useState(0);
  const isActive = useIsVisible() || !waitForNews;
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    (async () => {
      while (isActive && !signal.aborted) {
        try {
          const data = await load(signal);
          if (!signal.aborted) setState({ data });
          if (!waitForNews) return;
          await waitForNews(data, signal);
        } catch (thrown) {
          const error = asCallError(thrown);
          const isPassing = PASSING.includes(error.kind);
          if (!signal.aborted) setState(({ data }) => (isPassing ? { data, error } : { error }));
          if (!isPassing) return;
          await pause(RETRY_MS);
        }
      }
    })();
    return () => controller.abort();
  }, [...inputs, isActive, turn]);
  return { ...state, reload: () => setTurn((turn) => turn + 1) };
}

/**
 * Returns a function for `useLoaded` that waits until keys have changed.
 * @param {{v2: boolean, key: string, is_prefix?: boolean}} keys
 */
export function changeOf(keys) {
  /** @param {{revision: string}} data @param {AbortSignal} signal */
  return async ({ revision }, signal) => {
    await Promise.all([call('changes', { ...keys, revision }, signal), pause(REFRESH_MS)]);
  };
}

/** Returns a signal that is aborted when the component is removed. */
export function useLifetime() {
  const [controller] = useState(() => new AbortController());
  useLayoutEffect(() => () => controller.abort(), []);
  return controller.signal;
}

/** Runs an action of the user at most once at a time, and keeps its error. */
export function useAction() {
  const [state, setState] = useState(/** @type {{isBusy?: boolean, error?: CallError}} */ ({}));
  /** @param {() => Promise<unknown>} action */
  const run = async (action) => {
    if (state.isBusy) return;
    setState({ isBusy: true });
    try {
      await action();
      setState({});
    } catch (error) {
      setState({ error: asCallError(error) });
    }
  };
  return { ...state, run };
}
