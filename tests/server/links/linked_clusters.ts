/**
 * Clusters in one virtual time, joined by a {@linkcode LinkCaller} in memory. The address of each is `https://NAME`.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { Node } from "../../../server/node/lifecycle.ts";
import {
  type Command,
  type Database,
  type LinkAdmin,
  type LinkCaller,
  LinkError,
  type LinkView,
  type LinkWish,
  ShardError,
} from "../../../server/node/mod.ts";
import type { LinksConfig } from "../../../server/links/links.ts";
import type { NodeOptions } from "../../../server/node/options.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { type Clock, SeededRandom } from "../../../storage/env/mod.ts";
import { MemoryHub } from "../../consensus/memory_transport.ts";
import { flushingOptions } from "../../sim/configuration/cluster_shapes.ts";
import { FlowingClock } from "../../sim/time/flowing_clock.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { dataDirectory } from "../../support/sharding/test_node.ts";

/** The shape of a cluster. */
export interface SiteShape {
  /** 1 by default, both. */
  readonly nodeCount?: number;
  readonly shardCount?: number;
  /** Set to place the shards. */
  readonly replicaCount?: number;
  /** Its clock less the true one. */
  readonly aheadMs?: number;
  /** By default, memtables are tiny. */
  readonly options?: Partial<NodeOptions>;
  /** The protocol to which a single node is pinned. */
  readonly peerProtocol?: number;
  readonly limits?: Partial<Omit<LinksConfig, "caller">>;
}

/** A request or an answer on its way. */
export interface Passing {
  readonly from: string;
  readonly to: string;
  readonly isAnswer: boolean;
  readonly bytes: Uint8Array;
}

/** See the module. */
export class LinkedClusters {
  readonly clock = new FlowingClock();
  readonly sites = new Map<string, Site>();
  /** Fatal errors, and lines of the level `error`. */
  readonly faults: unknown[] = [];
  /** Returns the bytes that arrive; undefined loses them. */
  onTheWay: (passing: Passing) => Uint8Array | undefined = ({ bytes }) => bytes;
  /** Returns the time that the way takes. */
  delayMs: (passing: Passing) => number = () => 1;
  /** The bytes that have passed. */
  passedBytes = 0;
  startCount = 0;
  readonly #cut = new Set<string>();

  static async open(shapes: Record<string, SiteShape>): Promise<LinkedClusters> {
    const all = new LinkedClusters();
    await Promise.all(
      Object.entries(shapes).map(([name, shape]) => {
        const site = new Site(name, shape, all);
        all.sites.set(name, site);
        return site.start();
      }),
    );
    return all;
  }

  site(name: string): Site {
    const site = this.sites.get(name);
    ok(site !== undefined, `There is a cluster ${name}`);
    return site;
  }

  /** Adds a link on `from`. */
  link(from: string, to: string, wish: LinkWish = {}): Promise<LinkView> {
    const site = this.site(from);
    return site.links.put(to, { url: `https://${to}`, as: from, ...wish }, site.soon);
  }

  /** Cuts the way between two clusters. */
  cut(one: string, other: string): void {
    this.#cut.add([one, other].sort().join());
  }

  heal(): void {
    this.#cut.clear();
  }

  /** Waits until something is true, for a minute of virtual time at most. */
  async until(what: string, isTrue: () => boolean | Promise<boolean>): Promise<void> {
    const endMs = this.clock.monotonicMs() + 60_000;
    while (!await isTrue()) {
      ok(this.clock.monotonicMs() < endMs, `It comes to pass: ${what}`);
      await this.clock.sleep(100);
    }
  }

  /** Waits until all links run and nothing waits. */
  async settled(): Promise<void> {
    let quietCount = 0;
    await this.until("all links run, and nothing waits", async () => {
      let isQuiet = true;
      for (const site of this.sites.values()) {
        const { links } = await site.links.list(site.soon);
        isQuiet &&= links.every(({ state, lagMicros }) => state === "running" && lagMicros === 0);
      }
      return (quietCount = isQuiet ? quietCount + 1 : 0) >= 2;
    });
  }

