/**
 * Rejects a condition that a call cannot honor. Ignoring it would write or read where the caller meant not to.
 *
 * @module
 */
import { AnkyloError } from "./errors.ts";

/** Names such as `ifVersion`, `if_absent` and `onlyIf`. */
const conditionStart = /^(?:[iI]f|only|unless|when|expect(?:ed)?)(?:[A-Z_-]|$)/;
/** The other conditions of this client, the HTTP API and similar clients, in lower case without separators. */
const conditionNames: ReadonlySet<string> = new Set([
  ...["where", "filter", "condition", "conditions", "check", "checks", "orabsent", "state"],
  ...["ifversion", "ifmatch", "version", "versionstamp", "etag", "cas", "unchangedsince"],
  ...["fence", "fenced", "lock", "nx", "xx", "dryrun"],
]);
/** Options that would narrow a call that otherwise changes everything that it can reach. */
const selectors: Readonly<Record<string, readonly string[]>> = {
  "deleteAll": ["limit", "after", "before", "at", "prefix", "start", "end"],
  "queue.redrive": ["jobid", "ids", "before"],
};
/** These read and write nothing, and programs may pass them their whole configuration. */
const configuringMethods: readonly string[] = ["connect", "startTestServer"];
/** A version or a flag of Redis in the place of the options. */
const conditionText = /^(?:[\da-f]{20}|nx|xx)$/i;

/** @param known The options of the method. @throws {AnkyloError} `invalid` if any other one is a condition. */
export function refuseConditions(method: string, options: unknown, known: readonly string[]): void {
  if (configuringMethods.includes(method)) return;
  const name = typeof options === "string"
    ? conditionText.exec(options)?.[0]
    : Object.entries(options ?? {}).find(([name, value]) =>
      value !== undefined && value !== false && !known.includes(name) && isCondition(method, name)
    )?.[0];
  if (name === undefined) return;
  const advice = /^(fence|lock)/.test(name)
    ? "call fence() on atomic() or tx"
    : /^(atomic\(\)\.|tx\.(?!list|count)|commit|execute|transaction)/.test(method)
    ? "add a check()"
    : `its options are ${known.join(", ") || "none"}`;
  throw new AnkyloError("invalid", `Cannot use ${name} in ${method}(): ${advice}`);
}

function isCondition(method: string, name: string): boolean {
  const plain = name.toLowerCase().replace(/[_-]/g, "");
  return conditionStart.test(name) || conditionNames.has(plain) ||
    !!selectors[method]?.includes(plain);
}
