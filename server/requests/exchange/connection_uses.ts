/**
 * Finds the connections that carry several requests at once, as only HTTP/2 does. `Deno.serve` does not tell the
 * protocol, and a proxy sends the same headers over both.
 *
 * @module
 */
import type { Delivery } from "./request_memory.ts";

/** The counted requests of one connection. */
export interface ConnectionUse {
  readonly count: number;
}

/** Counts by connection the requests of a thread whose buffers matter. */
export class ConnectionUses {
  readonly #uses = new Map<string, { count: number }>();

  /** Counts a request until its response is sent. Returns undefined if it is over, or not from `Deno.serve`. */
  add(connection: Delivery): ConnectionUse | undefined {
    const { completed } = connection;
    const name = completed && nameOf(connection);
    if (completed === undefined || name === undefined) return undefined;
    const use = this.#uses.getOrInsert(name, { count: 0 });
    use.count++;
    const remove = (): void => {
      if (--use.count === 0) this.#uses.delete(name);
    };
    completed.then(remove, remove);
    return use;
  }
}

function nameOf(connection: Delivery): string | undefined {
  try {
    const { hostname, port } = connection.remoteAddr;
    return `${hostname} ${port}`;
  } catch {
    // The runtime has closed the request.
    return undefined;
  }
}
