/**
 * The forms that change the value or the TTL of a key. `edit` is the result of `useDraft`.
 *
 * After a refused save, the draft has the `other` version that was written meanwhile. The form shows it, and the next
 * save replaces it.
 *
 * @module
 */
import { isJson } from "../core/changes.js";
import { findMismatch, fromEditor, indentJson } from "../core/editing.js";
import { htm, useLayoutEffect, useRef, useState } from "../core/view.js";
import { Action, ActionForm } from "./action.js";
import { Field } from "./field.js";
import { ValueView } from "./value_view.js";

/** Returns a ref for an editor, and a function that focuses its first input, as happens when it opens. */
function useFocus() {
  const editor = useRef();
  const focus = () => editor.current.querySelector("textarea, input").focus();
  useLayoutEffect(focus, []);
  return [editor, focus];
}

/** Shows the version that made a save fail, with its changes since the edit began. */
function OtherVersion({ draft: { version, other } }) {
  if (!other) return null;
  const hasValue = other.op === "set";
  const event = hasValue ? "was changed" : other.op === "expire" ? "expired" : "was deleted";
  const ttl = other.expiresAt !== version.expiresAt &&
    (other.expiresAt ? " It has a new TTL." : " It no longer expires.");
  return htm`<div class="other-version">
    <p class="notice" role="alert"><span><b>Not saved.</b> The key ${event}${
      other.token && ` by ${other.token}`
    } while you were editing.${hasValue && ttl}${hasValue && " Its value is now:"}</span></p>
    ${hasValue && htm`<${ValueView} version=${other} before=${version} label="Current value" />`}
  </div>`;
}

/** The draft has the stored `version` and the edited `text`. `save` takes a text, and returns the work to store it. */
export function ValueForm({ edit, save }) {
  const { version, text, other } = edit.draft;
  const [complaint, complain] = useState("");
  const [editor, focus] = useFocus();
  const isValid = () => {
    const mismatch = findMismatch(text, version.contentType);
    complain(mismatch);
    focus();
    return mismatch === undefined;
  };
  const run = (send) => isValid() ? save(fromEditor(text, version.text))(send) : undefined;
  const label = !other ? "Save" : other.op === "set" ? "Save over it" : "Recreate the key";
  return htm`<div ref=${editor}>
    <${OtherVersion} draft=${edit.draft} />
    <${ActionForm} class="editor" run=${run}>
      <textarea class="mono" aria-label="New value" spellcheck=${false}
        rows=${Math.min(40, Math.max(8, text.split("\n").length + 1))} value=${text}
        onInput=${(event) => edit.change({ text: event.target.value })} />
      <div class="fields">
        <button class="main">${label} <kbd>Ctrl ↵</kbd></button>
        <button type="button" onClick=${() => edit.cancel() || focus()}>Cancel</button>
        ${
          isJson(version) && htm`
          <button type="button"
            onClick=${() => isValid() && edit.change({ text: indentJson(text) })}>Format</button>`
        }
        <span class="critical" role="alert">${complaint}</span>
      </div>
    <//>
  </div>`;
}

/** The draft has the stored `version` and the typed `ttl`. `save` takes a duration or undefined, and returns work. */
export function TtlForm({ edit, save }) {
  const { version, ttl, other } = edit.draft;
  const [editor, focus] = useFocus();
  const current = other ?? version;
  return htm`<div ref=${editor}>
    <${OtherVersion} draft=${edit.draft} />
    <${ActionForm} class="form" run=${save(ttl.trim())}>
      <${Field} label="New TTL, such as 90s or 30d" required value=${ttl}
        change=${(ttl) => edit.change({ ttl })} />
      <div class="fields">
        <button class="main" disabled=${current.op !== "set"}>Save</button>
        <button type="button" onClick=${() => edit.cancel() || focus()}>Cancel</button>
        ${current.expiresAt && htm`<${Action} run=${save(undefined)}>Remove TTL<//>`}
      </div>
    <//>
  </div>`;
}
