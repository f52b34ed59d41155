/**
 * The interface of a connection pool beside that of the runtime's `fetch`.
 *
 * @module
 */

/** HTTP/1.1 connections, of which each request has one to itself. */
export interface Pool {
  fetch(url: string, init: RequestInit): Promise<Response>;
  /** Releases the connections. Requests in progress continue. */
  close(): void;
}

/**
 * Adds an option that selects the connections of a `fetch`. Unless `init` has it already, it is not enumerable: a
 * program's wrapper such as `fetch(url, { client, ...init })` keeps its own, which may hold a client certificate.
 */
export function withConnections(
  init: RequestInit,
  name: "client" | "dispatcher",
  value: object,
): RequestInit {
  return Object.defineProperty({ ...init }, name, { value, writable: true, configurable: true });
}
