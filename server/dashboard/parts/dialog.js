/**
 * A dialog that closes by Escape and by a click beside it, and gives the focus back.
 *
 * @module
 */
import { htm, useEffect, useRef } from "../core/view.js";

export function Dialog({ close, label, children, ...rest }) {
  const place = useRef();
  useEffect(() => {
    const before = /** @type {HTMLElement} */ (document.activeElement);
    place.current.showModal();
    return () => before?.focus?.();
  }, []);
  const click = (event) => event.target === place.current && close();
  return htm`<dialog ref=${place} aria-label=${label} onClose=${close} onClick=${click} ...${rest}>
    ${children}
  </dialog>`;
}
