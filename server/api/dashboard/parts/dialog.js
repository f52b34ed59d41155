/**
 * A dialog that closes by Escape and by a click beside it, and gives the focus back.
 *
 * @module
 */
import { htm, useLayoutEffect, useRef } from "../core/view.js";

export function Dialog({ close, label, children, ...rest }) {
  const place = useRef();
  // A deferred effect would leave the first keystrokes to the page's shortcuts.
  useLayoutEffect(() => {
    const before = /** @type {HTMLElement} */ (document.activeElement);
    place.current.showModal();
    return () => before?.focus?.();
  }, []);
  const click = (event) => event.target === place.current && close();
  return htm`<dialog ref=${place} aria-label=${label} onClose=${close} onClick=${click} ...${rest}>
    ${children}
  </dialog>`;
}
