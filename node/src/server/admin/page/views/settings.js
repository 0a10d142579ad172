// The settings that can be changed while the nodes run, and the requests that have violated a guardrail.

import { ask, merge, rowsOf } from "../api.js";
import { ofAllNodes } from "../panel.js";
import { count, element } from "../parts.js";
import { table } from "../table.js";

/** @typedef {import("../table.js").Column} Column */
/** @typedef {import("../api.js").NodeAnswer} NodeAnswer */
/** @typedef {import("../api.js").Row} Row */

/** What a guardrail does, by the end of its name. */
const GUARDRAILS = Object.entries({
  guardrails_enforced: "Whether guardrails refuse requests. Otherwise they only warn.",
  _no_retry_roles: "The roles whose drivers get an error that they do not retry, if the role exceeds a rate limit.",
  _warn_threshold: "Guardrail: a request beyond this bound gets a warning.",
  _fail_threshold: "Guardrail: a request beyond this bound is refused.",
  _warned: "Guardrail: a request at one of these levels gets a warning.",
  _disallowed: "Guardrail: a request at one of these levels is refused.",
  _enabled: "Guardrail: whether statements may use this feature.",
});

/** A long name may be broken only after an underscore. @type {(name: string) => HTMLElement} */
const breakable = (name) => element("code", {}, ...name.split(/(?<=_)/).flatMap((part) => [part, element("wbr")]));

/** Shows Markdown's code spans as code, and links as their text. @type {(text: string) => (Node|string)[]} */
const prose = (text) => text.replace(/\[([^\]]*)\]\([^)]*\)/g, "$1").split("`").map((part, place) => (place % 2 ? breakable(part) : part));

/** @type {(nodes: NodeAnswer[]) => Promise<HTMLElement>} */
async function settingsTable(nodes) {
  /** @type {Record<string, string>} */
  const descriptions = await ask("settings/descriptions");
  const running = nodes.filter((node) => !node.error);
  const groups = Map.groupBy(rowsOf(running), (row) => JSON.stringify([row.name, row.value, row.source]));
  /** @type {Row[]} */
  const rows = [...groups.values()].map((group) => ({ ...group[0], only: group.length < running.length && group.map((row) => row.node).join(", ") }));
  const rank = (/** @type {Row} */ row) => (row.source !== "default" ? 0 : row.name in descriptions ? 1 : 2);
  rows.sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name));
  const description = (/** @type {string} */ name) => descriptions[name] ?? GUARDRAILS.find(([end]) => name.endsWith(end))?.[1] ?? "";
  /** @type {Column[]} */
  const columns = [
    ["Setting", (row) => element("div", {}, breakable(row.name), element("small", {}, ...prose(description(row.name)))), "setting"],
    ["Value", (row) => element(row.source === "default" ? "span" : "b", {}, row.value ?? "–"), "value"],
    ["Source", (row) => element("span", {}, row.source, row.only ? element("small", {}, `only on ${row.only}`) : ""), "value"],
  ];
  return table(columns, rows, "No node has answered.");
}

export const settings = [
  ofAllNodes("Guardrail violations", "settings/sources", (nodes) => {
    const rows = merge(rowsOf(nodes, "violations"), { by: ["guardrail", "outcome"], sum: ["count"] });
    return table([["Guardrail", "guardrail", "code"], ["Outcome", "outcome"], ["Requests", "count", count]], rows, "No request has violated a guardrail.");
  }, { note: "Since each node's start. Unenforced requests will be refused once guardrails_enforced is true." }),
  ofAllNodes("Settings", "settings/sources", settingsTable, {
    hasFilter: true,
    lead: "These can be changed while the nodes run. Changed settings come first and guardrails last, each by name.",
  }),
];
