// The console's list of keyspaces, tables and columns.

import { ask } from "../api.js";
import { element, note, problem } from "../parts.js";

/** @typedef {import("../api.js").Row} Row */

/** @type {Record<string, string>} */
const COLUMN_KINDS = { partition_key: ", partition key", clustering: ", clustering", static: ", static", regular: "" };

/**
 * @param {(text: string) => void} insert Writes a name at the cursor.
 * @param {(statement: string) => void} query Replaces the script with a statement.
 * @returns {{list: HTMLElement, update: () => Promise<void>}}
 */
export function makeSchemaList(insert, query) {
  const [tree, problems] = [element("div", {}, note("Loading…")), element("div")];
  /** Whether the reader has unfolded a keyspace or a table, by its name. @type {Map<string, boolean>} */
  const choices = new Map();
  /** The content is made when it is first shown. @type {(key: string, title: (Node|string)[], content: () => Node[], isOpen?: boolean) => HTMLElement} */
  const folded = (key, title, content, isOpen = false) => {
    const details = element("details", { open: choices.get(key) ?? isOpen }, element("summary", {}, ...title));
    const fill = () => details.open && details.children.length === 1 && details.append(...content());
    details.ontoggle = () => {
      choices.set(key, details.open);
      fill();
    };
    fill();
    return details;
  };
  /** @type {(column: Row) => HTMLElement} */
  const column = ({ name, cql, type, kind }) =>
    element("div", {}, element("button", { title: "Insert the name", onclick: () => insert(cql) }, name), " ", element("small", {}, type + COLUMN_KINDS[kind]));
  /** @type {(table: Row) => HTMLElement} */
  const table = ({ name, cql, kind, columns }) => {
    const select = element("button", { className: "select", onclick: () => query(`SELECT * FROM ${cql} LIMIT 100;`) }, "Write a SELECT");
    return folded(cql, [name, element("small", {}, kind === "table" ? "" : ` ${kind}`)], () => [...columns.map(column), select]);
  };
  /** @type {(keyspace: Row) => HTMLElement} */
  const keyspace = ({ name, tables, is_system: isSystem }) =>
    folded(name, [element(isSystem ? "span" : "b", {}, name)], () => (tables.length ? tables.map(table) : [note("No tables.")]), !isSystem && tables.length < 20);
  let shown = "";
  const update = async () => {
    try {
      /** @type {{keyspaces: Row[]}} */
      const { keyspaces } = await ask("schema/names");
      const text = JSON.stringify(keyspaces);
      if (text !== shown) tree.replaceChildren(...keyspaces.toSorted((a, b) => a.is_system - b.is_system).map(keyspace));
      shown = text;
      problems.replaceChildren();
    } catch (error) {
      if (!shown) tree.replaceChildren();
      problems.replaceChildren(problem(error));
    }
  };
  return { list: element("div", { className: "schema" }, tree, problems), update };
}
