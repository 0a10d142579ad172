// A panel: a titled box that loads its own figures.

import { askAll, lacksRoute } from "./api.js";
import { silentNodes } from "./banner.js";
import { age, element, note, problem } from "./parts.js";
import { sortTables } from "./table.js";

/** @typedef {import("./api.js").NodeAnswer} NodeAnswer */
/** @typedef {[Element, NodeAnswer[]?, string?]} Loaded The content, the nodes that were asked, and a new title. */
/**
 * @typedef {object} Panel
 * @property {string} title
 * @property {(hostId?: string) => Promise<Loaded>} load With a host id, the panel shows only that node.
 * @property {string} [lead] Stands above the content.
 * @property {string} [note] Stands below it.
 * @property {string} [size]
 * @property {[string, () => Promise<any>]} [action] A button's text and work.
 * @property {boolean} [loadsOnce] Whether the content stays as it was when the view opened.
 * @property {boolean} [hasFilter] Whether the reader can search the rows of its table.
 */

/** @type {(title: string, path: string, draw: (nodes: NodeAnswer[], hostId?: string) => Element|Promise<Element>, more?: Partial<Panel>) => Panel} */
export function ofAllNodes(title, path, draw, more = {}) {
  /** @type {Panel["load"]} */
  const load = async (hostId) => {
    const nodes = (await askAll(path)).filter((node) => !hostId || node.hostId === hostId);
    return [await draw(nodes, hostId), nodes];
  };
  return { title, load, ...more };
}

/** @type {(node: NodeAnswer) => HTMLElement} */
function silence(node) {
  if (lacksRoute(node)) return note(`${node.address} runs an earlier release, without these figures.`);
  const since = node.at ? ["Its figures are from ", age(node.at), "."] : ["Its figures are missing."];
  return element("p", { className: "problem" }, `${node.address}: ${node.error}. `, ...since);
}

/** @type {(node: NodeAnswer) => boolean} */
const needsMention = ({ hostId, error }) => Boolean(error) && error !== "it is down" && !silentNodes.has(hostId);

/** Hides the rows that lack one of the words. @type {(body: HTMLElement, wanted: string) => void} */
function filterRows(body, wanted) {
  const words = wanted.toLowerCase().split(/\s+/);
  for (const row of body.querySelector("tbody")?.rows ?? []) row.hidden = !words.every((word) => row.textContent.toLowerCase().includes(word));
}

/** Replaces the content, and keeps what the reader has scrolled to or unfolded. @type {(body: HTMLElement, content: Element) => void} */
function replaceContent(body, content) {
  const scrolled = [...body.querySelectorAll(".scroll")].map((part) => part.scrollLeft);
  const isOpen = Boolean(body.querySelector("details")?.open);
  body.replaceChildren(content);
  body.querySelector("details")?.toggleAttribute("open", isOpen);
  body.querySelectorAll(".scroll").forEach((part, place) => (part.scrollLeft = scrolled[place] ?? 0));
}

/** An update would undo the reader's selection, or remove the values under the pointer. @type {(body: HTMLElement) => boolean} */
function isInUse(body) {
  const selection = getSelection();
  return Boolean(body.querySelector(".chart:hover") || (selection && !selection.isCollapsed && body.contains(selection.anchorNode)));
}

/**
 * A panel keeps its last content when an update fails, and its age tells how old that is.
 * @param {Panel} panel
 * @param {() => void} refreshAll
 * @returns {{section: HTMLElement, update: () => Promise<void>}}
 */
export function makePanel({ title, lead, note: remark, size, action, load, loadsOnce, hasFilter }, refreshAll) {
  const [body, problems] = [element("div", {}, note("Loading…")), element("div")];
  const [updated, applyOrder] = [element("span", { className: "age" }), sortTables(body)];
  const [name, filter] = [element("h2", {}, title), element("input", { type: "search", placeholder: "Filter", ariaLabel: `Filter ${title}` })];
  const applyFilter = () => hasFilter && filterRows(body, filter.value);
  filter.oninput = applyFilter;
  // Sorting makes new rows.
  body.addEventListener("click", applyFilter);
  let isLoading = false;
  const update = async () => {
    if (isLoading || isInUse(body) || (loadsOnce && updated.hasChildNodes())) return;
    isLoading = true;
    try {
      const [content, nodes = [], newTitle = title] = await load();
      if (newTitle !== name.textContent) name.textContent = newTitle;
      replaceContent(body, content);
      applyOrder();
      applyFilter();
      updated.replaceChildren(loadsOnce ? "" : "Updated ", loadsOnce ? "" : age(Date.now()));
      problems.replaceChildren(...nodes.filter(needsMention).map(silence));
    } catch (error) {
      if (!updated.hasChildNodes()) body.replaceChildren();
      problems.replaceChildren(problem(error));
    }
    isLoading = false;
  };
  const heading = element("div", { className: "title" }, name, hasFilter ? filter : "", updated);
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
  const texts = (/** @type {string|undefined} */ text) => (text ? [note(text)] : []);
  return { section: element("section", { className: size ?? "" }, heading, ...texts(lead), body, ...texts(remark), problems), update };
}
