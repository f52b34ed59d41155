/**
 * Keeps the public keys of one issuer current. The last keys stay in use while the issuer is unreachable.
 *
 * @module
 */
import type * as Jose from "npm:jose@6.3.3";
import { errorText, type JobState, type Timer } from "../../../../storage/env/mod.ts";
import type { JwtIssuer } from "../../../config/jwt_issuers.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { WorkerContext } from "../../context/context.ts";

/** Dependencies of {@linkcode IssuerKeys}. */
export interface IssuerKeysConfig extends Pick<WorkerContext, "clock" | "closing" | "logger"> {
  readKeySet(issuer: JwtIssuer, signal: AbortSignal): Promise<unknown>;
}

const refreshMs = 60_000;
const retryMs = 5_000;
/** Between two reads, so that forged JWTs cannot flood the issuer. */
const pauseMs = 1_000;
const timeoutMs = 3_000;
const waiterCountMax = 256;

/** Loads the library. A node without issuers never does. */
export function loadJose(): Promise<typeof Jose> {
  return import("npm:jose@6.3.3" as string);
}

/** Reads the keys from its creation until the server stops. */
export class IssuerKeys implements JobState {
  /** Undefined until the first read succeeds. */
  current: Jose.JWTVerifyGetKey | undefined;
  failure: string | undefined;
  readonly #issuer: JwtIssuer;
  readonly #config: IssuerKeysConfig;
  /** Resolved at the end of the next read that begins. */
  #next: PromiseWithResolvers<void> | undefined;
  #reading: { readonly abort: AbortController; readonly done: Promise<void> } | undefined;
  #timer: Timer | undefined;
  #readAtMs = -Infinity;
  #waiterCount = 0;

  constructor(issuer: JwtIssuer, config: IssuerKeysConfig) {
    this.#issuer = issuer;
    this.#config = config;
    config.closing.addEventListener("abort", () => {
      this.#timer?.cancel();
      this.#reading?.abort.abort();
      this.#next?.resolve();
    }, { once: true });
    this.#schedule(0);
  }

  /** Without any keys, every login fails, so the failure is reported at once. */
  get needsOperator(): boolean {
    return this.current === undefined;
  }

  /**
   * Waits for keys that were read after this call, and so include every key with which the issuer has signed.
   * While the issuer is unreachable, it only brings the next attempt forward.
   *
   * @throws {RequestError} `overloaded`
   */
  async renew(): Promise<void> {
    if (this.#config.closing.aborted) return;
    if (this.#waiterCount >= waiterCountMax) {
      throw new RequestError(
        "overloaded",
        "Too many JWTs wait for their issuer's keys; retry later",
      );
    }
    if (this.#next === undefined) {
      this.#next = Promise.withResolvers();
      if (this.#reading === undefined) this.#schedule(pauseMs);
    }
    if (this.failure !== undefined) return;
    const { promise } = this.#next;
    this.#waiterCount++;
    await this.#reading?.done;
    if (this.failure === undefined) await promise;
    this.#waiterCount--;
  }

  /** @param afterMs Counts from the start of the last read. */
  #schedule(afterMs: number): void {
    const { clock, closing } = this.#config;
    this.#timer?.cancel();
    if (closing.aborted) return;
    this.#timer = clock.setTimer(
      Math.max(0, this.#readAtMs + afterMs - clock.monotonicMs()),
      () => {
        const abort = new AbortController();
        const waiting = this.#next;
        this.#next = undefined;
        this.#readAtMs = clock.monotonicMs();
        const done = this.#read(abort).then(() => {
          this.#reading = undefined;
          waiting?.resolve();
          const periodMs = this.failure === undefined ? refreshMs : retryMs;
          this.#schedule(this.#next === undefined ? periodMs : pauseMs);
        });
        this.#reading = { abort, done };
      },
    );
  }

  /** Never rejects. */
  async #read(abort: AbortController): Promise<void> {
    const { clock, closing, logger, readKeySet } = this.#config;
    let timer: Timer | undefined;
    try {
      const { createLocalJWKSet } = await loadJose();
      if (closing.aborted) return;
      timer = clock.setTimer(timeoutMs, () => abort.abort(new Error("no response in 3 seconds")));
      const keySet = await readKeySet(this.#issuer, abort.signal);
      this.current = createLocalJWKSet(keySet as Jose.JSONWebKeySet);
      this.failure = undefined;
    } catch (error) {
      if (closing.aborted) return;
      const cause = error instanceof Error && error.cause ? `: ${errorText(error.cause)}` : "";
      const reason = `Cannot read ${this.#issuer.keys}: ${errorText(error)}${cause}`;
      if (this.failure === undefined) logger.log("warn", "jwt_keys_unreadable", { reason });
      this.failure = reason;
    } finally {
      timer?.cancel();
    }
  }
}
