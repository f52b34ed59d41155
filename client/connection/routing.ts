/**
 * Caches the shard map, and the addresses at which this client can reach the leaders.
 *
 * Routing only saves a hop: any node serves any key, so a stale or missing map is harmless. Calls
 * trigger refreshes but never wait for them, and an idle client has no timer.
 *
 * A supplied URL takes precedence. An advertised one is used only if the very process that the map
 * names answers there: a copy of a cluster advertises the addresses of its original.
 *
 * @module
 */
import { type ConnectionSettings, tokenOf } from "./connection_settings.ts";
import { hashOfKey, type PartitionRule } from "./key_hash.ts";
import { alarm, now } from "../core/time.ts";
import type { Transport } from "../http/transport.ts";
import { sendWithSignal } from "../http/with_signal.ts";
import type { ConnectOptions } from "../types.ts";

/** The response of `GET /v1/shards/map`. */
interface ShardMap {
  readonly partitionKey: PartitionRule;
  readonly tokenRequired: boolean;
  readonly nodes: readonly { readonly id: string; readonly url: string | null }[];
  /** In hash order. `leader` is an index into `nodes`. */
  readonly shards: readonly { readonly start: number; readonly leader: number | null }[];
}

/** The response of `GET /v1/identity`. */
interface Identity {
  readonly id?: string;
  /** The ID in a map whose node does not know the process. */
  readonly memberId?: string;
}

/** The globals that tell which addresses a runtime may contact. */
interface Runtime {
  readonly Deno?: {
    readonly permissions?: { querySync?(query: { name: "net"; host: string }): { state: string } };
  };
  readonly origin?: string;
}

/** Delay of the first refresh, which a short program does not need, and of one after a failure. */
const refreshMsMin = 1_000;
const refreshMs = 10_000;
/** Delay after a refusal: a proxy hides the map, or the token may not read it. */
const refusedMs = 60_000;
/** Routes expire because an address may be reassigned while the client is idle. */
const routeAgeMsMax = 20_000;
const requestMsMax = 1_000;

/** An immutable mapping from keys to the URLs of their leaders. */
export class Routes {
  readonly #rule: PartitionRule;
  readonly #starts: readonly number[];
  readonly #urls: readonly (string | undefined)[];
  /** True if all keys have the same route. */
  readonly isUniform: boolean;

