// The scripts that were run in this browser tab, newest first. They survive a reload if the browser allows it.

const HISTORY_MAX = 50;

/** @type {(text: string) => boolean} */
export const mayHavePassword = (text) => /password/i.test(text);

/** @returns {string[]} */
export function loadHistory() {
  try {
    return JSON.parse(sessionStorage.history);
  } catch {
    return [];
  }
}

/** @type {(history: string[], script: string) => string[]} */
export function remember(history, script) {
  if (mayHavePassword(script)) return history;
  const longer = [script, ...history.filter((earlier) => earlier !== script)].slice(0, HISTORY_MAX);
  try {
    sessionStorage.history = JSON.stringify(longer);
  } catch {
    // The history then lasts until the next reload.
  }
  return longer;
}
