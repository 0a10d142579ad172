// Tables that the reader can sort.

import { age, bytes, duration, element, inSeconds, note, percent } from "./parts.js";

/** @typedef {import("./api.js").Row} Row */
/**
 * A column's title; a field's name or a function of the row; and a format for numbers, or the classes of the cells.
 * @typedef {[Node|string, string|((row: Row) => any), (((value: number, row: Row) => Node|string)|string)?]} Column
 */

/** A table shows at most this many rows. */
const ROWS_MAX = 500;
/** The unit of the exact value that a cell shows under the pointer. @type {Map<Column[2], string>} */
const EXACT_UNITS = new Map([[bytes, " bytes"], [duration, " µs"], [inSeconds, " s"]]);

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
  /** @type {{place: number, isDescending: boolean}|undefined} */
  let order;
  const apply = () => {
    const shown = container.querySelector("table");
    if (order && shown) sorters.get(shown)?.(order.place, order.isDescending);
  };
  container.addEventListener("click", ({ target }) => {
    const title = target instanceof Element && target.closest("th");
    if (!title) return;
    const place = title.cellIndex;
    order = { place, isDescending: order?.place === place ? !order.isDescending : title.classList.contains("number") };
    apply();
  });
  return apply;
}

/** @type {(format: Column[2]) => string} */
const className = (format) => (typeof format === "function" ? "number" : (format ?? ""));
/** @type {(row: Row, column: Column) => any} */
const valueOf = (row, [, field]) => (typeof field === "function" ? field(row) : row[field]) ?? null;

/** @type {(row: Row, column: Column) => HTMLElement} */
function cell(row, column) {
  const [value, format] = [valueOf(row, column), column[2]];
  if (value === null || typeof format !== "function") return element("td", { className: className(format) }, value ?? "–");
  const exact = format === age || format === percent ? "" : `${value.toLocaleString("en")}${EXACT_UNITS.get(format) ?? ""}`;
  return element("td", { className: "number", title: exact }, format(value, row));
}

/**
 * A row with `isStale` is greyed out.
 * @param {Column[]} columns
 * @param {Row[]} rows
 * @param {string} whenEmpty
 * @returns {HTMLElement}
 */
export function table(columns, rows, whenEmpty) {
  if (!rows.length) return note(whenEmpty);
  const titles = columns.map(([title, , format]) => element("th", { className: className(format) }, element("button", {}, title)));
  /** @type {(row: Row) => HTMLElement} */
  const line = (row) => element("tr", { className: row.isStale ? "stale" : "" }, ...columns.map((column) => cell(row, column)));
  const body = element("tbody", {}, ...rows.slice(0, ROWS_MAX).map(line));
  const whole = element("table", {}, element("thead", {}, element("tr", {}, ...titles)), body);
  sorters.set(whole, (place, isDescending) => {
    const keyed = rows.map((row) => [valueOf(row, columns[place]), row]);
    // Missing values come last in both directions.
    keyed.sort(([a], [b]) => (a === null || b === null ? Number(a === null) - Number(b === null) : compare(a, b) * (isDescending ? -1 : 1)));
    body.replaceChildren(...keyed.slice(0, ROWS_MAX).map(([, row]) => line(row)));
    titles.forEach((title, index) => (title.ariaSort = index === place ? (isDescending ? "descending" : "ascending") : null));
  });
  return element("div", { className: "scroll" }, whole, rows.length > ROWS_MAX ? note(`The first ${ROWS_MAX} of ${rows.length} rows.`) : "");
}
