/**
 * The dialog that creates a key. It never overwrites an existing one.
 *
 * @module
 */
import { findMismatch } from "../core/editing.js";
import { readTuple, showKey } from "../core/key_names.js";
import { go } from "../core/place.js";
import { may, rightsInWords } from "../core/rights.js";
import { htm, useState } from "../core/view.js";
import { denoType, isConcurrent, writeText } from "../core/writes.js";
import { Dialog } from "./dialog.js";
import { Field } from "./field.js";
import { submitting } from "../core/actions.js";

/** Text that starts like an object counts as JSON, so that a typo is reported instead of stored. */
const detectType = (text) =>
  /^\s*\{\s*"/.test(text) || !findMismatch(text, "application/json")
    ? "application/json"
    : "text/plain";

/** `edit` is the result of `useDraft`. */
export function NewKey({ who, edit, say }) {
  const { key = "", text = "", type = "", ttl = "", wantsTuple = true } = edit.draft;
  const setter = (name) => (value) => edit.change({ [name]: value });
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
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
  const submit = submitting(async () => {
    const invalid = validate();
    setError(invalid);
    if (invalid) return;
    setBusy(true);
    try {
      const source = isDeno && detected === "text/plain" ? JSON.stringify(text) : text;
      await writeText(name, {
        text: source,
        contentType,
        ttl: ttl.trim() || undefined,
        onlyIf: null,
      });
      say({ text: `${showKey(name)} was created` });
      edit.finish();
      go("keys", name);
    } catch (problem) {
      setError(
        isConcurrent(problem)
          ? "This key already exists."
          : problem.message.replace("mutations[0].", ""),
      );
      setBusy(false);
    }
  });
  // A click on the backdrop must not discard the input.
  return htm`<${Dialog} close=${(event) => edit.cancel() || event.target.showModal()}
    label="New key" onClick=${null}>
    <form class="form" onSubmit=${submit}>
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
        <button class="main" disabled=${isBusy}>Create</button>
        <button type="button" onClick=${edit.cancel}>Cancel</button>
      </div>
    </form>
  <//>`;
}
