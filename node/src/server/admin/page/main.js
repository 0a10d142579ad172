// Shows the view that the URL names, and keeps its panels current while the page is visible.

import { updateBanner } from "./banner.js";
import { makeConsole } from "./console/console.js";
import { makePanel } from "./panel.js";
import { element, updateAges } from "./parts.js";
import { clients } from "./views/clients.js";
import { events } from "./views/events.js";
import { maintenance } from "./views/maintenance.js";
import { nodeView } from "./views/node.js";
import { overview } from "./views/overview.js";
import { requests } from "./views/requests.js";
import { settings } from "./views/settings.js";
import { streams } from "./views/streams.js";
import { tableView } from "./views/table.js";
import { tables } from "./views/tables.js";

const REFRESH_MS = 5000;
/** @type {Record<string, import("./panel.js").Panel[]>} */
const PANELS = {
  Overview: overview, Tables: tables, Requests: requests, Clients: clients, Streams: streams, Maintenance: maintenance, Settings: settings,
  Events: [events],
};
const NAMES = [...Object.keys(PANELS), "Console"];
const cqlConsole = makeConsole();
/** @type {(() => Promise<void>)[]} Each updates one panel of the present view. */
let updates = [];

function refresh() {
  if (!document.hidden) [updateBanner, ...updates].forEach((update) => update());
}

/** @returns {[string, import("./panel.js").Panel[]?]} The name of the tab, and the panels. The console has none. */
function chosenView() {
  const [view, first, second] = location.hash.slice(1).split("/");
  if (view === "node" && first) return ["Overview", nodeView(first)];
  if (view === "table" && second) return ["Tables", tableView(first, second, cqlConsole.open)];
  const name = NAMES.find((name) => name.toLowerCase() === view) ?? NAMES[0];
  return [name, PANELS[name]];
}

function showView() {
  const [shown, panels] = chosenView();
  const link = (/** @type {string} */ name) => element("a", { href: `#${name.toLowerCase()}`, ariaCurrent: name === shown ? "page" : null }, name);
  document.querySelector("nav")?.replaceChildren(...NAMES.map(link));
  const made = panels?.map((panel) => makePanel(panel, refresh));
  updates = made?.map(({ update }) => update) ?? [cqlConsole.update];
  document.querySelector("main")?.replaceChildren(...(made?.map(({ section }) => section) ?? cqlConsole.sections));
  refresh();
}

addEventListener("hashchange", showView);
document.addEventListener("visibilitychange", refresh);
setInterval(refresh, REFRESH_MS);
setInterval(updateAges, 1000);
showView();
