/**
 * The forms that change the value or the TTL of a key. `edit` is the result of `useDraft`.
 *
 * @module
 */
import { isJson } from "../core/changes.js";
import { findMismatch, fromEditor, indentJson } from "../core/editing.js";
import { htm, useLayoutEffect, useRef, useState } from "../core/view.js";
import { Field } from "./field.js";
import { onCtrlEnter, submitting } from "../core/actions.js";

/** Returns a ref for a form, and a function that focuses its first input, as happens when the form opens. */
function useFocus() {
  const form = useRef();
  const focus = () => form.current.querySelector("textarea, input").focus();
  useLayoutEffect(focus, []);
  return [form, focus];
}

/** The draft has the stored `version` and the edited `text`. Invalid JSON is rejected before it is sent. */
export function ValueForm({ edit, save }) {
  const { version, text } = edit.draft;
  const [complaint, complain] = useState("");
  const [form, focus] = useFocus();
  const isValid = () => {
    const mismatch = findMismatch(text, version.contentType);
    complain(mismatch);
    focus();
    return mismatch === undefined;
  };
  const send = submitting(() => {
    if (isValid()) save(fromEditor(text, version.text));
  });
  const press = onCtrlEnter(send);
  return htm`<form class="editor" ref=${form} onSubmit=${send}>
    <textarea class="mono" aria-label="New value" spellcheck=${false}
      rows=${Math.min(40, Math.max(8, text.split("\n").length + 1))} value=${text}
      onInput=${(event) => edit.change({ text: event.target.value })} onKeyDown=${press} />
    <div class="fields">
      <button class="main">Save <kbd>Ctrl ↵</kbd></button>
      <button type="button" onClick=${() => edit.cancel() || focus()}>Cancel</button>
      ${
        isJson(version) && htm`
        <button type="button"
          onClick=${() => isValid() && edit.change({ text: indentJson(text) })}>Format</button>`
      }
      <span class="critical" role="alert">${complaint}</span>
    </div>
  </form>`;
}

/** The draft has the stored `version` and the typed `ttl`. `save` takes a duration, or undefined for no TTL. */
export function TtlForm({ edit, save }) {
  const { version, ttl } = edit.draft;
  const [form, focus] = useFocus();
  const send = submitting(() => save(ttl.trim()));
  return htm`<form class="form" ref=${form} onSubmit=${send}>
    <${Field} label="New TTL, such as 90s or 30d" required value=${ttl}
      change=${(ttl) => edit.change({ ttl })} />
    <div class="fields">
      <button class="main">Save</button>
      <button type="button" onClick=${() => edit.cancel() || focus()}>Cancel</button>
      ${
        version.expiresAt && htm`<button type="button"
        onClick=${() => save(undefined)}>Remove TTL</button>`
      }
    </div>
  </form>`;
}
