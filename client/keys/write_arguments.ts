/**
 * Checks the arguments that follow the key or payload of a write. Calls in the style of Redis or BullMQ are refused only
 * if no correct call looks the same: a method that serves as a callback also gets arguments that it does not need.
 *
 * @module
 */
import { refuseConditions } from "./conditions.ts";
import { AnkyloError } from "../core/errors.ts";
import { callOptions, warnOnce } from "../core/warnings.ts";

type Rest<Options> = readonly [options?: Options, ...surplus: unknown[]];

const redisExpiry = /^[ep]x(at)?$/i;

/**
 * Returns the options of a write.
 *
 * @param rest The arguments, from the position of the options.
 * @throws {AnkyloError} `invalid` if a further argument is a condition or an expiry, as in `set(key, value, "EX", 30)`.
 */
export function writeOptionsOf<Options>(method: string, rest: Rest<Options>): Options | undefined {
  const [options] = rest;
  if (isFromIteration(rest)) return typeof options === "object" ? options : undefined;
  if (typeof options === "string" && method.endsWith("delete")) {
    warnOnce(`${method}() deletes only its first argument; call it once for each key`);
  }
  if (!rest.some((argument, at) => at > 0 && argument !== undefined)) return options;
  if (typeof options === "string" && redisExpiry.test(options)) {
    throw new AnkyloError("invalid", `Cannot use ${options} in ${method}(): pass { ttl }`);
  }
  for (const argument of rest.slice(1)) {
    refuseConditions(method, argument, { advice: "pass all options as one object" });
  }
  warnOnce(`${method}() ignores the arguments after its options`);
  return options;
}

/**
 * Returns the options of an enqueue. Warns of what may be BullMQ's `add(name, data)`.
 *
 * @throws {AnkyloError} `invalid` for `add(name, data, options)`, which would enqueue the name without the data.
 */
export function enqueueOptionsOf<Options>(
  method: string,
  rest: Rest<Options>,
  { payload, known }: { readonly payload: unknown; readonly known: readonly string[] },
): Options | undefined {
  const options = writeOptionsOf(method, rest);
  if (typeof payload !== "string" || options === undefined) return options;
  const advice = "a job has one payload, such as { name, data }";
  if (hasAny(rest[1], known)) {
    throw new AnkyloError("invalid", `Cannot use a name and data in ${method}(): ${advice}`);
  }
  const hasContent = typeof options === "number" || Object.keys(Object(options)).length > 0;
  if (hasContent && !hasAny(options, known) && !hasAny(options, callOptions)) {
    warnOnce(`${method}() enqueues only the string, without the argument after it: ${advice}`);
  }
  // A string has a method `replace`, which must not pass for that option.
  if (typeof options !== "string") return options;
  refuseConditions(method, options, { known });
  return undefined;
}

function hasAny(options: unknown, names: readonly string[]): boolean {
  return typeof options === "object" && names.some((name) => name in Object(options));
}

/** `keys.forEach(db.delete)` also passes a position and the collection. */
function isFromIteration(rest: readonly unknown[]): boolean {
  return rest.length === 2 && typeof rest[1] === "object" && Symbol.iterator in Object(rest[1]);
}
