/**
 * The one edit that is in progress. It is kept outside the components, so that it survives a lost leader or an expired
 * token, which both replace the page.
 *
 * @module
 */
import { useState } from "./view.js";

let draft = null;

/** Returns whether a form is open. Shortcuts are disabled meanwhile. */
export const isEditing = () => draft !== null;

/** Returns whether leaving the page would lose input. */
export const hasUnsavedInput = () => draft?.isChanged === true;

/** Ends the edit, unless it has unsaved input and the user keeps it. Returns whether it has ended. */
export function discardDraft() {
  if (hasUnsavedInput() && !confirm("Discard your unsaved changes?")) return false;
  draft = null;
  return true;
}

/**
 * Returns the draft of `owner`, or null, with the functions that change it.
 *
 * `begin` returns false if the user keeps another draft. `change` records input, and `update` anything else. Both do
 * nothing once the edit has ended, as after a late response.
 */
export function useDraft(owner) {
  const [, redraw] = useState();
  const set = (next) => {
    draft = next;
    redraw({});
  };
  const update = (fields) => void (draft?.owner === owner && set({ ...draft, ...fields }));
  return {
    draft: draft?.owner === owner ? draft : null,
    begin(fields) {
      if (!discardDraft()) return false;
      set({ ...fields, owner });
      return true;
    },
    update,
    change: (fields) => update({ ...fields, isChanged: true }),
    finish: () => void (draft?.owner === owner && set(null)),
    cancel() {
      if (!discardDraft()) return false;
      redraw({});
      return true;
    },
  };
}