  /** Returns the way from a cluster to the others. */
  callerOf(from: string): LinkCaller {
    return {
      call: async ({ url, token }, message, { signal }) => {
        const to = url.replace("https://", "");
        const pass = async (passing: Passing) => {
          await this.clock.sleep(this.delayMs(passing));
          const isCut = this.#cut.has([from, to].sort().join());
          const bytes = isCut ? undefined : this.onTheWay(passing);
          if (bytes === undefined) throw new LinkError("unreachable", `Cannot reach ${url}`);
          this.passedBytes += bytes.length;
          return bytes.slice();
        };
        const request = await pass({ from, to, isAnswer: false, bytes: message });
        const site = this.sites.get(to);
        if (!site?.nodes.size) throw new LinkError("unreachable", `Cannot reach ${url}`);
        if (site.token !== token) throw new LinkError("denied", "The token is wrong", "token");
        const bytes = await site.links.answer(request, { signal }).catch((error) => {
          throw error instanceof ShardError ? new LinkError("unreachable", error.message) : error;
        });
        return await pass({ from: to, to: from, isAnswer: true, bytes });
      },
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.sites.values()].map((site) => site.stop()))
      .finally(() => this.clock.halt());
    deepEqual(this.faults, []);
  }
}

/** One cluster. */
export class Site {
  readonly name: string;
  readonly nodes = new Map<string, Node>();
  /** By the names of the nodes. A test may put others in their place while those are closed. */
  readonly disks = new Map<string, MemoryDisk>();
  /** The way between its nodes. The address of each is `NAME:4513`. */
  readonly hub: MemoryHub;
  /** The token that it wants of peers. */
  token: string | undefined;
  aheadMs: number;
  /** The pin of a single node at its next start. */
  peerProtocol: number | undefined;
  readonly #shape: SiteShape;
  readonly #all: LinkedClusters;
  readonly #names: readonly string[];
  #callsAs: string | undefined;

  constructor(name: string, shape: SiteShape, all: LinkedClusters) {
    this.name = name;
    this.aheadMs = shape.aheadMs ?? 0;
    this.peerProtocol = shape.peerProtocol;
    this.#shape = shape;
    this.#all = all;
    this.hub = new MemoryHub(all.clock, { delayMs: 0.25 });
    this.#names = Array.from({ length: shape.nodeCount ?? 1 }, (_, at) => `${name}${at + 1}`);
  }

  /** The last node that is open. */
  get node(): Node {
    const node = [...this.nodes.values()].at(-1);
    ok(node !== undefined, `${this.name} is open`);
    return node;
  }

  get links(): LinkAdmin {
    return this.node.links;
  }

  get database(): Database {
    return this.node.database;
  }

