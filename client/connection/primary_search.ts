/**
 * Decides whether a client's URLs may include a primary. If so, no standby may serve its default reads.
 *
 * An unreachable URL may be the primary, unless it is known to be a node of a standby.
 *
 * @module
 */
import { type ConnectionSettings, tokenOf } from "./connection_settings.ts";
import { alarm, now } from "../core/time.ts";
import type { Transport } from "../http/transport.ts";
import { sendWithSignal } from "../http/with_signal.ts";
import type { ConnectOptions } from "../types.ts";

/** The field `cluster` of `GET /v1/shards/map`. */
interface Cluster {
  readonly id: string;
  /** The advertised URL of each node. */
  readonly urls: readonly string[];
}

const probeMsMin = 1_000;
const probeMsMax = 8_000;
/** Time for which the result of a search is used. A standby may be promoted, or a node may return. */
const absentMs = 5_000;
const possibleMs = 500;

/** What one client knows of the roles of its URLs. */
export class PrimarySearch {
  /** True if all URLs are known to lead to standbys, former primaries or rehearsals. */
  isAbsent = false;
  /** Set once a primary has served a request. */
  hasSeenPrimary = false;
  /** The URLs whose last response was that of a standby or a former primary. */
  readonly secondaries: Set<string> = new Set();
  readonly #urls: readonly string[];
  readonly #options: ConnectOptions;
  readonly #transport: Transport;
  readonly #closing: AbortSignal;
  readonly #clusters = new Map<string, Cluster>();
  #running: Promise<void> | undefined;
  /** Set once a URL has led to a former primary, whose successor may still be a standby. */
  #hasSeenFormer = false;
  #validUntil = -Infinity;
  #probeMs = probeMsMin;

  constructor({ urls, options, transport }: ConnectionSettings, closing: AbortSignal) {
    this.#transport = transport;
    this.#urls = urls;
    this.#options = options;
    this.#closing = closing;
  }

  /** The search in progress. It never rejects. */
  get running(): Promise<void> | undefined {
    return this.#running;
  }

  /** True if `isAbsent` is too old to be used during the next search: another cluster may have been promoted. */
  get isOutdated(): boolean {
    return now() > this.#validUntil + absentMs && this.#clusterCount > 1;
  }

  /** Notes that a primary has served a request. */
  foundAt(url: string): void {
    this.hasSeenPrimary = true;
    this.isAbsent = false;
    this.secondaries.delete(url);
  }

  /** Updates `isAbsent`, unless it is recent. Resolves when that is done, or the signal aborts. */
  async refresh(signal: AbortSignal): Promise<void> {
    if (now() < this.#validUntil || this.#listsBothSides) return;
    const running = this.#running ??= this.#search().finally(() => this.#running = undefined);
    if (signal.aborted) return;
    await new Promise((resolve) => {
      signal.addEventListener("abort", resolve, { once: true });
      running.then(resolve, resolve);
    });
  }

  get #clusterCount(): number {
    return new Set([...this.#clusters.values()].map(({ id }) => id)).size;
  }

  get #listsBothSides(): boolean {
    return (this.hasSeenPrimary || this.#hasSeenFormer) && this.#clusterCount > 1;
  }

  async #search(): Promise<void> {
    // Two clusters may swap their roles between the responses of one round.
    this.isAbsent = await this.#findsNone() &&
      (this.#clusterCount <= 1 || await this.#findsNone()) && !this.#listsBothSides;
    this.#validUntil = now() + (this.isAbsent ? absentMs : possibleMs);
  }

  async #findsNone(): Promise<boolean> {
    const late = alarm(this.#probeMs, this.#closing);
    const roles = await Promise.all(this.#urls.map(async (url) => {
      const role = await this.#probe(url, late.signal).catch(() => undefined);
      if (role === "primary") late.abort();
      return role;
    }));
    late.clear();
    if (roles.includes("primary")) return false;
    // A standby has just responded, so the link is slow.
    if (!roles.includes("secondary")) this.#probeMs = Math.min(probeMsMax, 2 * this.#probeMs);
    const reached = this.#urls.filter((_, at) => roles[at] !== undefined);
    return this.#urls.every((url) => reached.includes(url) || this.#isPeerOf(reached, url));
  }

  /** A primary states no role. */
  async #probe(url: string, signal: AbortSignal): Promise<"primary" | "secondary" | undefined> {
    const secret = await tokenOf(this.#options, { endsAt: Infinity, signal });
    const headers: Record<string, string> = secret ? { authorization: `Bearer ${secret}` } : {};
    const request = { url, path: "/v1/shards/map", headers, redirect: "manual" } as const;
    const response = await sendWithSignal(this.#transport, request, signal);
    const cluster: Cluster | undefined = (await response.json().catch(() => {}))?.cluster;
    if (cluster?.id) this.#clusters.set(url, cluster);
    this.#hasSeenFormer ||= response.headers.get("ankylo-role") === "former-primary";
    if (response.headers.has("ankylo-role")) return "secondary";
    if (response.ok) return "primary";
    // A proxy may refuse this path.
    return response.status < 500 && this.secondaries.has(url) ? "secondary" : undefined;
  }

  /** Tells whether an unreachable URL is in the same cluster as one that has responded. */
  #isPeerOf(reached: readonly string[], url: string): boolean {
    const clusters = reached.flatMap((one) => this.#clusters.get(one) ?? []);
    const known = this.#clusters.get(url);
    if (known) return clusters.some(({ id }) => id === known.id);
    if (clusters.some(({ urls }) => urls.includes(url))) return true;
    // The client has other names for the nodes, as with mapped ports: one for each, and a majority has responded.
    const { length } = this.#urls;
    return this.#clusterCount === 1 && 2 * clusters.length > length &&
      clusters[0].urls.length === length && !reached.some((one) => clusters[0].urls.includes(one));
  }
}
