/**
 * The default transport of Node.js, Deno and Bun: undici.
 *
 * @module
 */
import { PoolExchange } from "./undici/exchange.ts";
import { Pools } from "./undici/pools.ts";
import { trustOf } from "./undici/trust.ts";
import type { Transport } from "./transport.ts";

/** Returns the transport of a client that has no `fetch` option. @throws {AnkyloError} `invalid`. */
export function defaultTransport(tlsCa: string | undefined): Transport {
  const pools = Pools.of(trustOf(tlsCa));
  return { send: (request) => new PoolExchange(pools, request), close: () => pools.closeIdle() };
}
