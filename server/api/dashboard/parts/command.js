/**
 * A line for the shell, to be taken along.
 *
 * @module
 */
import { token } from "../core/ask.js";
import { htm } from "../core/view.js";

/** Without `say` there is no button to copy it. */
export function Command({ text, say }) {
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      say({ text: "Copied" });
    } catch {
      say({ text: "The browser denied access to the clipboard" });
    }
  };
  return htm`<div class="command">
    <code>${text}</code>${say && htm`<button onClick=${copy}>Copy</button>`}
  </div>`;
}

/** Names the variables that the commands above it need to reach this cluster. */
export function Credentials() {
  const needs = [
    token.read() !== null && "`ANKYLO_TOKEN` to an access token",
    location.protocol === "https:" && "`ANKYLO_TLS_CA` to the CA's certificate if it is private",
  ].filter(Boolean);
  return needs.length > 0 &&
    htm`<p class="soft small">${withCode(`First set ${needs.join(", and ")}.`)}</p>`;
}

/** Shows the backquoted parts of a server's message as code. */
export const withCode = (text) =>
  text.split(/`([^`]+)`/).map((part, index) => index % 2 ? htm`<code>${part}</code>` : part);
