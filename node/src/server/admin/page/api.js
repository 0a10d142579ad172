// Asks the admin API, and remembers the last answer of each node so that a node that is down keeps its figures.

/// <reference lib="es2024" />

const TIMEOUT_MS = 20000;

/** @typedef {{address: string, hostId: string, answer: any, at: number, error?: string}} NodeAnswer */
/** @typedef {Record<string, any>} Row An object from the admin API. */

/** @type {Map<string, {answer: any, at: number}>} By path and host id. */
const remembered = new Map();
/** @type {Map<string, Promise<any>>} By path. Panels that need the same figures share one request. */
const inFlight = new Map();

/**
 * The `cause` of an error is the node's answer.
 * @param {string} path
 * @param {object} [body] Makes the request a POST.
 * @param {number} [timeoutMs]
 * @returns {Promise<any>}
 */
export function ask(path, body, timeoutMs = TIMEOUT_MS) {
  if (body) return send(path, body, timeoutMs);
  const answer = inFlight.get(path) ?? send(path, undefined, timeoutMs).finally(() => inFlight.delete(path));
  inFlight.set(path, answer);
  return answer;
}

/** @type {(path: string, body: object|undefined, timeoutMs: number) => Promise<any>} */
async function send(path, body, timeoutMs) {
  const post = body && { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  // A URL with a password in it cannot be the base of a request.
  const url = new URL(`v1/${path}`, location.origin + location.pathname);
  const response = await fetch(url, { ...post, signal: AbortSignal.timeout(timeoutMs) }).catch(() => {
    throw new Error(body ? "The node did not answer, so the outcome is not known." : "The node that serves this page does not answer.");
  });
  const answer = await response.json().catch(() => ({}));
  if (!response.ok) throw new Error(answer.error ?? `The node answered with status ${response.status}.`, { cause: answer });
  return answer;
}

/**
 * Asks all nodes. A node that does not answer has an `error`, and its last answer if there was one.
 * @param {string} path
 * @returns {Promise<NodeAnswer[]>}
 */
export async function askAll(path) {
  /** @type {{nodes: Row[]}} */
  const { nodes } = await ask(`cluster/${path}`);
  return nodes.map(({ host_id: hostId, address, answer, error }) => {
    const key = `${path.split("?")[0]} ${hostId}`;
    if (answer) remembered.set(key, { answer, at: Date.now() });
    return { hostId, address, error, answer: undefined, at: 0, ...remembered.get(key) };
  });
}

/**
 * The rows of all nodes in one list. Each gets its `node`, and `localTime`, which converts that node's times to this browser's clock.
 * @param {NodeAnswer[]} nodes
 * @param {string} [field]
 * @returns {Row[]}
 */
export function rowsOf(nodes, field = "rows") {
  return nodes.flatMap(({ address, hostId, answer, at, error }) => {
    const localTime = (/** @type {number} */ time) => time + at - answer.now;
    return (answer?.[field] ?? []).map((/** @type {Row} */ row) => ({ ...row, node: address, hostId, isStale: Boolean(error), localTime }));
  });
}

/**
 * Merges the rows that have equal values in the columns `by`.
 * @param {Row[]} rows
 * @param {{by: string[], sum?: string[], max?: string[], min?: string[]}} columns
 * @returns {Row[]}
 */
export function merge(rows, { by, sum = [], max = [], min = [] }) {
  /** @type {[string[], (a: number, b: number) => number][]} */
  const combinations = [[sum, (a, b) => a + b], [max, Math.max], [min, Math.min]];
  const groups = Map.groupBy(rows, (row) => JSON.stringify(by.map((name) => row[name])));
  return [...groups.values()].map((group) => {
    /** @type {Row} */
    const merged = { ...group[0], isStale: group.every((row) => row.isStale) };
    for (const [names, combine] of combinations) {
      for (const name of names) {
        const values = group.map((row) => row[name]).filter((value) => value !== null && value !== undefined);
        merged[name] = values.length ? values.reduce((a, b) => combine(a, b)) : null;
      }
    }
    return merged;
  });
}

/** Sorts the rows by a number, the highest first. @type {(rows: Row[], value: (row: Row) => number) => Row[]} */
export const descending = (rows, value) => rows.sort((a, b) => value(b) - value(a));

/** Whether a node has failed to answer because its release lacks the route. @type {(node: NodeAnswer) => boolean} */
export const lacksRoute = (node) => Boolean(node.error?.includes("answered 404"));
