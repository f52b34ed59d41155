/**
 * How forwarding, the audit log, rate limits and the latency charts treat a route.
 *
 * Every route declares its traits, usually one of the presets below with a few fields overridden.
 *
 * @module
 */
import { RequestError } from "../../formats/errors.ts";

/** Counts the operations in a request body. `parsed` decodes it from JSON or MessagePack. */
export type OperationCounter = (
  body: Uint8Array,
  parsed: () => unknown,
) => number | Promise<number>;

/** A latency chart of `/v1/series`. */
export type LatencySeries = "read" | "write";

/** The traits of a route. No field is optional, so a new trait must be decided for every preset. */
export interface RouteTraits {
  /**
   * - `receiver`: the proxy never forwards it, although the handler may ask another node.
   * - `leader`: a node without data forwards it, to the leader if that is known.
   * - `replica`: like `leader`, but bounded and eventual reads follow the read policy.
   */
  readonly servedBy: "receiver" | "leader" | "replica";
  /** The key after `/v1/<word>/` in the path selects the shard to forward to. */
  readonly hasKeyInPath: boolean;
  /** `wait=` extends the deadline of a forwarded request. */
  readonly isLongPoll: boolean;
  /** It works on every shard, so its default timeout grows with their number. */
  readonly spansAllShards: boolean;
  /** Its cost is uniform enough to compare the response times of replicas. */
  readonly isLatencyProbe: boolean;
  /**
   * When the proxy may resend it: `always` for a read, `with_key` only with the client's
   * `Idempotency-Key`, and `generated_key` with a key that the proxy adds if there is none.
   */
  readonly retry: "always" | "with_key" | "generated_key";
  /** The lowest audit level that records every request. */
  readonly auditLevel: "admin" | "writes" | "all" | "never";
  readonly isRateLimited: boolean;
  /** What a forwarded body costs against the rate limit; `undefined` for one operation. */
  readonly countOperations: OperationCounter | undefined;
  readonly latencySeries: readonly LatencySeries[];
}

const dataRead: RouteTraits = {
  servedBy: "leader",
  hasKeyInPath: false,
  isLongPoll: false,
  spansAllShards: false,
  isLatencyProbe: false,
  retry: "always",
  auditLevel: "all",
  isRateLimited: true,
  countOperations: undefined,
  latencySeries: [],
};

/** Presets. A `data` route needs a node with data; every node serves a `local` one. */
export const traits = {
  dataRead,
  dataWrite: { ...dataRead, retry: "with_key", auditLevel: "writes" },
  dataAdmin: { ...dataRead, retry: "with_key", auditLevel: "admin" },
  declaration: { ...dataRead, retry: "with_key", auditLevel: "admin", spansAllShards: true },
  localRead: { ...dataRead, servedBy: "receiver" },
  localAdmin: { ...dataRead, servedBy: "receiver", retry: "with_key", auditLevel: "admin" },
  localUnaudited: { ...dataRead, servedBy: "receiver", auditLevel: "never" },
} as const satisfies Record<string, RouteTraits>;

/** Returns the total length of the named arrays in a decoded body that is not validated yet. */
export function itemCountOf(body: unknown, names: readonly string[]): number {
  return names.map((name) => (body as Record<string, unknown>)[name])
    .reduce((sum: number, list) => sum + (Array.isArray(list) ? list.length : 0), 0);
}

/**
 * Returns the operations in a body that this node passes on, as the routes count them.
 *
 * @param parsed Returns the value of a body in JSON or MessagePack, or a promise of it.
 */
export async function operationCountOf(
  { countOperations }: RouteTraits,
  body: Uint8Array,
  parsed: () => unknown,
): Promise<number> {
  try {
    if (countOperations !== undefined) return await countOperations(body, parsed);
  } catch (error) {
    // A node with more memory might accept the body, whose operations would then go uncounted.
    const code = error instanceof RequestError ? error.code : undefined;
    if (code === "request_too_large" || code === "overloaded") throw error;
    // The node that gets it says what is wrong with it.
  }
  return 1;
}