  constructor(map: ShardMap, nodeUrls: readonly (string | undefined)[]) {
    this.#rule = { ...map.partitionKey };
    this.#starts = map.shards.map(({ start }) => start);
    this.#urls = map.shards.map(({ leader }) => nodeUrls[leader ?? -1]);
    this.isUniform = new Set(this.#urls).size <= 1;
  }

  /** Returns the URL of a key's leader or, without a key, of the node that leads every shard. */
  urlOf(key: string | undefined): string | undefined {
    if (this.isUniform) return this.#urls[0];
    if (typeof key !== "string") return undefined;
    const hash = hashOfKey(key, this.#rule);
    let low = 0;
    for (let high = this.#starts.length - 1; low < high;) {
      const middle = (low + high + 1) >>> 1;
      if (this.#starts[middle] <= hash) low = middle;
      else high = middle - 1;
    }
    return this.#urls[low];
  }
}

/** Keeps the {@linkcode Routes} of one client current. */
export class Routing {
  /** The refresh in progress. It never rejects. */
  refreshing: Promise<void> | undefined;
  /** The URLs that the program supplied. */
  readonly #seeds: readonly string[];
  readonly #options: ConnectOptions;
  readonly #transport: Transport;
  readonly #closing: AbortSignal;
  /** The identity that each address reported, if any. */
  readonly #probes = new Map<string, Identity & { readonly at: number }>();
  #map: ShardMap | undefined;
  #routes: Routes | undefined;
  #expiresAt = 0;
  #refreshAt = now() + refreshMsMin;
  #seedIndex = 0;

  constructor({ urls, options, transport }: ConnectionSettings, closing: AbortSignal) {
    this.#seeds = urls;
    this.#transport = transport;
    this.#options = options;
    this.#closing = closing;
  }

  /** Returns the current routes, and starts a refresh if one is due. */
  routes(): Routes | undefined {
    if (this.#options.routing === false || this.#closing.aborted) return undefined;
    const time = now();
    if (time > this.#refreshAt && !this.refreshing) {
      this.#refreshAt = time + refreshMs;
      this.refreshing = this.#refresh(time).catch(() => {
        this.#seedIndex = (this.#seedIndex + 1) % this.#seeds.length;
        if (this.#seedIndex > 0) this.#refreshSoon();
      }).finally(() => this.refreshing = undefined);
    }
    return time < this.#expiresAt ? this.#routes : undefined;
  }

  /** Stops using an address until a refresh has verified it again. */
  suspend(url: string): void {
    if (!this.#map || !this.#probes.delete(url)) return;
    this.#use(this.#map);
    this.#refreshSoon();
  }

  /** Drops the routes, which may lead to another cluster, and reads the next map from a seed of the primary. */
  moveTo(seed: string): void {
    this.#seedIndex = Math.max(0, this.#seeds.indexOf(seed));
    this.#expiresAt = 0;
    this.#refreshSoon();
  }

  #refreshSoon(): void {
    this.#refreshAt = Math.min(this.#refreshAt, now() + refreshMsMin);
  }

  async #refresh(time: number): Promise<void> {
    const token = tokenOf(this.#options, { endsAt: time + refreshMs, signal: this.#closing });
    const seeds = this.#seeds;
    const [map] = await this.#getAll<ShardMap>(
      [seeds[this.#seedIndex]],
      "/v1/shards/map",
      token instanceof Promise ? await token : token,
    );
    if (map === undefined) throw new Error("Cannot read the shard map");
    if (map === null) {
      this.#refreshAt = time + refusedMs;
      return;
    }
    for (const [url, { at }] of this.#probes) if (time - at >= refreshMs) this.#probes.delete(url);
    const advertised = map.nodes.flatMap(({ url }) => url && this.#mayUse(url, map) ? [url] : []);
    // Seeds may name the nodes differently than the nodes do, as with mapped ports.
    const urls = [...new Set([...advertised, ...seeds.length > 1 ? seeds : []])]
      .filter((url) => !this.#probes.has(url));
    const found = await this.#getAll<Identity>(urls, "/v1/identity");
    urls.forEach((url, index) => this.#probes.set(url, { ...found[index], at: time }));
    this.#use(map);
    this.#expiresAt = time + routeAgeMsMax;
    if (map.shards.some(({ leader }) => leader === null)) {
      // An election is in progress, or this seed is partitioned.
      this.#seedIndex = (this.#seedIndex + 1) % seeds.length;
      this.#refreshSoon();
    }
  }

  #use(map: ShardMap): void {
    const urls = map.nodes.map(({ id, url }) => {
      if (!id) return undefined;
      const isAt = (one: string) => this.#probes.get(one)?.id === id;
      return this.#seeds.find((seed) => isAt(seed) || this.#probes.get(seed)?.memberId === id) ??
        (url && isAt(url) && this.#mayUse(url, map) ? url : undefined);
    });
    this.#routes = new Routes(map, urls);
    this.#map = map;
  }

  /** Returns true if the client may contact an advertised address. */
  #mayUse(url: string, { tokenRequired }: ShardMap): boolean {
    if (this.#seeds.includes(url)) return true;
    const { token } = this.#options;
    // A proxy or a custom `fetch` adds the credentials, so the client cannot control where they go.
    if (tokenRequired && !token) return false;
    // Without TLS, whoever has the address could repeat a node's ID.
    const needsTls = token || this.#seeds.some((seed) => !seed.startsWith("http:"));
    return (needsTls ? /^https:/ : /^https?:/).test(url) && isPermitted(url);
  }

  /** Returns each JSON response: null for a refusal, undefined for a transient failure. */
  async #getAll<Body>(
    urls: string[],
    path: string,
    token?: string,
  ): Promise<(Body | null | undefined)[]> {
    const headers: Record<string, string> = token ? { authorization: `Bearer ${token}` } : {};
    const late = alarm(requestMsMax, this.#closing);
    const bodies = await Promise.all(urls.map(async (url) => {
      try {
        const request = { url, path, headers, redirect: "manual" } as const;
        const response = await sendWithSignal(this.#transport, request, late.signal);
        const text = await response.text();
        if (response.ok) return JSON.parse(text) as Body;
        return response.status < 500 && response.status !== 429 ? null : undefined;
      } catch {
        return undefined;
      }
    }));
    late.clear();
    return bodies;
  }
}

/** Returns false if a request could prompt the user: in a browser, or outside `--allow-net`. */
function isPermitted(url: string): boolean {
  const { Deno: deno, origin } = globalThis as Runtime;
  if (!deno) return origin === undefined;
  try {
    const { hostname, port, protocol } = new URL(url);
    const host = `${hostname}:${port || (protocol === "https:" ? 443 : 80)}`;
    return deno.permissions?.querySync?.({ name: "net", host }).state === "granted";
  } catch {
    return false;
  }
}
