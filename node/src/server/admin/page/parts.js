// Elements and number formats. Text always goes into text nodes, so no value can become markup.

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, any>} [properties]
 * @param {...(Node|string)} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, properties = {}, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

/** @type {(text: string) => HTMLElement} */
export const note = (text) => element("p", { className: "note" }, text);
/** @type {(error: unknown) => HTMLElement} */
export const problem = (error) => element("p", { className: "problem" }, error instanceof Error ? error.message : String(error));

/** @type {(units: [number, string][]) => (value: number) => string} */
const inUnits = (units) => (value) => {
  if (value === 0) return "0";
  const [size, unit] = units.findLast(([size]) => value >= size) ?? units[0];
  return `${(value / size).toFixed(size === 1 || value / size >= 100 ? 0 : 1)} ${unit}`;
};
const numbers = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });

export const bytes = inUnits([[1, "B"], [2 ** 10, "KiB"], [2 ** 20, "MiB"], [2 ** 30, "GiB"], [2 ** 40, "TiB"]]);
export const duration = inUnits([[1, "µs"], [1e3, "ms"], [1e6, "s"], [60e6, "min"], [3600e6, "h"], [86400e6, "d"]]);
/** @type {(value: number) => string} */
export const count = (value) => (value > 0 && value < 10 && value % 1 ? value.toFixed(1) : numbers.format(value));
/** @type {(share: number) => string} */
export const percent = (share) => `${(100 * share).toFixed(1)}%`;

/** @type {(seconds: number) => string} */
export const inSeconds = (seconds) => duration(seconds * 1e6);
/** @type {(number: number, noun: string) => string} */
export const counted = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

/** @type {(time: number) => string} */
function ago(time) {
  const seconds = Math.max(0, Math.round((Date.now() - time) / 1000));
  return `${seconds < 120 ? `${seconds} s` : duration(seconds * 1e6)} ago`;
}

/**
 * The age of a time in milliseconds since 1970. `updateAges` keeps it current.
 * @param {number} time
 * @returns {HTMLElement}
 */
export function age(time) {
  return element("time", { dateTime: new Date(time).toISOString(), title: new Date(time).toLocaleString() }, ago(time));
}

export function updateAges() {
  for (const time of document.querySelectorAll("time")) time.textContent = ago(Date.parse(time.dateTime));
}

/** @type {(hostId: string, ...content: (Node|string)[]) => HTMLElement} */
export const nodeLink = (hostId, ...content) => element("a", { href: `#node/${hostId}` }, ...content);
/** A link to the node that has reported a row. @type {(row: import("./api.js").Row) => HTMLElement} */
export const reporterLink = (row) => nodeLink(row.hostId, row.node);

/** Names of keyspaces and tables have only letters, digits and underscores. @type {(row: any) => HTMLElement} */
export function tableLink(row) {
  const [keyspace, name] = [row.keyspace_name ?? row.keyspace, row.table_name ?? row.table];
  return element("a", { href: `#table/${keyspace}/${name}` }, `${keyspace}.`, element("wbr"), name);
}

/** Names with their values. @type {(pairs: [string, Node|string|null|undefined][]) => HTMLElement} */
export const facts = (pairs) => element("dl", {}, ...pairs.flatMap(([name, value]) => [element("dt", {}, name), element("dd", {}, value ?? "–")]));
