// Runs the statements of a script one after the other, and stops at the first error.

import { ask } from "../api.js";
import { counted, element, note, problem } from "../parts.js";
import { mayHavePassword } from "./history.js";
import { failure, result, runStatement } from "./result.js";

/** @typedef {{text: string, line: number}} Statement */
/** What lasts from one statement to the next. @typedef {{keyspace: string|null, consistency: string, mustStop: boolean}} Session */

export const LEVELS = ["ONE", "LOCAL_ONE", "QUORUM", "LOCAL_QUORUM", "EACH_QUORUM", "ALL", "SERIAL", "LOCAL_SERIAL"];
const CONSISTENCY = /^consistency\b\s*(.*)/is;
const DESTRUCTIVE = /^(drop|truncate)\b/i;
/** The results of earlier statements are removed. */
const RESULTS_MAX = 100;
const ECHO_CHARS_MAX = 200;

/** The beginning of a statement, on one line. @type {(text: string) => string} */
function brief(text) {
  const line = text.replace(/\s+/g, " ");
  if (mayHavePassword(line)) return `${line.match(/^\w* ?\w*/)?.[0]} …`;
  return line.length > ECHO_CHARS_MAX ? `${line.slice(0, ECHO_CHARS_MAX)} …` : line;
}

/** @type {(statements: Statement[]) => boolean} */
function isConfirmed(statements) {
  const destructive = statements.filter(({ text }) => DESTRUCTIVE.test(text)).map(({ text }) => brief(text));
  return !destructive.length || confirm(`This deletes data. Run it?\n\n${destructive.join("\n")}`);
}

/** Runs a statement, or the shell's command CONSISTENCY. @type {(text: string, session: Session) => Promise<(Node|string)[]>} */
async function runOne(text, session) {
  const command = text.match(CONSISTENCY);
  if (command) {
    const level = command[1].toUpperCase() || session.consistency;
    if (!LEVELS.includes(level)) throw new Error(`The console has these consistency levels: ${LEVELS.join(", ")}.`);
    session.consistency = level;
    return [note(`The consistency level is ${level}.`)];
  }
  const answer = await runStatement({ statement: text, consistency: session.consistency, keyspace: session.keyspace });
  session.keyspace = answer.keyspace ?? session.keyspace;
  return result(answer);
}

/**
 * @param {Statement[]} statements
 * @param {Session} session
 * @param {HTMLElement} status Says how far the script has come.
 * @param {HTMLElement} output
 * @returns {Promise<void>}
 */
async function runAll(statements, session, status, output) {
  output.replaceChildren();
  for (const [done, { text, line }] of statements.entries()) {
    const progress = `${done} of ${counted(statements.length, "statement")}`;
    if (session.mustStop) return status.replaceChildren(problem(`Stopped before line ${line}, after ${progress}.`));
    status.replaceChildren(element("p", {}, `Running line ${line}, after ${progress}…`));
    const echo = element("div", { className: "echo" }, element("small", {}, `Line ${line}`), element("code", {}, brief(text)));
    const entry = element("div", { className: "entry" }, echo);
    output.append(entry);
    if (output.children.length > RESULTS_MAX) output.children[0].remove();
    try {
      entry.append(...(await runOne(text, session)));
    } catch (error) {
      entry.append(...failure(error, text));
      const left = statements.length - done - 1;
      const skipped = left ? ` The ${left === 1 ? "statement" : counted(left, "statement")} after it did not run.` : "";
      return status.replaceChildren(problem(`The statement on line ${line} failed.${skipped}`));
    }
  }
  const omitted = statements.length > RESULTS_MAX ? ` These are the last ${RESULTS_MAX} results.` : "";
  status.replaceChildren(element("p", { className: "good" }, `Ran ${counted(statements.length, "statement")}.${omitted}`));
}

/** @type {(script: string, session: Session, status: HTMLElement, output: HTMLElement) => Promise<void>} */
export async function runScript(script, session, status, output) {
  try {
    const { statements } = await ask("console/split", { script });
    if (isConfirmed(statements)) await runAll(statements, session, status, output);
  } catch (error) {
    output.replaceChildren();
    status.replaceChildren(problem(error), problem("No statement has run."));
  }
}
