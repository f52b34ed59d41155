/**
 * Repeats the clients' acknowledged writes on a new primary, as if all their responses had been lost.
 *
 * Only the few requests in flight at a change of primary are retried by the clients themselves. This check covers the
 * idempotency records of all others: a repeat returns the first result, or is refused if a failover has lost the write.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { drawOne } from "../configuration/configuration.ts";
import { type IsLost, versionOf } from "./ledger.ts";
import { SiteClients, urlsOf } from "./site_clients.ts";
import type { Site, Sites } from "./sites.ts";

interface Exchange {
  readonly target: string;
  readonly init: RequestInit;
  readonly versions: readonly number[];
  readonly atMs: number;
}

/** The time for which clients retry. */
const retryWindowMs = 300_000;
const concurrency = 16;
/** A batch reports the failures of its operations in its body. */
const failedOperation = /"status":[45]/;
const transientStatus = /"status":(429|503|504)/;

/** The acknowledged writes of a run. */
export class LateRetries {
  readonly #sites: Sites;
  readonly #network: SiteClients;
  #exchanges: Exchange[] = [];

  constructor(sites: Sites) {
    this.#sites = sites;
    this.#network = new SiteClients(sites, "late retries");
  }

  /** Records a request with status 200 if it is a write that has succeeded completely. */
  record(url: URL, { method, headers: given, body }: RequestInit, response: Uint8Array): void {
    const headers = new Headers(given);
    if (!headers.has("idempotency-key") || !headers.has("ankylo-retry-scope")) return;
    const text = new TextDecoder().decode(response);
    const versions = versionsIn(text);
    if (versions.length === 0 || failedOperation.test(text)) return;
    // A failover may end the session, and the attempt may have had little time left.
    for (const name of ["ankylo-session", "ankylo-timeout"]) headers.delete(name);
    const [target, atMs] = [url.pathname + url.search, this.#sites.clock.monotonicMs()];
    this.#exchanges.push({ target, init: { method, headers, body }, versions, atMs });
  }

  /** Repeats the writes so far, and keeps a quarter of them for the next primary. Returns their number. */
  async repeat(primary: Site, isLost: IsLost): Promise<number> {
    const { clock, random } = this.#sites;
    const due = this.#exchanges.filter(({ atMs }) => clock.monotonicMs() - atMs < retryWindowMs);
    this.#exchanges = due.filter(() => random.below(4) === 0);
    const waiting = due.values();
    await Promise.all(Array.from({ length: concurrency }, async () => {
      for (const exchange of waiting) await this.#repeatOne(exchange, { primary, isLost });
    }));
    return due.length;
  }

  async #repeatOne(
    { target, init, versions }: Exchange,
    { primary, isLost }: { readonly primary: Site; readonly isLost: IsLost },
  ): Promise<void> {
    let text = "";
    const settled: unknown[] = [];
    await this.#sites.until(async () => {
      const url = drawOne(this.#sites.random, urlsOf(primary)) + target;
      const response = await this.#network.fetch(url, init);
      text = await response.text();
      if (response.ok && target.startsWith("/v1/batch")) text = withSettled(text, settled);
      const isTransient = transientStatus.test(`"status":${response.status} ${text}`);
      return !isTransient || text.includes("retry_scope_changed");
    }, 60_000);
    const kept = versions.filter((version) => !isLost(version));
    const message = `A repeat of ${target}, committed at ${versions}, returns ${text}`;
    if (kept.length === versions.length) return deepEqual(versionsIn(text), versions, message);
    const isRefused = text.includes("retry_scope_changed");
    ok(isRefused && versionsIn(text).every((version) => kept.includes(version)), message);
  }
}

/**
 * Completes a batch's response with the results of earlier attempts, as the clients do. While a fault refuses random
 * proposals, hardly any attempt of a long batch succeeds as a whole. An operation's version must never change.
 */
function withSettled(text: string, settled: unknown[]): string {
  const results = JSON.parse(text).results.map((result: { status: number }, at: number) => {
    if (result.status === 200) deepEqual(result, settled[at] ??= result);
    return transientStatus.test(JSON.stringify(result)) ? settled[at] ?? result : result;
  });
  return JSON.stringify({ results });
}

function versionsIn(text: string): number[] {
  return Array.from(text.matchAll(/"versionstamp":"(\w+)"/g), ([, stamp]) => versionOf(stamp));
}
