/**
 * Sends the requests of an action, so that a lost response neither repeats a write nor hides its success.
 *
 * @module
 */
import { ask, AskError } from "./ask.js";

const resendPausesMs = [250, 1_000, 2_000];

/** The last request whose outcome stayed unknown. If the user repeats it, it keeps its idempotency key. */
let unresolved = null;

const isUnknown = ({ status, code }) => status === 0 || code === "outcome_unknown";
const isTransient = ({ status }) => status === 429 || status >= 500;

/** `crypto.randomUUID` is missing on pages that are served without TLS. */
const newKey = () => crypto.getRandomValues(new Uint32Array(4)).join("-");

/**
 * Sends a write with an idempotency key, and resends it while its outcome is unknown. Takes the options of `ask`, and
 * `json` for a body that is to be encoded.
 *
 * @param {string} path
 * @param {{ method?: string, json?: unknown, body?: string, onlyIf?: string, timeoutMs?: number }} [options]
 */
export async function send(
  path,
  { method = "POST", json, body = JSON.stringify(json), onlyIf, timeoutMs } = {},
) {
  const request = JSON.stringify([method, path, body, String(onlyIf)]);
  let mayBeApplied = unresolved?.request === request;
  const idempotencyKey = mayBeApplied ? unresolved.idempotencyKey : newKey();
  unresolved = null;
  for (const pauseMs of [0, ...resendPausesMs]) {
    if (pauseMs > 0) await new Promise((resolve) => setTimeout(resolve, pauseMs));
    try {
      return await ask(path, { method, body, onlyIf, timeoutMs, idempotencyKey });
    } catch (problem) {
      mayBeApplied ||= isUnknown(problem);
      // A node that is overloaded or has no leader says nothing about an earlier attempt.
      if (!mayBeApplied || !(isUnknown(problem) || isTransient(problem))) throw problem;
    }
  }
  unresolved = { request, idempotencyKey };
  throw new AskError({
    code: "outcome_unknown",
    detail: "The change was not confirmed, and may have been applied. Try again to find out",
  });
}
