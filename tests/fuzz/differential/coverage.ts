/**
 * Checks that generated sequences use the whole API, and reach states that take several requests to build.
 *
 * @module
 */
import type { Declaration } from "./declarations.ts";
import { isGenerated } from "./intended.ts";
import type { Exchange } from "./run.ts";
import { touredInputs } from "./sequence.ts";

/** Each pattern matches `OPERATION STATUS REQUEST => RESPONSE`. */
const states: Readonly<Record<string, RegExp>> = {
  "a second delivery": /^takeItem 200.*=>.*"tries":2/,
  "an extended job lease": /^keepItem 200/,
  "an acknowledged job": /^endItem 200.*"deleted":true/,
  "an acknowledgement in a transaction": /^runTransaction 200.*"op":"ack"/,
  "a replaced waiting job": /"replaced"/,
  "a replaced running job": /"outcome":"rerun"/,
  "a job that runs again": /^releaseItem 200.*=>.*-00","dead":false/,
  "a dead job": /^releaseItem 200.*=>.*"dead":true/,
  "a redrive": /"redriven":[1-9]/,
  "a cancelled job": /^cancelQueuedJob 200/,
  "a lease with keys": /^getLease 200.*"keys":\["/,
  "a revoked lease": /^revokeLease 200/,
  "a further page": /^listKeys 200.*"cursor":"«.*"entries":\[\{/,
  "a read of the past": /^(listKeys|getKey) 200.*"at":"«/,
  "a query through an index": /^listKeys 200.*"index":"(?!none).*"entries":\[\{/,
  "a grouping": /"groups":\[\{/,
  "a unique index that refuses a write": /"not_unique"/,
  "a dropped partition": /"event":"drop"/,
  "a revert": /^revertKey 200/,
  "a write with a matching version": /^(put|patch|delete)Key 200.*"If-Match":"«/,
  "a range check that holds": /^runTransaction 200.*unchangedSince/,
  "several failed checks": /"failedChecks":\[\d+,/,
  "a failed patch": /^runTransaction 409.*patch_failed/,
  "several failures in a batch": /^runBatch 200.*"code".*"code"/,
  "a key over the limit": /key_too_large/,
  "a value over the limit": /value_too_large/,
  "a value of 1 MB": /=>.*"10\d{5} characters/,
};

/** Returns what some sequences lack. */
export function gapsIn(exchanges: readonly Exchange[], routes: readonly Declaration[]): string[] {
  const sent = new Set(exchanges.flatMap(({ step }) => step.inputs ?? []));
  const texts = exchanges.map(({ step: { operation, query, headers, body }, reply }) =>
    `${operation} ${reply.status} ${JSON.stringify([query, headers, body])} => ` +
    JSON.stringify(reply.body)
  );
  const successShare = exchanges.filter(({ reply }) => reply.status < 400).length / texts.length;
  return [
    ...touredInputs(routes.filter(isGenerated)).filter((input) => !sent.has(input)),
    ...Object.keys(states).filter((name) => !texts.some((text) => states[name].test(text))),
    ...successShare < 0.6 ? [`successes: only ${Math.round(100 * successShare)}%`] : [],
  ];
}
