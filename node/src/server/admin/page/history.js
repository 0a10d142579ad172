// Puts the samples of all nodes on one time axis.

import { merge, rowsOf } from "./api.js";

/** @typedef {import("./api.js").NodeAnswer} NodeAnswer */
/** @typedef {import("./api.js").Row} Row */

/** The samples of all nodes are merged in steps of this length. */
const STEP_MS = 10000;
/** A node whose first sample is at most this much later than that of the others has started with them. */
const START_MS = 15000;

/**
 * One row for each node and each step that all running nodes have finished, in order of `time`.
 * @param {NodeAnswer[]} nodes
 * @param {{mean?: string[], max?: string[]}} fields How the samples of one step are combined.
 * @returns {Row[]}
 */
export function inSteps(nodes, { mean = [], max = [] }) {
  const known = rowsOf(nodes).filter((row) => mean.every((field) => row[field] !== null));
  const samples = known.map((row) => ({ ...row, samples: 1, time: Math.floor(row.localTime(row.measured_at) / STEP_MS) * STEP_MS }));
  const steps = merge(samples, { by: ["hostId", "time"], sum: [...mean, "samples"], max });
  for (const row of steps) for (const field of mean) row[field] /= row.samples;
  return steps.filter((row) => row.time + STEP_MS / 2 < Date.now()).sort((a, b) => a.time - b.time);
}

/**
 * A node loses its samples when it stops. Finds the time for which a sum over the nodes is too low for that reason.
 * @param {NodeAnswer[]} nodes
 * @param {Row[]} steps From `inSteps`.
 * @param {Row[]} events The problems that the nodes have seen.
 * @returns {{until: number, reason: string}|undefined}
 */
export function missingPast(nodes, steps, events) {
  const gaps = nodes.flatMap(({ hostId, address }) => {
    const first = steps.find((row) => row.hostId === hostId)?.time ?? Infinity;
    const failures = events.filter((row) => row.host_id === hostId && !row.has_ended && row.summary.endsWith("is down"));
    const times = failures.map((row) => row.localTime(row.at)).filter((time) => time < first);
    const until = times.length ? Math.max(...times) : first;
    return until > steps[0]?.time + START_MS ? [{ address, until }] : [];
  });
  if (!gaps.length) return undefined;
  const reason = `The shaded time lacks the requests of ${gaps.map((gap) => gap.address).join(", ")}.`;
  return { until: Math.max(...gaps.map((gap) => gap.until)), reason };
}
