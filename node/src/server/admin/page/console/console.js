// The console: an editor for scripts of CQL, their results, and the schema.

import { ask } from "../api.js";
import { element } from "../parts.js";
import { makeEditor } from "./editor.js";
import { examples } from "./examples.js";
import { loadHistory, remember } from "./history.js";
import { makeSchemaList } from "./schema.js";
import { LEVELS, runScript } from "./script.js";

const PLACEHOLDER = "SELECT cluster_name, release_version FROM system.local;";
const KEYS = "Ctrl+Enter runs. Tab completes. Ctrl+Space lists what can follow.";

/** A menu whose first entry is its title. @type {(title: string, choose: (index: number) => void) => [HTMLElement, (entries: string[]) => void]} */
function makeMenu(title, choose) {
  const menu = element("select", { className: "menu", ariaLabel: title });
  menu.onchange = () => {
    if (menu.selectedIndex > 0) choose(menu.selectedIndex - 1);
    menu.selectedIndex = 0;
  };
  const list = (/** @type {string[]} */ entries) => {
    menu.replaceChildren(...[title, ...entries].map((entry) => element("option", {}, entry.slice(0, 100))));
    menu.disabled = !entries.length;
  };
  return [menu, list];
}

/** Three, or fewer if a datacenter has fewer nodes. @returns {Promise<number>} */
async function fittingReplicas() {
  /** @type {{nodes: {datacenter: string}[]}} */
  const { nodes } = await ask("status");
  return Math.min(3, ...[...Map.groupBy(nodes, (node) => node.datacenter).values()].map((members) => members.length));
}

/** @type {(title: string, size: string, ...content: Node[]) => HTMLElement} */
const section = (title, size, ...content) => element("section", { className: size }, element("div", { className: "title" }, element("h2", {}, title)), ...content);

/** `open` shows the console, with a statement in its editor. @returns {{sections: HTMLElement[], update: () => Promise<void>, open: (statement: string) => void}} */
export function makeConsole() {
  /** @type {import("./script.js").Session} */
  const session = { keyspace: null, consistency: "LOCAL_QUORUM", mustStop: false };
  const [run, stop] = [element("button", { className: "primary" }, "Run"), element("button", { hidden: true }, "Stop")];
  const editor = makeEditor(PLACEHOLDER, () => session.keyspace, () => run.click());
  const schema = makeSchemaList(editor.insert, editor.setText);
  const level = element("select", { ariaLabel: "Consistency level" }, ...LEVELS.map((name) => element("option", {}, name)));
  level.value = session.consistency;
  let history = loadHistory();
  const [earlier, listHistory] = makeMenu("History", (index) => editor.setText(history[index]));
  const [samples, listExamples] = makeMenu("Examples", async (index) => editor.setText(examples(await fittingReplicas())[index][1]));
  listHistory(history);
  listExamples(examples(1).map(([title]) => title));
  const [hint, status, output] = [element("span", { className: "note" }, KEYS), element("div", { role: "status" }), element("div")];
  stop.onclick = () => (session.mustStop = true);
  run.onclick = async () => {
    const script = editor.input.value.trim() ? editor.input.value : PLACEHOLDER;
    [run.disabled, stop.hidden] = [true, false];
    history = remember(history, script);
    listHistory(history);
    await runScript(script, Object.assign(session, { consistency: level.value, mustStop: false }), status, output);
    level.value = session.consistency;
    if (session.keyspace) hint.textContent = `Keyspace: ${session.keyspace}`;
    [run.disabled, stop.hidden] = [false, true];
    schema.update();
  };
  const open = (/** @type {string} */ statement) => {
    editor.input.value = statement;
    location.hash = "#console";
  };
  const controls = element("div", { className: "controls" }, run, level, samples, earlier, stop, hint);
  const sections = [section("Console", "three-quarters", editor.box, controls, status, output), section("Schema", "quarter beside", schema.list)];
  return { sections, update: schema.update, open };
}
