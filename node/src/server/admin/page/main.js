// Shows the view that the URL names, and keeps its panels current while the page is visible.

import { updateBanner } from "./banner.js";
import { makeConsole } from "./console.js";
import { nodeView, tableView } from "./details.js";
import { events } from "./events.js";
import { makePanel } from "./panel.js";
import { element, updateAges } from "./parts.js";
import { VIEWS } from "./views.js";

const REFRESH_MS = 5000;
const PANELS = { ...VIEWS, Events: [events] };
const NAMES = [...Object.keys(PANELS), "Console"];
const consoleSection = makeConsole();
/** @type {(() => Promise<void>)[]} Each updates one panel of the present view. */
let updates = [];

function refresh() {
  if (!document.hidden) [updateBanner, ...updates].forEach((update) => update());
}

/** @returns {[string, import("./panel.js").Panel[]?]} The name of the tab, and the panels. The console has none. */
function chosenView() {
  const [view, first, second] = location.hash.slice(1).split("/");
  if (view === "node" && first) return ["Overview", nodeView(first)];
  if (view === "table" && second) return ["Tables", tableView(first, second)];
  const name = NAMES.find((name) => name.toLowerCase() === view) ?? NAMES[0];
  return [name, PANELS[name]];
}

function showView() {
  const [shown, panels] = chosenView();
  const link = (name) => element("a", { href: `#${name.toLowerCase()}`, ariaCurrent: name === shown ? "page" : null }, name);
  document.querySelector("nav").replaceChildren(...NAMES.map(link));
  const made = panels?.map((panel) => makePanel(panel, refresh));
  updates = made?.map(({ update }) => update) ?? [];
  document.querySelector("main").replaceChildren(...(made?.map(({ section }) => section) ?? [consoleSection]));
  refresh();
}

addEventListener("hashchange", showView);
document.addEventListener("visibilitychange", refresh);
setInterval(refresh, REFRESH_MS);
setInterval(updateAges, 1000);
showView();
