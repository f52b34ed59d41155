/**
 * Confines an error in drawing to the page or section that has caused it.
 *
 * @module
 */
import { htm, useEffect, useErrorBoundary } from "../core/view.js";

/** The data that caused the error may have changed by then. */
const retryMs = 5000;

export function Boundary({ children }) {
  // The error still reaches the console, as an uncaught one would.
  const [error, retry] = useErrorBoundary((caught) => reportError(caught));
  useEffect(() => {
    if (!error) return;
    const timer = setTimeout(retry, retryMs);
    return () => clearTimeout(timer);
  }, [error]);
  if (!error) return children;
  return htm`<p class="notice" role="alert">
    <span><b>This part of the page cannot be shown.</b> ${String(error)}</span>
    <button onClick=${retry}>Try again</button>
  </p>`;
}
