// The ring and the line charts, as SVG.

import { element, percent } from "./parts.js";

/** The colours of the first nodes. They differ in hue and in lightness, and suit both themes. */
const NODE_COLOURS = ["#1f6fd0", "#e69f00", "#009e73", "#d9539b", "#7fcdf0", "#8c5a2b", "#9a7be8", "#b5c92e"];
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
    const start = tokens.at(place - 1).at - (place === 0 ? 1 : 0);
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
  return [1, 2, 5, 10].map((factor) => factor * power).find((round) => round >= value);
}

/**
 * @param {any[]} rows In order of their `time`.
 * @param {[string, string, string][]} series Each with its title, field and class.
 * @param {(value: number) => string} format
 * @returns {HTMLElement}
 */
export function lines(rows, series, format) {
  if (rows.length < 2) return element("p", { className: "note" }, "The chart appears when the nodes have run for half a minute.");
  const [width, height, left, top, bottom] = [Math.min(600, innerWidth - 50), 190, 62, 8, 168];
  const [first, last] = [rows[0].time, rows.at(-1).time];
  const highest = roundUp(Math.max(1, ...rows.flatMap((row) => series.map(([, field]) => row[field] ?? 0))));
  const x = (time) => left + ((width - left - 2) * (time - first)) / (last - first);
  const y = (value) => bottom - ((bottom - top) * value) / highest;
  const grid = [0, highest / 2, highest].flatMap((value) => [
    shape("line", { x1: left, x2: width, y1: y(value), y2: y(value) }),
    shape("text", { x: left - 6, y: y(value) + 4, "text-anchor": "end" }, format(value)),
  ]);
  const times = [[first, "start"], [last, "end"]].map(([time, anchor]) =>
    shape("text", { x: x(time), y: height - 4, "text-anchor": anchor }, new Date(time).toLocaleTimeString()));
  const paths = series.map(([, field, className]) => {
    const known = rows.filter((row) => row[field] !== null);
    const isJoined = (place) => place > 0 && known[place].time - known[place - 1].time <= GAP_MS;
    const steps = known.map((row, place) => `${isJoined(place) ? "L" : "M"}${x(row.time)} ${y(row[field])}h0`);
    return shape("path", { d: steps.join(""), class: className });
  });
  const [legend, marker] = [element("div", { className: "legend" }), shape("line", { y1: top, y2: bottom, class: "marker" })];
  const showValues = (row) => {
    const values = series.map(([title, field, className]) => element("span", { className }, `● ${title}: ${row[field] === null ? "–" : format(row[field])}`));
    legend.replaceChildren(...values, element("span", { className: "age" }, `at ${new Date(row.time).toLocaleTimeString()}`));
    for (const end of ["x1", "x2"]) marker.setAttribute(end, x(row.time));
  };
  const box = { viewBox: `0 0 ${width} ${height}`, class: "chart", role: "img", "aria-label": "A chart over time" };
  const chart = shape("svg", box, ...grid, ...times, ...paths, marker);
  chart.onpointermove = ({ clientX }) => {
    const bounds = chart.getBoundingClientRect();
    const distance = (row) => Math.abs(x(row.time) - ((clientX - bounds.left) * width) / bounds.width);
    showValues(rows.reduce((nearest, row) => (distance(row) < distance(nearest) ? row : nearest)));
  };
  chart.onpointerleave = () => showValues(rows.at(-1));
  showValues(rows.at(-1));
  return element("div", {}, legend, chart);
}
