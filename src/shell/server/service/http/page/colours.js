// The colours of labels, categories and scores. They show on both light and dark backgrounds.

import { isLoggedOn } from "./api.js";

/** Grey is left to nodes without a label or value. */
const PALETTE = ["#3f7fe0", "#f08a24", "#2fa352", "#d9455f", "#9558d6", "#27bccb", "#d9c022", "#f08fcb", "#96613d", "#a3d65c", "#1c7878", "#a9b4fa"];
const GOLDEN_ANGLE_DEGREES = 137.508;

/** Gives each key the first colour that no other has. */
export class Palette {
  #slots;
  #taken;
  #next = 0;

  /** @param {[string, number][]} entries Keys that keep their colours, from `entriesOf`. */
  constructor(entries = []) {
    this.#slots = new Map(entries);
    this.#taken = new Set(this.#slots.values());
  }

  /** @type {(key: string) => string} */
  colourOf(key) {
    if (!this.#slots.has(key)) {
      while (this.#taken.has(this.#next)) this.#next++;
      this.#slots.set(key, this.#next++);
    }
    const slot = this.#slots.get(key);
    return PALETTE[slot] ?? `oklch(${[50, 65, 80][slot % 3]}% 0.12 ${(slot * GOLDEN_ANGLE_DEGREES) % 360})`;
  }

  /** @type {(keys: string[]) => [string, number][]} */
  entriesOf(keys) {
    return keys.filter((key) => this.#slots.has(key)).map((key) => [key, this.#slots.get(key)]);
  }
}

/** @type {(share: number) => string} From violet at 0 to yellow at 1, with rising lightness. */
export const gradient = (share) => `oklch(${48 + 37 * share}% 0.15 ${300 - 200 * share})`;

/** @type {<E extends HTMLElement | SVGElement>(element: E, colour: string | undefined) => E} */
export function coloured(element, colour) {
  element.classList.add("hued");
  element.style.setProperty("--tone", colour ?? "var(--quiet)");
  return element;
}

let labelPalette = new Palette();
let storageKey = "";

/** @type {(label: string) => string} */
export const labelColour = (label) => labelPalette.colourOf(label);

/** @type {(element: HTMLElement, label: string) => HTMLElement} */
export const labelled = (element, label) => coloured(element, labelColour(label));

/** @type {(database: string) => void} */
export function loadLabelColours(database) {
  storageKey = `colours:${database}`;
  try {
    if (isLoggedOn()) localStorage.removeItem(storageKey);
    labelPalette = new Palette(JSON.parse(localStorage[storageKey] ?? "[]"));
  } catch {
    labelPalette = new Palette();
  }
}

/** @type {(labels: string[]) => void} The colours of all other labels are free after a reload. */
export function saveLabelColours(labels) {
  try {
    // A user's labels stay in memory, like the statements.
    if (!isLoggedOn()) localStorage[storageKey] = JSON.stringify(labelPalette.entriesOf(labels));
  } catch {
    // The browser stores nothing: the colours last as long as the page.
  }
}
