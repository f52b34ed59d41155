/**
 * The server's warnings, above every page.
 *
 * @module
 */
import { htm, useLayoutEffect, useState } from "../core/view.js";
import { warnings } from "../core/warnings.js";

/** Returns the warnings of the current page, and renders again when they change. */
export function useWarnings() {
  const [, setChangeCount] = useState(0);
  useLayoutEffect(() => {
    const update = () => setChangeCount((count) => count + 1);
    warnings.addEventListener("change", update);
    return () => warnings.removeEventListener("change", update);
  }, []);
  return warnings.at(location.hash);
}

const show = ({ code, text }) => htm`<div class="notice" role="alert" key=${text}>
    <i class="dot warning" />
    <span><b>Warning:</b> ${text} <code class="soft">${code}</code></span>
    <button class="bare" onClick=${() => warnings.dismiss(text)}>Dismiss</button>
  </div>`;

export const Warnings = () => htm`<div class="warnings">${useWarnings().map(show)}</div>`;
