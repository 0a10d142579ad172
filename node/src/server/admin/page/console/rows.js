// Pages through the rows of a table.

import { ask } from "../api.js";
import { count, element, note } from "../parts.js";
import { failure, rowsTable, runStatement } from "./result.js";

const PAGE_ROWS = 10;
const LEVEL = "LOCAL_QUORUM";

/**
 * If the cluster has logins, nothing is read before the reader asks for it, because the browser then asks for a password.
 * @param {string} name The table's name as it is written in CQL.
 * @param {(statement: string) => void} openConsole
 * @returns {Promise<HTMLElement>}
 */
export async function browseRows(name, openConsole) {
  const statement = `SELECT * FROM ${name}`;
  const [output, range] = [element("div"), element("span", { className: "note" })];
  const [first, next] = [element("button", {}, "Show rows"), element("button", { hidden: true }, "Next")];
  /** @type {(pagingState: string|null, skipped: number) => Promise<void>} */
  const show = async (pagingState, skipped) => {
    first.disabled = next.disabled = true;
    try {
      const page = await runStatement({ statement, consistency: LEVEL, page_size: PAGE_ROWS, paging_state: pagingState });
      const end = skipped + page.rows.length;
      output.replaceChildren(page.rows.length ? rowsTable(page) : note(page.has_more ? "This page has no rows." : `The table has no ${skipped ? "more " : ""}rows.`));
      range.textContent = page.rows.length ? `Rows ${count(skipped + 1)} to ${count(end)}, read at ${LEVEL}.` : "";
      first.textContent = skipped ? "First" : "Read again";
      Object.assign(next, { hidden: !page.has_more, onclick: () => show(page.paging_state, end) });
    } catch (error) {
      output.replaceChildren(...failure(error, statement));
      range.textContent = "";
    }
    first.disabled = next.disabled = false;
  };
  first.onclick = () => show(null, 0);
  if ((await ask("info")).needs_login) {
    range.textContent = "This needs the login of a role that may SELECT from the table.";
  } else {
    output.append(note("Loading…"));
    show(null, 0);
  }
  const query = element("button", { onclick: () => openConsole(`${statement} LIMIT 100;`) }, "Open in the console");
  return element("div", {}, output, element("div", { className: "controls" }, first, next, query, range));
}
