/**
 * The button and the form that run every action, and the toast that reports its result.
 *
 * `run(send)` does the work, with the `send` of `core/send.js`. It returns a text, `{ text, undo }` with another such
 * function, or nothing. What it throws is shown. A `question` is confirmed first.
 *
 * @module
 */
import { htm, useEffect, useRef } from "../core/view.js";
import {
  isBlocked,
  isPending,
  onCtrlEnter,
  perform,
  say,
  submitting,
  useActions,
} from "../core/actions.js";

const toastMs = 8000;

/** `owner` identifies the action, if the button's lifetime does not. Other properties go to the button. */
export function Action({ run, question, disabled, owner: given, children, ...button }) {
  const own = useRef(), owner = given ?? own;
  useActions();
  return htm`<button type="button" ...${button} disabled=${disabled || isBlocked(owner)}
    aria-busy=${isPending(owner)} onClick=${() => perform(owner, run, question)}>
    ${children}
  </button>`;
}

/** A form that is locked while it runs. `run` also gets its elements and the pressed button. Ctrl+Enter submits it. */
export function ActionForm({ run, question, children, ...form }) {
  const owner = useRef();
  useActions();
  const submit = submitting(({ currentTarget: { elements }, submitter }) =>
    perform(owner, (send) => run(send, elements, submitter), question)
  );
  const request = onCtrlEnter(({ currentTarget }) => currentTarget.requestSubmit());
  // A disabled field loses the focus, so only buttons are disabled, and fields become read-only.
  useEffect(() => {
    if (!isPending(owner)) return;
    const locked = [...owner.current.elements].map((field) => [
      field,
      field.localName === "button" ? "disabled" : "readOnly",
    ]).filter(([field, name]) => !field[name]);
    for (const [field, name] of locked) field[name] = true;
    return () => locked.forEach(([field, name]) => field[name] = false);
  }, [isPending(owner)]);
  return htm`<form ...${form} ref=${owner} aria-busy=${isPending(owner)} onSubmit=${submit}
    onKeyDown=${request}>${children}</form>`;
}

/** A failure stays until it is dismissed. A failed Undo can be tried again. */
export function Toast() {
  const toast = useActions();
  const stays = !toast || toast.isFailure || isPending(toast);
  useEffect(() => {
    if (stays) return;
    const timer = setTimeout(() => say(null), toastMs);
    return () => clearTimeout(timer);
  }, [toast, stays]);
  return toast && htm`<div class="toast" role=${toast.isFailure ? "alert" : "status"}>
    <span>${toast.text}</span>
    ${
      toast.undo &&
      htm`<${Action} data-key="u" owner=${toast} run=${toast.undo}>Undo <kbd>U</kbd><//>`
    }
    ${toast.isFailure && htm`<button onClick=${() => say(null)}>Dismiss</button>`}
  </div>`;
}
