// Shows what a statement has returned, or why it has failed.

import { ask } from "../api.js";
import { counted, duration, element, note, problem } from "../parts.js";
import { sortTables, table } from "../table.js";
import { mayHavePassword } from "./history.js";

/** @typedef {import("../api.js").Row} Row */

/** Longer than a change of the schema can take. */
const TIMEOUT_MS = 90000;
const SHELL_COMMAND = /^(capture|clear|copy|exit|expand|format|help|login|paging|quit|sample|serial|source|tracing)\b/i;

/** Runs one statement with the permissions of the reader's role. @type {(request: Row) => Promise<Row>} */
export const runStatement = (request) => ask("console", request, TIMEOUT_MS);

/** The result of DESCRIBE, without the options that are at their default. @type {(described: Row[]) => (Node|string)[]} */
function schemaText(described) {
  const [brief, whole] = ["brief", "whole"].map((form) => described.map((statement) => statement[form]).join("\n\n"));
  const all = element("details", {}, element("summary", {}, "With all options"), element("pre", {}, whole));
  return [element("pre", {}, brief), brief === whole ? "" : all];
}

/** @type {(answer: Row) => HTMLElement} */
export function rowsTable({ columns, rows }) {
  /** @type {(column: Row, place: number) => import("../table.js").Column} */
  const column = ({ name, type }, place) => [element("span", {}, name, element("small", {}, type)), (row) => row[place] ?? element("i", {}, "null"), "code"];
  const shown = element("div", { className: "result" }, rows.length ? table(columns.map(column), rows, "") : "");
  sortTables(shown);
  return shown;
}

/** @type {(answer: Row) => (Node|string)[]} */
export function result(answer) {
  const { columns, rows, described, has_more: hasMore, elapsed_us: elapsed, warnings = [] } = answer;
  const notes = warnings.map((/** @type {string} */ warning) => problem(`Warning: ${warning}`));
  if (!columns) return [element("p", { className: "note good" }, `Done in ${duration(elapsed)}.`), ...notes];
  const more = hasMore ? " There may be more: use the shell for all of them." : "";
  return [...(described ? schemaText(described) : [rowsTable(answer)]), note(`${counted(rows.length, "row")} in ${duration(elapsed)}.${more}`), ...notes];
}

/** The message, the line with the wrong word, and the advice. @type {(error: unknown, statement: string) => Node[]} */
export function failure(error, statement) {
  const command = statement.match(SHELL_COMMAND)?.[0];
  if (command) return [problem(`${command.toUpperCase()} is a command of starling shell. The console runs only CQL.`)];
  const cause = /** @type {Row|undefined} */ (error instanceof Error ? error.cause : undefined);
  const parts = [problem(error)];
  if (Number.isInteger(cause?.at) && !mayHavePassword(statement)) {
    const before = [...statement].slice(0, cause?.at).join("");
    const [, word, rest] = statement.slice(before.length).match(/^(\w+|.?)(.*)/u) ?? ["", "", ""];
    parts.push(element("pre", {}, before.slice(before.lastIndexOf("\n") + 1).slice(-80), element("mark", {}, word || " "), rest.slice(0, 80)));
  }
  return cause?.advice ? [...parts, element("p", {}, cause.advice)] : parts;
}
