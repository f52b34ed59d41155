/**
 * Single keys, and `g` with a letter.
 *
 * They are disabled while a field has the focus or an edit is open, and can be turned off, as WCAG 2.1.4 asks.
 *
 * @module
 */
import { isEditing } from "./draft.js";
import { go, placeNames } from "./place.js";
import { titleOf } from "./words.js";

/** All shortcuts, for the help. A button gets one by `data-key`. */
export const shortcuts = [
  ["Ctrl K", "Search"],
  ["/", "Search"],
  ["?", "Show shortcuts"],
  ["t", "Toggle theme"],
  ...placeNames.map((name) => [`g ${name[0]}`, titleOf(name)]),
  ["[  ]", "Older or newer version"],
  ["n", "Back to now"],
  ["d", "Show or hide changes"],
  ["r", "Restore this version"],
  ["x", "Delete the key"],
  ["u", "Undo"],
  ["↑ ↓ ← →", "Navigate lists and the ring"],
];

const settingName = "ankylo-shortcuts";
export const isOn = () => localStorage.getItem(settingName) !== "off";
export const turn = (on) => localStorage.setItem(settingName, on ? "on" : "off");

const isTyping = (target) =>
  target.matches?.("input:not([type=range]), textarea, select, [contenteditable]");

/** Listens until the returned function is called. */
export function followShortcuts({ palette, help, theme }) {
  let wasGo = false;
  const listen = (event) => {
    if (isEditing()) return;
    const hasModifier = event.ctrlKey || event.metaKey || event.altKey;
    if ((event.ctrlKey || event.metaKey) && event.key.toLowerCase() === "k") {
      event.preventDefault();
      palette();
      return;
    }
    const isBusy = isTyping(event.target) || document.querySelector("dialog[open]") !== null;
    if (!isOn() || hasModifier || isBusy) return;
    const place = wasGo && placeNames.find((name) => name[0] === event.key);
    const button = document.querySelector(`[data-key="${CSS.escape(event.key)}"]`);
    wasGo = !place && event.key === "g";
    if (place) go(place);
    else if (event.key === "/") palette();
    else if (event.key === "?") help();
    else if (event.key === "t") theme();
    else if (button instanceof HTMLElement) button.click();
    else return;
    event.preventDefault();
  };
  addEventListener("keydown", listen);
  return () => removeEventListener("keydown", listen);
}
