/**
 * Chooses the node for reads that any replica may serve: the one that answers a probe fastest.
 *
 * Only nodes in the cluster of the current URL count. A linked site would end the session, and a standby would wait for
 * it. Two nodes are in one cluster if their shard maps name a common leader.
 *
 * Reads trigger the probes but never wait for them, so an idle client sends nothing and has no timer.
 *
 * @module
 */
import { alarm, now, sleep } from "../core/time.ts";
import { sendWithSignal } from "../http/with_signal.ts";
import { type ConnectionSettings, tokenOf } from "./connection_settings.ts";

/** What the probes of one URL have found. */
interface Measurement {
  readonly url: string;
  /** The process IDs in its shard map. */
  readonly leaders: readonly string[];
  /** Infinity if it should serve no reads. */
  readonly roundTripMs: number;
}

/** A short program does not need a measurement. */
const firstDelayMs = 1_000;
const intervalMs = 10_000;
const probeMsMax = 1_000;
/** A node may be ready and still fail reads, for example because it lags. */
const avoidedMs = 10_000;

/** The distances from one client to its URLs. */
export class NearestNode {
  /** The measurement in progress. It never rejects. */
  measuring: Promise<void> | undefined;
  readonly #settings: ConnectionSettings;
  readonly #closing: AbortSignal;
  readonly #avoidedUntil = new Map<string, number>();
  #measurements: readonly Measurement[] = [];
  #measureAt = now() + firstDelayMs;

  constructor(settings: ConnectionSettings, closing: AbortSignal) {
    this.#settings = settings;
    this.#closing = closing;
  }

  /** Returns the nearest healthy URL in the cluster of another, if it is known. Starts a measurement if one is due. */
  beside(current: string): string | undefined {
    const time = now();
    if (time > this.#measureAt && !this.measuring) {
      this.#measureAt = time + intervalMs;
      this.measuring = this.#measureAll().catch(() => {}).finally(() => this.measuring = undefined);
    }
    const own = this.#measurements.find(({ url }) => url === current)?.leaders ?? [];
    const healthy = this.#measurements.filter(({ url, leaders, roundTripMs }) =>
      roundTripMs < Infinity && time >= (this.#avoidedUntil.get(url) ?? time) &&
      leaders.some((id) => own.includes(id))
    );
    // Among nodes that are about equally near, the order of the URLs decides, and not jitter.
    const limitMs = 1.25 * Math.min(...healthy.map(({ roundTripMs }) => roundTripMs)) + 1;
    return healthy.find(({ roundTripMs }) => roundTripMs <= limitMs)?.url;
  }

  /** Leaves out a node for a while, because it has failed a request. */
  avoid(url: string): void {
    if (this.#settings.urls.includes(url)) this.#avoidedUntil.set(url, now() + avoidedMs);
  }

  async #measureAll(): Promise<void> {
    const { urls, options } = this.#settings;
    const token = await tokenOf(options, { endsAt: now() + intervalMs, signal: this.#closing });
    const measurements = urls.map((url) => this.#measure(url, token).catch(() => []));
    this.#measurements = (await Promise.all(measurements)).flat();
  }

  async #measure(url: string, token: string | undefined): Promise<Measurement> {
    const headers: Record<string, string> = token ? { authorization: `Bearer ${token}` } : {};
    const map = await this.#get(url, "/v1/shards/map", headers);
    const { nodes, shards } = JSON.parse(map.text) as {
      nodes: { id: string }[];
      shards?: unknown[];
    };
    const leaders = nodes.map(({ id }) => id);
    // A router has no data, so its distance says nothing about that of a read.
    if (shards?.length === 0) return { url, leaders, roundTripMs: Infinity };
    // The first request may have had to open a connection, which undici reuses only in a later turn of the event loop.
    await sleep(1, this.#closing);
    const ready = await this.#get(url, "/readyz", {});
    // The data of a former primary or a rehearsal does not follow the primary's.
    const isHealthy = ready.ok && (ready.role === null || ready.role === "standby");
    const roundTripMs = isHealthy ? Math.min(map.elapsedMs, ready.elapsedMs) : Infinity;
    return { url, leaders, roundTripMs };
  }

  async #get(
    url: string,
    path: string,
    headers: Record<string, string>,
  ): Promise<{ ok: boolean; role: string | null; text: string; elapsedMs: number }> {
    const late = alarm(probeMsMax, this.#closing);
    const sentAt = now();
    try {
      const request = { url, path, headers, redirect: "manual" } as const;
      const reply = await sendWithSignal(this.#settings.transport, request, late.signal);
      const text = await reply.text();
      const role = reply.headers.get("ankylo-role");
      return { ok: reply.ok, role, text, elapsedMs: now() - sentAt };
    } finally {
      late.clear();
    }
  }
}
