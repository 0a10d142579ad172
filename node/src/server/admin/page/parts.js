// Elements, tables and number formats. Text always goes into text nodes, so no value can become markup.

/** A table shows at most this many rows. */
const ROWS_MAX = 500;

/**
 * @param {string} tag
 * @param {Record<string, any>} [properties]
 * @param {...(Node|string)} children
 * @returns {HTMLElement}
 */
export function element(tag, properties = {}, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

/** @type {(units: [number, string][]) => (value: number) => string} */
const inUnits = (units) => (value) => {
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
/** The unit of the exact value that a cell shows under the pointer. */
const EXACT_UNITS = new Map([[bytes, " bytes"], [duration, " µs"], [inSeconds, " s"]]);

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

/**
 * A column's title; a field's name or a function of the row; and a format for numbers, or "code".
 * @typedef {[Node|string, string|((row: any) => any), (((value: number) => Node|string)|"code")?]} Column
 */

/** @type {(hostId: string, ...content: (Node|string)[]) => HTMLElement} */
export const nodeLink = (hostId, ...content) => element("a", { href: `#node/${hostId}` }, ...content);

/** Names of keyspaces and tables have only letters, digits and underscores. @type {(row: any) => HTMLElement} */
export function tableLink(row) {
  const [keyspace, name] = [row.keyspace_name ?? row.keyspace, row.table_name ?? row.table];
  return element("a", { href: `#table/${keyspace}/${name}` }, `${keyspace}.${name}`);
}

/** Names with their values. @type {(pairs: [string, Node|string|null|undefined][]) => HTMLElement} */
export const facts = (pairs) => element("dl", {}, ...pairs.flatMap(([name, value]) => [element("dt", {}, name), element("dd", {}, value ?? "–")]));

/** @type {WeakMap<Element, (place: number, isDescending: boolean) => void>} Sorts a table by one column. */
const sorters = new WeakMap();

/** @type {(a: any, b: any) => number} */
function compare(a, b) {
  const [one, other] = [a, b].map((value) => value.textContent ?? value);
  const difference = one === "" || other === "" ? NaN : one - other;
  return difference || String(one).localeCompare(other, "en", { numeric: true });
}

/**
 * Lets the reader sort the table in a container by clicking a column's title.
 * @param {HTMLElement} container
 * @returns {() => void} Applies the chosen order to new content of the container.
 */
export function sortTables(container) {
  let order = null;
  const apply = () => order && sorters.get(container.querySelector("table"))?.(order.place, order.isDescending);
  container.addEventListener("click", ({ target }) => {
    const title = target.closest("th");
    if (!title) return;
    const place = title.cellIndex;
    order = { place, isDescending: order?.place === place ? !order.isDescending : title.classList.contains("number") };
    apply();
  });
  return apply;
}

/**
 * @param {Column[]} columns
 * @param {any[]} rows
 * @param {string} whenEmpty
 * @returns {HTMLElement}
 */
export function table(columns, rows, whenEmpty) {
  if (!rows.length) return element("p", { className: "note" }, whenEmpty);
  const className = (format) => (typeof format === "function" ? "number" : (format ?? ""));
  const valueOf = (row, [, field]) => (typeof field === "function" ? field(row) : row[field]) ?? null;
  const cell = (row, column) => {
    const [value, format] = [valueOf(row, column), column[2]];
    if (value === null || typeof format !== "function") return element("td", { className: className(format) }, value ?? "–");
    const exact = format === age ? "" : `${value.toLocaleString("en")}${EXACT_UNITS.get(format) ?? ""}`;
    return element("td", { className: "number", title: format === percent ? "" : exact }, format(value));
  };
  const titles = columns.map(([title, , format]) => element("th", { className: className(format) }, element("button", {}, title)));
  const line = (row) => element("tr", { className: row.isStale ? "stale" : "" }, ...columns.map((column) => cell(row, column)));
  const body = element("tbody", {}, ...rows.slice(0, ROWS_MAX).map(line));
  const whole = element("table", {}, element("thead", {}, element("tr", {}, ...titles)), body);
  sorters.set(whole, (place, isDescending) => {
    const keyed = rows.map((row) => [valueOf(row, columns[place]), row]);
    // Missing values come last in both directions.
    keyed.sort(([a], [b]) => (a === null || b === null ? (a === null) - (b === null) : compare(a, b) * (isDescending ? -1 : 1)));
    body.replaceChildren(...keyed.slice(0, ROWS_MAX).map(([, row]) => line(row)));
    titles.forEach((title, index) => (title.ariaSort = index === place ? (isDescending ? "descending" : "ascending") : null));
  });
  const more = rows.length > ROWS_MAX ? [element("p", { className: "note" }, `The first ${ROWS_MAX} of ${rows.length} rows.`)] : [];
  return element("div", { className: "scroll" }, whole, ...more);
}