  /** A deadline that no test reaches. */
  get soon(): { deadlineMs: number } {
    return { deadlineMs: this.#all.clock.monotonicMs() + 30_000 };
  }

  /** Opens some nodes, or all, if they are closed. */
  async start(names: readonly string[] = this.#names): Promise<void> {
    const closed = names.filter((name) => !this.nodes.has(name));
    // The coordinator comes last: all others have claimed, and wait.
    await Promise.all(
      closed.map((name, place) =>
        this.#all.clock.sleep(40 * (closed.length - place)).then(() => this.#open(name))
      ),
    );
  }

  /** Closes some nodes, or all. */
  async stop(names: readonly string[] = this.#names): Promise<void> {
    const nodes = names.map((name) => this.nodes.get(name));
    for (const name of names) this.nodes.delete(name);
    await Promise.all(nodes.map((node) => node?.close()));
  }

  /** Restarts it. Returns a function that closes it and puts its folders back as they are now. */
  async copyFolders(): Promise<() => Promise<void>> {
    await this.stop();
    const copies = [...this.disks].map(([name, disk]) => [name, copyOf(disk)] as const);
    await this.start();
    return async () => {
      await this.stop();
      for (const [name, disk] of copies) this.disks.set(name, disk);
    };
  }

  /** Restarts it, and starts a copy of its folders beside it. That one's way to all others is cut. */
  async clone(): Promise<Site> {
    const twin = new Site(this.name, this.#shape, this.#all);
    twin.#callsAs = `${this.name} again`;
    for (const name of this.#all.sites.keys()) this.#all.cut(twin.#callsAs, name);
    await this.stop();
    for (const [name, disk] of this.disks) twin.disks.set(name, copyOf(disk));
    await this.start();
    await twin.start();
    return twin;
  }

  /** Puts many keys in one commit. */
  putAll(keys: readonly string[], text: string): Promise<number> {
    const value = { bytes: new TextEncoder().encode(text), contentType: "text/plain" };
    const mutations = keys.map((key) => ({ op: "set", key, value } as const));
    return this.run({ kind: "transaction", checks: [], reads: [], mutations });
  }

  /** Commits a command; returns its version. */
  async run(command: Command): Promise<number> {
    const result = await this.database.run(command, this.soon);
    ok(result.outcome === "committed", `It is committed, not ${result.outcome}`);
    return result.version;
  }

  put(key: string, text: string): Promise<number> {
    const value = { bytes: new TextEncoder().encode(text), contentType: "text/plain" };
    return this.run({ kind: "put", key, value });
  }

  delete(key: string): Promise<number> {
    return this.run({ kind: "delete", key });
  }

  /** Returns the text of each key. */
  async texts(): Promise<Record<string, string>> {
    const { entries } = await this.database.scan({}, { limit: 1_000_000, ...this.soon });
    return Object.fromEntries(entries.map((one) => [one.key, new TextDecoder().decode(one.bytes)]));
  }

  /** Returns its link to a cluster; undefined if it has none. */
  async view(name: string): Promise<LinkView | undefined> {
    return (await this.links.list(this.soon)).links.find((link) => link.name === name);
  }

  /** Returns the texts of its events of a kind. */
  events(kind: string): string[] {
    return this.node.cluster.events({ limit: 1_000 }).filter((event) => event.kind === kind)
      .map(({ reason }) => reason);
  }

  async #open(name: string): Promise<void> {
    const all = this.#all;
    const { options = flushingOptions(name, this.#shape), limits, shardCount, replicaCount } =
      this.#shape;
    const clock: Clock = {
      wallMicros: () => all.clock.wallMicros() + 1_000 * this.aheadMs,
      monotonicMs: () => all.clock.monotonicMs(),
      sleep: (delayMs) => all.clock.sleep(delayMs),
      setTimer: (delayMs, fire) => all.clock.setTimer(delayMs, fire),
      defer: (run) => all.clock.defer(run),
      yield: () => all.clock.yield(),
    };
    const disk = this.disks.get(name) ?? new MemoryDisk();
    this.disks.set(name, disk);
    const peerAddress = `${name}:4513`;
    const node = await Node.open({
      ...{ disk, clock, dataDirectory, replicaCount, nodeName: name },
      random: new SeededRandom(++all.startCount),
      logger: {
        log(level, event, fields) {
          if (level === "error") all.faults.push({ event, ...fields });
        },
      },
      options: { log: { segmentSizeBytes: 1_048_576 }, ...options },
      executor: new InlineCompactionExecutor({ disk, clock }),
      layout: { shardCount: shardCount ?? 1 },
      peerProtocol: this.peerProtocol,
      links: {
        ...{ logSizeBytesMax: 2 ** 33, awayMs: 7 * 86_400_000, ...limits },
        caller: all.callerOf(this.#callsAs ?? this.name),
      },
      cluster: this.#names.length === 1 ? undefined : {
        transport: this.hub.transport(peerAddress),
        founders: this.#names.map((name) => ({ name, address: `${name}:4513` })),
        introduction: () => ({ role: "data", zone: "", peerAddress, apiUrl: `http://${name}` }),
      },
      onFatal: (error) => all.faults.push(error),
    });
    this.nodes.set(name, node);
  }
}

/** Returns keys that are in order. */
export function keysOf(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, at) => prefix + String(at).padStart(6, "0"));
}

function copyOf(disk: MemoryDisk, copy = new MemoryDisk(), folder = dataDirectory): MemoryDisk {
  copy.createDirectory(folder);
  for (const { name, isDirectory } of disk.list(folder)) {
    const path = `${folder}/${name}`;
    if (isDirectory) {
      copyOf(disk, copy, path);
      continue;
    }
    const [source, target] = [disk.open(path, "read"), copy.open(path, "create")];
    const bytes = new Uint8Array(source.sizeBytes());
    source.readSync(bytes, 0);
    target.writeSync(bytes, 0);
    for (const file of [source, target]) file.close();
  }
  return copy;
}
