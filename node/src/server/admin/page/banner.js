// The top of every view: the cluster's name, and the answer to "is anything wrong, and where?".

import { ask, askAll } from "./api.js";
import { age, element, nodeLink } from "./parts.js";

/** Further problems are folded away. */
const PROBLEMS_SHOWN = 6;
let isUnfolded = false;

/** The host ids of the nodes that the banner names as down or silent. Panels do not repeat them. @type {Set<string>} */
export const silentNodes = new Set();

/** The problems of all nodes, each once, and the worst first. @type {(nodes: import("./api.js").NodeAnswer[]) => any[]} */
function problemsOf(nodes) {
  const reported = nodes.filter((node) => !node.error).flatMap((node) => node.answer.problems);
  const problems = [...new Map(reported.map((problem) => [problem.summary, problem])).values()];
  silentNodes.clear();
  for (const { hostId, address, error, at } of nodes.filter((node) => node.error)) {
    silentNodes.add(hostId);
    const known = problems.find((problem) => problem.host_id === hostId);
    const figures = at ? [" Its figures are from ", age(at), "."] : [" Its figures are missing."];
    if (known) known.figures = figures;
    else problems.push({ summary: `Node ${address} sends no report`, detail: `The reason: ${error}.`, severity: "warning", host_id: hostId, figures });
  }
  return problems.sort((a, b) => a.severity.localeCompare(b.severity));
}

/** @type {(problem: any) => HTMLElement} */
function line({ summary, detail, severity, host_id: hostId, manual, figures = [] }) {
  // The path is made relative, because a proxy may serve the page below a prefix.
  const help = manual ? [" ", element("a", { href: `.${manual}` }, "Read what to do.")] : [];
  return element("li", { className: severity }, element("b", {}, hostId ? nodeLink(hostId, summary) : summary), `. ${detail}`, ...figures, ...help);
}

/** @type {(problems: any[], nodesUp: string) => [string, ...Node[]]} The banner's class and content. */
function verdict(problems, nodesUp) {
  if (!problems.length) return ["good", element("h2", {}, `No problems found. ${nodesUp}`)];
  const title = `${problems.length} ${problems.length === 1 ? "problem" : "problems"}. ${nodesUp}`;
  const [shown, rest] = [problems.slice(0, PROBLEMS_SHOWN), problems.slice(PROBLEMS_SHOWN)].map((part) => part.map(line));
  const ontoggle = (event) => (isUnfolded = event.target.open);
  const more = element("details", { open: isUnfolded, ontoggle }, element("summary", {}, `${rest.length} more`), element("ul", {}, ...rest));
  return [problems[0].severity, element("h2", {}, title), element("ul", {}, ...shown), rest.length ? more : ""];
}

/** @returns {Promise<[string, ...Node[]]>} */
async function load() {
  const [status, info, nodes] = await Promise.all([ask("status"), ask("info"), askAll("health")]);
  const name = status.cluster?.name ?? "No cluster yet";
  document.getElementById("cluster").textContent = name;
  document.getElementById("version").textContent = `version ${info.version}`;
  document.title = name.includes("Starling") ? name : `${name} – Starling`;
  if (!status.cluster) return ["warning", element("h2", {}, `This node belongs to no cluster yet: ${status.waiting_for}`)];
  const up = status.nodes.filter((node) => node.state.startsWith("U")).length;
  return verdict(problemsOf(nodes), `${up} of ${status.nodes.length} nodes up.`);
}

/** @returns {Promise<void>} */
export async function updateBanner() {
  const [className, ...content] = await load().catch((error) => ["critical", element("h2", {}, error.message)]);
  Object.assign(document.getElementById("health"), { className }).replaceChildren(...content);
}
