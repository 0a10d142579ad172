// The console's text area, with a menu of completions. The node finds them, as the shell does.

import { ask } from "../api.js";
import { element } from "../parts.js";

/** The menu opens when the reader has not typed for this long. */
const PAUSE_MS = 120;

/** Replaces a part of the text. Unlike `setRangeText`, this can be undone. @type {(input: HTMLTextAreaElement, from: number, to: number, text: string) => void} */
function replace(input, from, to, text) {
  input.focus();
  input.setSelectionRange(from, to);
  document.execCommand("insertText", false, text);
}

/** Puts the menu below a character. A hidden copy of the text shows where that is. @type {(menu: HTMLElement, input: HTMLTextAreaElement, offset: number) => void} */
function place(menu, input, offset) {
  const mark = element("span", {}, input.value.slice(offset, input.selectionStart) || ".");
  const copy = element("div", { className: "copy" }, input.value.slice(0, offset), mark);
  copy.style.width = `${input.clientWidth}px`;
  input.after(copy);
  menu.style.top = `${mark.offsetTop + mark.offsetHeight + 4 - input.scrollTop}px`;
  menu.style.left = `${Math.max(0, Math.min(mark.offsetLeft - 8, input.clientWidth - menu.offsetWidth))}px`;
  copy.remove();
}

class Completions {
  menu = element("ul", { id: "completions", role: "listbox", hidden: true });
  /** The offset of the word that is completed. */
  start = 0;
  chosen = 0;
  /** Enter begins a new line, unless the reader has asked for the menu or moved in it. */
  takesEnter = false;
  /** Counts the changes of the text, so that a late answer is ignored. */
  version = 0;
  /** Whether the reader has typed a letter whose completions have not arrived yet. */
  isPending = false;

  /** @param {HTMLTextAreaElement} input @param {() => string|null} keyspace */
  constructor(input, keyspace) {
    this.input = input;
    this.keyspace = keyspace;
    // The text area keeps the focus.
    this.menu.onmousedown = (event) => event.preventDefault();
  }

  close() {
    this.version += 1;
    this.isPending = false;
    this.menu.hidden = true;
    this.input.removeAttribute("aria-activedescendant");
  }

  /** @param {boolean} isAskedFor */
  async open(isAskedFor) {
    const [{ value, selectionStart: cursor }, version] = [this.input, this.version];
    const request = { before: value.slice(0, cursor), after: value.slice(cursor), keyspace: this.keyspace() };
    // If the node does not answer, the banner says so.
    /** @type {{typed: string, words: string[]}} */
    const { typed, words } = await ask("console/complete", request).catch(() => ({ typed: "", words: [] }));
    if (version !== this.version) return;
    this.isPending = false;
    if (cursor !== this.input.selectionStart || words.every((word) => word.trim() === typed)) return;
    Object.assign(this, { start: cursor - typed.length, takesEnter: isAskedFor });
    this.menu.replaceChildren(...words.map((word, index) => element("li", { id: `completion-${index}`, role: "option", onclick: () => this.accept(index) }, word)));
    this.menu.hidden = false;
    place(this.menu, this.input, this.start);
    this.choose(0);
    if (isAskedFor && words.length === 1) this.accept(0);
  }

  /** @param {number} index */
  choose(index) {
    const items = [...this.menu.children];
    this.chosen = (index + items.length) % items.length;
    items.forEach((item, place) => (item.ariaSelected = String(place === this.chosen)));
    items[this.chosen].scrollIntoView({ block: "nearest" });
    this.input.setAttribute("aria-activedescendant", items[this.chosen].id);
  }

  /** @param {number} index */
  accept(index) {
    const word = this.menu.children[index].textContent;
    replace(this.input, this.start, this.input.selectionStart, word);
    // A keyspace is followed by its tables.
    if (!word.endsWith(".")) this.close();
  }

  /** @param {KeyboardEvent} event @returns {boolean} Whether the key was meant for the menu. */
  takeKey({ key, ctrlKey, shiftKey }) {
    if ((key === " " && ctrlKey) || (key === "Tab" && !shiftKey && this.isPending)) {
      this.close();
      this.open(true);
    } else if (this.menu.hidden) return false;
    else if (key === "ArrowDown" || key === "ArrowUp") {
      this.takesEnter = true;
      this.choose(this.chosen + (key === "ArrowDown" ? 1 : -1));
    } else if ((key === "Tab" && !shiftKey) || (key === "Enter" && this.takesEnter)) this.accept(this.chosen);
    else {
      this.close();
      return key === "Escape";
    }
    return true;
  }

  onInput() {
    this.close();
    const [version, last] = [this.version, this.input.value[this.input.selectionStart - 1] ?? ""];
    this.isPending = /[\w."]/.test(last);
    if (this.isPending) setTimeout(() => version === this.version && this.open(false), PAUSE_MS);
  }
}

/**
 * @param {string} placeholder
 * @param {() => string|null} keyspace The keyspace in use.
 * @param {() => void} run
 * @returns {{box: HTMLElement, input: HTMLTextAreaElement, setText: (text: string) => void, insert: (text: string) => void}}
 */
export function makeEditor(placeholder, keyspace, run) {
  const input = element("textarea", { rows: 9, spellcheck: false, autocapitalize: "off", placeholder, ariaLabel: "Statements", ariaAutoComplete: "list" });
  const completions = new Completions(input, keyspace);
  input.setAttribute("aria-controls", completions.menu.id);
  input.oninput = () => completions.onInput();
  input.onblur = input.onpointerdown = () => completions.close();
  input.onkeydown = (event) => {
    const isRun = event.key === "Enter" && (event.ctrlKey || event.metaKey);
    if (isRun) {
      completions.close();
      run();
    }
    if (isRun || completions.takeKey(event)) event.preventDefault();
  };
  /** @type {(from: number, to: number, text: string) => void} */
  const write = (from, to, text) => {
    replace(input, from, to, text);
    completions.close();
  };
  return {
    box: element("div", { className: "editor" }, input, completions.menu),
    input,
    setText: (text) => write(0, input.value.length, text),
    insert: (text) => write(input.selectionStart, input.selectionEnd, text),
  };
}
