// The console: runs one statement, and shows the first page of its result.

import { ask } from "./api.js";
import { duration, element, sortTables, table } from "./parts.js";

const LEVELS = ["ONE", "LOCAL_ONE", "QUORUM", "LOCAL_QUORUM", "ALL", "SERIAL"];
/** Longer than a change of the schema can take. */
const TIMEOUT_MS = 90000;
/** A statement that begins so needs a confirmation. Comments may come first. */
const DESTRUCTIVE = /^(\s|--.*\n|\/\/.*\n|\/\*[^]*?\*\/)*(drop|truncate)\b/i;
const HISTORY_MAX = 50;

/** The statements of this browser tab, newest first. They survive a reload if the browser allows it. @returns {string[]} */
function loadHistory() {
  try {
    return JSON.parse(sessionStorage.history);
  } catch {
    return [];
  }
}

/** @type {(history: string[], statement: string) => string[]} */
function remember(history, statement) {
  if (/password/i.test(statement)) return history;
  const longer = [statement, ...history.filter((earlier) => earlier !== statement)].slice(0, HISTORY_MAX);
  try {
    sessionStorage.history = JSON.stringify(longer);
  } catch {
    // The history then lasts until the next reload.
  }
  return longer;
}

/** The result of DESCRIBE, without the options that are at their default. @type {(described: any[]) => Node[]} */
function schemaText(described) {
  const [brief, whole] = ["brief", "whole"].map((form) => described.map((statement) => statement[form]).join("\n\n"));
  const all = element("details", {}, element("summary", {}, "With all options"), element("pre", {}, whole));
  return [element("pre", {}, brief), brief === whole ? "" : all];
}

/** @type {(answer: any) => Node[]} */
function result({ columns, rows, described, has_more: hasMore, elapsed_us: elapsed, warnings = [] }) {
  const notes = warnings.map((warning) => element("p", { className: "problem" }, `Warning: ${warning}`));
  if (!columns) return [element("p", { className: "good" }, `Done in ${duration(elapsed)}.`), ...notes];
  const title = ({ name, type }) => element("span", {}, name, element("small", {}, type));
  const cells = columns.map((column, place) => [title(column), (row) => row[place] ?? element("i", {}, "null"), "code"]);
  const shown = described ? schemaText(described) : [table(cells, rows, "")];
  const more = hasMore ? " There may be more: use the shell for all of them." : "";
  return [...shown, element("p", { className: "note" }, `${rows.length} ${rows.length === 1 ? "row" : "rows"} in ${duration(elapsed)}.${more}`), ...notes];
}

/** The message, the line with the wrong word, and the advice. @type {(error: Error, statement: string) => Node[]} */
function failure({ message, cause }, statement) {
  const parts = [element("p", { className: "problem" }, message)];
  if (Number.isInteger(cause?.at) && !/password/i.test(statement)) {
    const before = [...statement].slice(0, cause.at).join("");
    const [, word, rest] = statement.slice(before.length).match(/^(\w+|.?)(.*)/u);
    parts.push(element("pre", {}, before.split("\n").at(-1).slice(-80), element("mark", {}, word || " "), rest.slice(0, 80)));
  }
  return cause?.advice ? [...parts, element("p", {}, cause.advice)] : parts;
}

/** @returns {HTMLElement} */
export function makeConsole() {
  const placeholder = "SELECT cluster_name, release_version FROM system.local";
  const input = element("textarea", { rows: 5, spellcheck: false, placeholder, ariaLabel: "Statement" });
  const level = element("select", { ariaLabel: "Consistency level" }, ...LEVELS.map((name) => element("option", {}, name)));
  level.value = "LOCAL_QUORUM";
  const [button, hint] = [element("button", {}, "Run"), element("span", { className: "note" }, "Ctrl+Enter runs the statement.")];
  const [output, earlier] = [element("div", { className: "result", role: "status" }), element("select", { ariaLabel: "History" })];
  let [keyspace, history] = [null, loadHistory()];
  const listHistory = () => {
    earlier.replaceChildren(element("option", {}, "History"), ...history.map((statement) => element("option", {}, statement.slice(0, 100))));
    earlier.disabled = !history.length;
  };
  earlier.onchange = () => {
    input.value = history[earlier.selectedIndex - 1] ?? input.value;
  };
  button.onclick = async () => {
    const statement = input.value.trim() || placeholder;
    if (DESTRUCTIVE.test(statement) && !confirm(`This deletes data. Run it?\n\n${statement}`)) return;
    button.disabled = true;
    history = remember(history, statement);
    listHistory();
    try {
      const answer = await ask("console", { statement, consistency: level.value, keyspace }, TIMEOUT_MS);
      keyspace = answer.keyspace ?? keyspace;
      if (keyspace) hint.textContent = `Keyspace: ${keyspace}`;
      const shown = element("div", {}, ...result(answer));
      sortTables(shown);
      output.replaceChildren(shown);
    } catch (error) {
      output.replaceChildren(...failure(error, statement));
    }
    button.disabled = false;
  };
  input.onkeydown = (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) button.click();
  };
  listHistory();
  const title = element("div", { className: "title" }, element("h2", {}, "Console"));
  return element("section", {}, title, input, element("div", { className: "controls" }, button, level, earlier, hint), output);
}
