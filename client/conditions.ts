/**
 * Rejects a call that would lose a condition or a payload. Other unknown options only cause a warning, because programs
 * pass whole request contexts for the sake of their `signal`.
 *
 * @module
 */
import { AnkyloError } from "./errors.ts";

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
const redisCondition = /^(?:nx|xx|gt|lt|ifeq|ifne)$/i;
const versionPattern = /^[\da-f]{20}$/i;

/** @param known The options of the method. @throws {AnkyloError} `invalid` if any other one is a condition. */
export function refuseConditions(method: string, options: unknown, known: readonly string[]): void {
  if (configuringMethods.includes(method)) return;
  const name = typeof options === "string"
    ? (redisCondition.exec(options) ?? versionPattern.exec(options))?.[0]
    : Object.entries(options ?? {})
      .find((option) => !known.includes(option[0]) && isCondition(method, option))?.[0];
  if (name === undefined) return;
  const advice = name === "fence"
    ? "call fence() on atomic() or tx"
    : /^(atomic\(\)\.|tx\.(?!list|count)|commit|execute|transaction)/.test(method)
    ? "add a check()"
    : `its options are ${known.join(", ") || "none"}`;
  throw new AnkyloError("invalid", `Cannot use ${name} in ${method}(): ${advice}`);
}

/**
 * Rejects Redis's `set(key, value, "PX", 30000, "NX")` and `del(key, otherKey)`.
 *
 * @param rest The arguments of a write, from the position of its options.
 * @throws {AnkyloError} `invalid`.
 */
export function refuseSurplus(method: string, rest: readonly unknown[]): void {
  const isSecondKey = typeof rest[0] === "string" && method.endsWith("delete");
  if (isFromIteration(rest) || !(isSecondKey || hasSurplus(rest))) return;
  throw new AnkyloError(
    "invalid",
    `Cannot use further arguments in ${method}(): it takes one key, and its options as one object`,
  );
}

/**
 * Rejects BullMQ's `add(name, data)` and `add(name, data, options)`, which would enqueue the name without the data.
 *
 * @param given The arguments of an enqueue, from the position of its payload.
 * @throws {AnkyloError} `invalid`.
 */
export function refuseNamedJob(
  method: string,
  [payload, ...rest]: readonly unknown[],
  known: readonly string[],
): void {
  const options: object = Object(rest[0]);
  const hasContent = typeof rest[0] === "number" || Object.keys(options).length > 0;
  const isData = typeof payload === "string" && hasContent &&
    (Symbol.iterator in options || !known.some((name) => name in options));
  if (isFromIteration(rest) || !(isData || hasSurplus(rest))) return;
  throw new AnkyloError(
    "invalid",
    `Cannot use a name and data in ${method}(): a job has one payload, such as { name, data }, ` +
      `and its options are ${known.join(", ")}`,
  );
}

function isCondition(method: string, [name, value]: readonly [string, unknown]): boolean {
  if (value === undefined || value === false) return false;
  // Clients of Redis write `{ NX: true }` or `{ condition: "NX" }`.
  const flag = value === true ? name : name === "condition" && value;
  return conditionNames.includes(name) || !!selectors[method]?.includes(name) ||
    (typeof flag === "string" && redisCondition.test(flag));
}

function hasSurplus(rest: readonly unknown[]): boolean {
  return rest.some((argument, at) => at > 0 && argument !== undefined);
}

/** `keys.forEach(db.delete)` also passes a position and the collection. */
function isFromIteration(rest: readonly unknown[]): boolean {
  return rest.length === 2 && typeof rest[1] === "object" && Symbol.iterator in Object(rest[1]);
}
