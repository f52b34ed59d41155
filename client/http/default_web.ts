/**
 * The default transport of browsers and Workers. The packages' import conditions put it in place of `default.ts`.
 *
 * @module
 */
import { fetchTransport } from "./fetch_transport.ts";
import type { Transport } from "./transport.ts";

/** Returns the transport of a client that has no `fetch` option. @throws {AnkyloError} `invalid`. */
export function defaultTransport(tlsCa: string | undefined): Transport {
  return fetchTransport((url, init) => fetch(url, init), tlsCa);
}
