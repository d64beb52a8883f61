// The live charts of the overview, from the counters of all members.

import { html } from './vendor/libraries.js';
import { formatNumber } from './widgets.js';

/** @import { Member } from './calls.js' */
/** @typedef {number | null} Mean null if nothing was measured */
/** @typedef {{time: number, requests: number, latency: Mean, sync: Mean}} Point */

const [WIDTH, HEIGHT] = [300, 80];
const SHOWN_MS = 120_000;

/** The points stay while other pages are open. */
let points = /** @type {Point[]} */ ([]);
let last = { time: -Infinity, members: /** @type {Member[]} */ ([]) };

/** Adds the point for the time since the last call. @param {Member[]} members */
export function addSample(members) {
  const time = performance.now();
  /** A member that has restarted, or has not answered, adds nothing. @param {string} name */
  const growth = (name) =>
    members.reduce((sum, { id, status }) => {
      const before = last.members.find((member) => member.id === id)?.status?.counters?.[name];
      const now = status?.counters?.[name];
      return sum + Math.max(now !== undefined && before !== undefined ? now - before : 0, 0);
    }, 0);
  /** @param {string} name */
  const meanMs = (name) =>
    growth(`${name}_count`) > 0 ? (growth(`${name}_sum`) / growth(`${name}_count`)) * 1000 : null;
  points = points.filter((point) => point.time > time - SHOWN_MS);
  if (time - last.time < SHOWN_MS) {
    const requests = (growth('requests') / (time - last.time)) * 1000;
    points.push({ time, requests, latency: meanMs('latency'), sync: meanMs('sync') });
  }
  last = { time, members };
}

/** @param {string} title @param {string} unit @param {(point: Point) => number | null} valueOf */
function chart(title, unit, valueOf) {
  const known = points.filter((point) => valueOf(point) !== null);
  const values = known.map((point) => valueOf(point) ?? 0);
  const peak = Math.max(...values, 0);
  // The chart fills its width from the start, and scrolls when it has two minutes.
  const span = Math.max(last.time - (points[0]?.time ?? 0), 1);
  const xs = known.map((point) => WIDTH - ((last.time - point.time) / span) * WIDTH);
  const line = xs
    .map((x, at) => `${x},${HEIGHT - (values[at] / (peak || 1)) * (HEIGHT - 8)}`)
    .join(' ');
  /** @param {number} value */
  const text = (value) => `${formatNumber(value, value < 10 ? 2 : 0)}${unit}`;
  const now = points.length > 0 ? valueOf(points[points.length - 1]) : null;
  const note = known.length > 0 ? `peak ${text(peak)}` : 'no data yet';
  return html`<section class="card chart">
    <h2>${title}</h2>
    <p><strong>${now === null ? '–' : text(now)}</strong><span class="muted">${note}</span></p>
    <svg viewBox="0 0 ${WIDTH} ${HEIGHT}" preserveAspectRatio="none" aria-hidden="true">
      ${
        known.length > 1 &&
        html`
        <polygon points="${xs[0]},${HEIGHT} ${line} ${xs.at(-1)},${HEIGHT}" />
        <polyline points=${line} />
      `
      }
    </svg>
  </section>`;
}

export const charts = () =>
  html`<div class="grid three">
    ${chart('Requests', '/s', (point) => point.requests)}
    ${chart('Mean latency', ' ms', (point) => point.latency)}
    ${chart('Mean sync of the log', ' ms', (point) => point.sync)}
  </div>`;
