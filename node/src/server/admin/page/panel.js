// A panel: a titled box that loads its own figures.

import { askAll } from "./api.js";
import { silentNodes } from "./banner.js";
import { age, element, sortTables } from "./parts.js";

/**
 * `load` returns the panel's content, the nodes that it has asked, and a new title if it has one. `action` is a button's text and work.
 * @typedef {{title: string, note?: string, size?: string, action?: [string, () => Promise<any>], load: () => Promise<[Node, import("./api.js").NodeAnswer[]?, string?]>}} Panel
 */

/** @type {(title: string, path: string, draw: (nodes: import("./api.js").NodeAnswer[]) => Node|Promise<Node>, more?: object) => Panel} */
export function ofAllNodes(title, path, draw, more = {}) {
  /** @type {(hostId?: string) => ReturnType<Panel["load"]>} With a host id, the panel shows only that node. */
  const load = async (hostId) => {
    const nodes = (await askAll(path)).filter((node) => !hostId || node.hostId === hostId);
    return [await draw(nodes), nodes];
  };
  return { title, load, ...more };
}

/** @type {(node: import("./api.js").NodeAnswer) => HTMLElement} */
function silence({ address, error, at }) {
  const since = at ? ["Its figures are from ", age(at), "."] : ["Its figures are missing."];
  return element("p", { className: "problem" }, `${address}: ${error}. `, ...since);
}

/** @type {(node: import("./api.js").NodeAnswer) => boolean} */
const needsMention = ({ hostId, error }) => Boolean(error) && error !== "it is down" && !silentNodes.has(hostId);

/**
 * A panel keeps its last content when an update fails, and its age tells how old that is.
 * @param {Panel} panel
 * @param {() => void} refreshAll
 * @returns {{section: HTMLElement, update: () => Promise<void>}}
 */
export function makePanel({ title, note, size, action, load }, refreshAll) {
  const [body, problems] = [element("div", {}, element("p", { className: "note" }, "Loading…")), element("div")];
  const [updated, applyOrder] = [element("span", { className: "age" }), sortTables(body)];
  const name = element("h2", {}, title);
  let isLoading = false;
  const update = async () => {
    // An update would undo the reader's selection, or remove the values under the pointer.
    const isInUse = body.querySelector(".chart:hover") || (!getSelection().isCollapsed && body.contains(getSelection().anchorNode));
    if (isLoading || isInUse) return;
    isLoading = true;
    try {
      const [content, nodes = [], newTitle = title] = await load();
      if (newTitle !== name.textContent) name.textContent = newTitle;
      const scrolled = body.firstChild.scrollLeft;
      body.replaceChildren(content);
      applyOrder();
      content.scrollLeft = scrolled;
      updated.replaceChildren("Updated ", age(Date.now()));
      problems.replaceChildren(...nodes.filter(needsMention).map(silence));
    } catch (error) {
      if (!updated.hasChildNodes()) body.replaceChildren(element("div"));
      problems.replaceChildren(element("p", { className: "problem" }, error.message));
    }
    isLoading = false;
  };
  const heading = element("div", { className: "title" }, name, updated);
  if (action) {
    const button = element("button", {}, action[0]);
    button.onclick = async () => {
      button.disabled = true;
      // The update that follows shows any error.
      await action[1]().catch(() => {});
      button.disabled = false;
      refreshAll();
    };
    heading.append(button);
  }
  return { section: element("section", { className: size ?? "" }, heading, body, element("p", { className: "note" }, note ?? ""), problems), update };
}
