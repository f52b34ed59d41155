/**
 * Rejects a call that would lose a condition. Other unknown options only cause a warning, because programs
 * pass whole request contexts for the sake of their `signal`.
 *
 * @module
 */
import { AnkyloError } from "../core/errors.ts";

/** The conditions of this client. */
const conditionNames: readonly string[] = [
  "ifVersion",
  "where",
  "orAbsent",
  "unchangedSince",
  "fence",
];
/** Options of this client that would narrow a call that otherwise changes everything that it can reach. */
const selectors: Readonly<Record<string, readonly string[]>> = {
  "deleteAll": ["limit", "after", "at", "prefix", "start", "end"],
  "queue.redrive": ["jobId"],
};
/** These read and write nothing, and programs may pass them their whole configuration. */
const configuringMethods: readonly string[] = ["connect", "startTestServer"];
/** A read may share its options with a write. Only a filter would change its result. */
const readingMethod =
  /^(tx\.|queue\.)?(get|getEntry|list|page|children|count|group|totals|history|watch|mirror|peek|stats|job)$/;
const redisCondition = /^(?:nx|xx|gt|lt|ifeq|ifne)$/i;
const versionPattern = /^[\da-f]{20}$/i;

/** @param known The options of the method. @throws {AnkyloError} `invalid` if any other one is a condition. */
export function refuseConditions(
  method: string,
  options: unknown,
  { known = [], advice }: { readonly known?: readonly string[]; readonly advice?: string },
): void {
  if (configuringMethods.includes(method)) return;
  const name = typeof options === "string"
    ? (redisCondition.exec(options) ?? versionPattern.exec(options))?.[0]
    : Object.entries(options ?? {})
      .find((option) => !known.includes(option[0]) && isCondition(method, option))?.[0];
  if (name === undefined) return;
  advice ??= name === "fence"
    ? "call fence() on atomic() or tx"
    : /^(atomic\(\)\.|tx\.(?!list|count)|commit|execute|transaction)/.test(method)
    ? "add a check()"
    : `its options are ${known.join(", ") || "none"}`;
  throw new AnkyloError("invalid", `Cannot use ${name} in ${method}(): ${advice}`);
}

function isCondition(method: string, [name, value]: readonly [string, unknown]): boolean {
  if (value === undefined || value === false) return false;
  if (value === null && name !== "ifVersion") return false;
  if (name === "where") return !Array.isArray(value) || value.length > 0;
  if (readingMethod.test(method) || (name === "limit" && value === Infinity)) return false;
  // Clients of Redis write `{ NX: true }` or `{ condition: "NX" }`.
  const flag = value === true ? name : name === "condition" && value;
  return conditionNames.includes(name) || !!selectors[method]?.includes(name) ||
    (typeof flag === "string" && redisCondition.test(flag));
}
