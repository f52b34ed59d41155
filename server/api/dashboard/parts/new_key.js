/**
 * The dialog that creates a key. It never overwrites an existing one.
 *
 * @module
 */
import { findMismatch } from "../core/editing.js";
import { keyActions } from "../core/key_actions.js";
import { readTuple } from "../core/key_names.js";
import { go } from "../core/place.js";
import { may, rightsInWords } from "../core/rights.js";
import { htm, useState } from "../core/view.js";
import { denoType, isConcurrent } from "../core/writes.js";
import { ActionForm } from "./action.js";
import { Dialog } from "./dialog.js";
import { Field } from "./field.js";

/** Text that starts like an object counts as JSON, so that a typo is reported instead of stored. */
const detectType = (text) =>
  /^\s*\{\s*"/.test(text) || !findMismatch(text, "application/json")
    ? "application/json"
    : "text/plain";

/** `edit` is the result of `useDraft`. */
export function NewKey({ who, edit }) {
  const { key = "", text = "", type = "", ttl = "", wantsTuple = true } = edit.draft;
  const setter = (name) => (value) => edit.change({ [name]: value });
  const [error, setError] = useState("");
  const looksLikeTuple = /^(db\/[^/]+\/)?\s*\[/.test(key), isTuple = looksLikeTuple && wantsTuple;
  const name = isTuple ? readTuple(key) : key;
  const detected = detectType(text);
  const contentType = type.trim() || (isTuple ? denoType : detected),
    isDeno = contentType === denoType;
  const validate = () => {
    if (name === undefined) {
      return 'Invalid tuple. Quote strings and add n to large integers: ["user", 1n].';
    }
    if (!may(who, "write", name)) {
      return `The token may not write this key. It has ${rightsInWords(who)}.`;
    }
    return findMismatch(text, isDeno ? detected : contentType) ?? "";
  };
  // The dialog covers the toast, so it shows a failure itself.
  const create = async (send) => {
    const invalid = validate();
    setError(invalid);
    if (invalid) return;
    try {
      const source = isDeno && detected === "text/plain" ? JSON.stringify(text) : text;
      const content = { text: source, contentType, ttl: ttl.trim() || undefined };
      const { save } = keyActions({ name, current: { op: "delete" } });
      const result = await save(content, "created")(send);
      edit.finish();
      go("keys", name);
      return result;
    } catch (problem) {
      setError(
        isConcurrent(problem)
          ? "This key already exists."
          : problem.message.replace("mutations[0].", ""),
      );
    }
  };
  // A click on the backdrop must not discard the input.
  return htm`<${Dialog} close=${(event) => edit.cancel() || event.target.showModal()}
    label="New key" onClick=${null}>
    <${ActionForm} class="form" run=${create}>
      <h2>New key</h2>
      <${Field} label="Key" required value=${key} change=${setter("key")}
        placeholder=${'user/1 or ["user", 1]'} />
      ${
        looksLikeTuple && htm`<label>
        <input type="checkbox" checked=${wantsTuple}
          onChange=${() => edit.change({ wantsTuple: !wantsTuple })} />
        ${" "}Deno KV tuple
      </label>`
      }
      <label class="field">
        <span class="soft small">Value</span>
        <textarea class="mono" rows="8" spellcheck=${false} value=${text}
          onInput=${(event) => edit.change({ text: event.target.value })} />
      </label>
      <div class="fields">
        <${Field} label="Content type" value=${type} change=${setter("type")}
          placeholder=${contentType} />
        <${Field} label="TTL, such as 30d" value=${ttl} change=${setter("ttl")}
          placeholder="never expires" />
      </div>
      ${error && htm`<p class="critical" role="alert">${error}</p>`}
      <div class="fields">
        <button class="main">Create</button>
        <button type="button" onClick=${edit.cancel}>Cancel</button>
      </div>
    <//>
  <//>`;
}
