/**
 * Runs the actions of `parts/action.js`, and holds the state that they share with the frame and with polling.
 *
 * A second click must not reach whatever has moved under the pointer. So a page runs one action at a time, and for a
 * moment after its start and its end, the page ignores the pointer and its lists do not change.
 *
 * @module
 */
import { send } from "./send.js";
import { useLayoutEffect, useState } from "./view.js";

/** The longest interval of a double click, by the defaults of desktop systems. */
const doubleClickMs = 500;

const listeners = new Set();
/** The page of each pending action, by its component. */
const pending = new Map();
/** The component that has just finished. It ignores a repeated key too. */
let finished = null;
let toast = null;
let isPointer = false;
let pause = null, pauseTimer;

const notify = () => listeners.forEach((redraw) => redraw({}));
const currentPage = () => location.hash.split(/[/?]/)[1];

/** Draws a component again when an action starts or ends. Returns the toast to show, or null. */
export function useActions() {
  const [, redraw] = useState();
  useLayoutEffect(() => {
    listeners.add(redraw);
    return () => listeners.delete(redraw);
  }, []);
  return toast;
}

/** Shows `{ text, undo, isFailure }` as the toast, or closes it with null. */
export function say(next) {
  toast = next;
  notify();
}

export const isPending = (owner) => pending.has(owner);

/** Returns whether the component `owner` must not start its action now. */
export const isBlocked = (owner) =>
  owner === finished || [...pending.values()].includes(currentPage());

/** Returns a promise if lists must not change until it resolves. */
export const whenRowsMayMove = () => pause?.promise;

/** Notes whether the user works with a pointer. A keyboard acts on the focus, which does not slip to another row. */
export function followInput() {
  addEventListener("pointerdown", () => isPointer = true, true);
  addEventListener("keydown", () => isPointer = false, true);
}

function holdStill() {
  if (!isPointer) return;
  pause ??= Promise.withResolvers();
  document.body.classList.add("still");
  clearTimeout(pauseTimer);
  pauseTimer = setTimeout(() => {
    document.body.classList.remove("still");
    pause.resolve();
    pause = null;
  }, doubleClickMs);
}

/**
 * Runs `work(send)` for the component `owner`, and shows its failure or its result: a text, `{ text, undo }` with
 * another such function, or nothing. A `question` is confirmed first.
 */
export async function perform(owner, work, question) {
  if (isBlocked(owner) || (question && !confirm(question))) return;
  pending.set(owner, currentPage());
  holdStill();
  notify();
  try {
    const result = await work(send);
    if (result) toast = typeof result === "string" ? { text: result } : result;
  } catch ({ message }) {
    toast = { text: message, isFailure: true, undo: toast === owner ? work : undefined };
  }
  pending.delete(owner);
  finished = owner;
  holdStill();
  notify();
  setTimeout(() => {
    if (finished === owner) finished = null;
    notify();
  }, doubleClickMs);
}

/** Wraps the handler of a form, so that the browser does not load another page. */
export const submitting = (handle) => (event) => {
  event.preventDefault();
  handle(event);
};

/** Returns a key handler that submits on Ctrl+Enter. */
export const onCtrlEnter = (submit) => (event) => {
  if ((event.ctrlKey || event.metaKey) && event.key === "Enter") submit(event);
};
