/**
 * The interface between the client and an HTTP library.
 *
 * @module
 */

/** Sends single requests. It neither retries them nor limits their time. */
export interface Transport {
  /** Never throws: `reply` reports every failure. */
  send(request: HttpRequest): Exchange;
  /** Releases idle connections. Requests in progress continue, and later ones still work. */
  close(): void;
}

export interface HttpRequest {
  /** The base URL of a node. */
  readonly url: string;
  /** Path and query. */
  readonly path: string;
  /** GET if left out. */
  readonly method?: string;
  /** By lowercase name. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array<ArrayBuffer>;
  /** Makes the reply a `Response`, whose body can be read while it arrives. */
  readonly isStream?: boolean;
  readonly redirect?: "follow" | "manual";
}

/** A request in progress. */
export interface Exchange {
  /** Resolves when the status and the headers have arrived. A network failure is a `TypeError` with a `cause`. */
  readonly reply: Promise<Reply>;
  /** Rejects the reply, or the reading of its body, and closes the connection. It has no effect after the end. */
  abort(reason: unknown): void;
  /** Aborts a request that got no response, and stops using the connections that may be silent too. */
  abandon(reason: unknown): void;
}

/** The part of `Response` that every reply has. */
export interface Reply extends Pick<Response, "status" | "ok" | "text" | "json"> {
  /** Names must be in lower case. */
  readonly headers: Pick<Headers, "get" | "has">;
}
