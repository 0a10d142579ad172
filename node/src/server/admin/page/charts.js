// The ring and the line charts, as SVG.

import { bytes, element, note, percent } from "./parts.js";

/** @typedef {import("./api.js").Row} Row */

/** The colours of the first nodes. They differ in hue and in lightness, and suit both themes. None is green or red, which stand for states. */
const NODE_COLOURS = ["#1f6fd0", "#e69f00", "#cc5fc4", "#3fb8d8", "#6f52c9", "#8c5a2b"];
/** Steps of this many degrees around the colour wheel never return to a hue. */
const GOLDEN_ANGLE = 137.508;
/** A line is interrupted where two points are further apart than this. */
const GAP_MS = 25000;

/** @type {(index: number) => string} */
export const colour = (index) => `colour-${index}`;

/**
 * Gives an element the colour of a node. No two nodes have the same colour.
 * @template {HTMLElement|SVGElement} T
 * @param {T} target
 * @param {number} index The node's place in the list of nodes.
 * @returns {T}
 */
export function inNodeColour(target, index) {
  target.style.color = NODE_COLOURS[index] ?? `oklch(${0.5 + 0.15 * (index % 3)} 0.11 ${index * GOLDEN_ANGLE})`;
  return target;
}

/** @type {(tag: string, attributes: Record<string, string|number>, ...children: (Node|string)[]) => SVGElement} */
function shape(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, String(value));
  made.append(...children);
  return made;
}

/**
 * Draws each token range in the colour of the node whose token ends it.
 * @param {{address: string, host_id: string, state: string, tokens: string[]}[]} nodes
 * @returns {SVGElement}
 */
export function ring(nodes) {
  const tokens = nodes.flatMap((node, index) => node.tokens.map((token) => ({ at: Number(token) / 2 ** 64 + 0.5, token, node, index })));
  tokens.sort((a, b) => a.at - b.at);
  const arcs = tokens.map(({ at, token, node, index }, place) => {
    const start = tokens[(place || tokens.length) - 1].at - (place === 0 ? 1 : 0);
    const dashes = { pathLength: 1, "stroke-dasharray": `${at - start} ${1 - at + start}`, "stroke-dashoffset": -start };
    const classes = node.state.startsWith("U") ? "" : "down";
    const circle = { cx: 100, cy: 100, r: 84, transform: "rotate(-90 100 100)", class: classes, ...dashes };
    const title = `${node.address}: ${percent(at - start)} of the ring, up to the token ${token}`;
    return shape("a", { href: `#node/${node.host_id}`, tabindex: -1 }, inNodeColour(shape("circle", circle, shape("title", {}, title)), index));
  });
  const label = shape("text", { x: 100, y: 105 }, `${tokens.length} tokens`);
  return shape("svg", { viewBox: "0 0 200 200", class: "ring", role: "img", "aria-label": "The token ring" }, ...arcs, label);
}

/** The lowest of 1, 2, 5, 10 and so on that is at least `value`. @type {(value: number) => number} */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 5].map((factor) => factor * power).find((round) => round >= value) ?? 10 * power;
}

/** The top of an axis. @type {(value: number, format: (value: number) => string) => number} */
function axisTop(value, format) {
  const unit = format === bytes ? 1024 ** Math.floor(Math.log2(value) / 10) : 1;
  return unit * roundUp(value / unit);
}

/** The width in pixels of a panel's content, if so many panels stand side by side on a wide screen. @type {(panels: number) => number} */
const panelWidth = (panels) => (innerWidth <= 900 ? innerWidth - 54 : (Math.min(innerWidth, 1500) - 24) / panels - 50);

/** A line's title, its field, and its class or the index of its node. @typedef {[string, string, string|number]} Series */

/** @type {<T extends HTMLElement|SVGElement>(target: T, style: Series[2]) => T} */
function styled(target, style) {
  if (typeof style === "number") return inNodeColour(target, style);
  target.classList.add(style);
  return target;
}

/**
 * @param {Row[]} rows In order of their `time`.
 * @param {Series[]} series
 * @param {(value: number) => string} format
 * @param {{panels?: number, incomplete?: {until: number, reason: string}}} [options] The time before `until` is shaded.
 * @returns {HTMLElement}
 */
export function lines(rows, series, format, { panels = 2, incomplete } = {}) {
  if (rows.length < 2) return note("The chart appears when the nodes have run for half a minute.");
  const [width, height, left, top, bottom] = [panelWidth(panels), 160, 68, 8, 138];
  const latest = rows[rows.length - 1];
  const [first, last] = [rows[0].time, latest.time];
  const highest = axisTop(Math.max(1, ...rows.map((row) => Math.max(...series.map(([, field]) => row[field] ?? 0)))), format);
  const x = (/** @type {number} */ time) => left + ((width - left - 2) * (time - first)) / (last - first);
  const y = (/** @type {number} */ value) => bottom - ((bottom - top) * value) / highest;
  const grid = [0, highest / 2, highest].flatMap((value) => [
    shape("line", { x1: left, x2: width, y1: y(value), y2: y(value) }),
    shape("text", { x: left - 6, y: y(value) + 4, "text-anchor": "end" }, format(value)),
  ]);
  const times = [[first, "start"], [last, "end"]].map(([time, anchor]) =>
    shape("text", { x: x(time), y: height - 4, "text-anchor": anchor }, new Date(time).toLocaleTimeString()));
  const paths = series.map(([, field, style]) => {
    const known = rows.filter((row) => typeof row[field] === "number");
    const isJoined = (/** @type {number} */ place) => place > 0 && known[place].time - known[place - 1].time <= GAP_MS;
    return styled(shape("path", { d: known.map((row, place) => `${isJoined(place) ? "L" : "M"}${x(row.time)} ${y(row[field])}h0`).join("") }), style);
  });
  const shaded = incomplete && incomplete.until > first ? [incomplete] : [];
  const shades = shaded.map(({ until }) => shape("rect", { x: left, y: top, width: x(Math.min(until, last)) - left, height: bottom - top }));
  const [legend, marker] = [element("div", { className: "legend" }), shape("line", { y1: top, y2: bottom, class: "marker" })];
  const showValues = (/** @type {Row} */ row) => {
    const values = series.map(([title, field, style]) =>
      element("span", {}, styled(element("span", {}, "● "), style), `${title}: ${typeof row[field] === "number" ? format(row[field]) : "–"}`));
    legend.replaceChildren(...values, element("span", { className: "age" }, `at ${new Date(row.time).toLocaleTimeString()}`));
    for (const end of ["x1", "x2"]) marker.setAttribute(end, String(x(row.time)));
  };
  const box = { viewBox: `0 0 ${width} ${height}`, class: "chart", role: "img", "aria-label": "A chart over time" };
  const chart = shape("svg", box, ...shades, ...grid, ...times, ...paths, marker);
  chart.onpointermove = ({ clientX }) => {
    const bounds = chart.getBoundingClientRect();
    const distance = (/** @type {Row} */ row) => Math.abs(x(row.time) - ((clientX - bounds.left) * width) / bounds.width);
    showValues(rows.reduce((nearest, row) => (distance(row) < distance(nearest) ? row : nearest)));
  };
  chart.onpointerleave = () => showValues(latest);
  showValues(latest);
  return element("div", {}, chart, legend, ...shaded.map(({ reason }) => note(reason)));
}
