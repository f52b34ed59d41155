/**
 * The connections to each origin. All clients of a process that trust the same authorities share them.
 *
 * They use HTTP/1.1, so no request waits behind a watch or a long poll, and aborting one closes its connection. undici
 * closes an idle connection after four seconds, and does not let it keep the process alive.
 *
 * @module
 */
import { unsentReasonOf } from "../send_failures.ts";
import type { Connector, Handler, Pool, Socket, Undici } from "./library.ts";
import { secureContextOf, type Trust } from "./trust.ts";

/** The pools for one set of certificate authorities. */
export class Pools {
  static readonly #shared = new Map<string | undefined, Pools>();
  readonly #trust: Trust;
  readonly #pools = new Map<string, OriginPool>();
  /** Parsing the runtime's authorities takes milliseconds, so it happens once. */
  #secureContext: object | undefined;

  private constructor(trust: Trust) {
    this.#trust = trust;
  }

  static of(trust: Trust): Pools {
    const key = trust.ca ?? trust.problem;
    const pools = Pools.#shared.get(key) ?? new Pools(trust);
    Pools.#shared.set(key, pools);
    return pools;
  }

  /** Returns the pool for a new request. */
  at(origin: string, undici: Undici): OriginPool {
    const known = this.#pools.get(origin);
    if (known && !known.isRetired) return known;
    const { ca, problem } = this.#trust;
    if (ca && origin.startsWith("https:")) this.#secureContext ??= secureContextOf(ca);
    const pool = new OriginPool(origin, undici, { secureContext: this.#secureContext, problem });
    this.#pools.set(origin, pool);
    return pool;
  }

  /** Closes the pools that no request is using. */
  closeIdle(): void {
    for (const [origin, pool] of this.#pools) {
      if (!pool.isIdle) continue;
      pool.retire();
      this.#pools.delete(origin);
    }
  }
}

/** undici's pool for one origin, and the connections that it is still opening. */
export class OriginPool {
  isRetired = false;
  readonly #pool: Pool;
  readonly #opening = new Set<Socket>();
  /** Requests that have been dispatched, and have neither got a connection nor ended. */
  #waitingCount = 0;

  constructor(
    origin: string,
    { Pool, buildConnector }: Undici,
    { secureContext, problem }: { readonly secureContext?: object; readonly problem?: string },
  ) {
    // The caller's deadline covers every step, so undici's own timeouts are off.
    const open = buildConnector({ allowH2: false, timeout: 0, secureContext });
    const connect: Connector = (target, done) => {
      const socket = open(target, (error, opened) => {
        this.#opening.delete(socket);
        if (error && problem && unsentReasonOf(error) === "certificate") {
          error.message += ` (${problem})`;
        }
        done(error, opened);
      });
      this.#opening.add(socket);
      return socket;
    };
    this.#pool = new Pool(origin, { connect, allowH2: false, headersTimeout: 0, bodyTimeout: 0 });
  }

  get isIdle(): boolean {
    return this.#pool.stats.size === 0;
  }

  /** The handler must call `endWait` once, when the request has a connection or has ended without one. */
  dispatch(request: object, handler: Handler): void {
    this.#waitingCount++;
    this.#pool.dispatch(request, handler);
  }

  /** A connection that no request waits for any longer would keep the process alive until it opens or fails. */
  endWait(): void {
    if (--this.#waitingCount > 0 || !this.isRetired) return;
    for (const socket of this.#opening) socket.destroy(new Error("The request was aborted"));
  }

  /** Takes no more requests, and closes the connections when the current ones have ended. */
  retire(): void {
    if (this.isRetired) return;
    this.isRetired = true;
    this.#pool.close(() => {});
  }
}
