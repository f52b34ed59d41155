/**
 * Simulated clusters that share a scheduler and an archive: a primary and its standbys.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { Node } from "../../../server/node/node.ts";
import type { NodeConfig } from "../../../server/node/node_config.ts";
import type { SwitchoverPeer } from "../../../server/backup/switchover/switchover_steps.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { ArchiveError, type ObjectStore } from "../../../storage/mod.ts";
import { type Random, SeededRandom, withTimeLimit } from "../../../storage/env/mod.ts";
import { MemoryHub } from "../../consensus/memory_transport.ts";
import {
  foundersOf,
  SimMember,
  type SimWorld,
  simWorld,
} from "../../sharding/cluster/sim_members.ts";
import { FaultyStore } from "../../support/faulty_store.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import type { DiskImage } from "../disk_image.ts";
import { PowerLossError } from "../scheduler.ts";
import { SimClock } from "../sim_clock.ts";

export const archiveUrl = "s3://backup";

/** The shape of a cluster. */
export interface SiteOptions {
  readonly nodeCount?: number;
  /** Gives each node a second data thread. */
  readonly hasThreads?: boolean;
  readonly shardCount?: number;
  readonly replicaCount?: number;
  readonly segmentSizeBytes?: number;
  readonly protocolVersion?: number;
  readonly clockAheadMs?: number;
  /** The delay between its nodes; a millisecond by default. */
  readonly peerDelayMs?: number;
  readonly options?: NodeConfig["options"];
  /** Set for a standby. */
  readonly delayMs?: number;
  readonly isArchiving?: boolean;
  /** The archive that it writes, and the one that it follows; `archiveUrl` by default. */
  readonly archive?: string;
  readonly follow?: string;
}

/** What the clusters share. */
export class Sites {
  readonly world: SimWorld = simWorld();
  readonly scheduler = this.world.scheduler;
  readonly clock: SimClock = new SimClock(this.scheduler);
  readonly random: Random;
  readonly store: FaultyStore;
  readonly all: Site[] = [];
  readonly #otherStores = new Map<string, ObjectStore>();

  constructor(seed: number, store: ObjectStore = new FolderStore(new MemoryDisk(), "/archive")) {
    this.random = new SeededRandom(seed);
    this.store = new FaultyStore(store, {
      random: this.random.fork("store"),
      clock: this.clock,
      failedOneIn: 1e9,
      stalledOneIn: 1e9,
      staleMs: 0,
      delayMsMax: 5,
    });
  }

  /** Returns the store of an archive. */
  storeOf(url: string): ObjectStore {
    if (url === archiveUrl) return this.store;
    const store = this.#otherStores.get(url) ?? new FolderStore(new MemoryDisk(), "/archive");
    this.#otherStores.set(url, store);
    return store;
  }

  /** Starts a cluster. */
  async open(name: string, options: SiteOptions = {}): Promise<Site> {
    const site = new Site(this, name, options);
    this.all.push(site);
    await Promise.all(site.names.map((name) => site.start(name)));
    return site;
  }

  /** Waits until a condition holds. */
  async until(isSo: () => boolean | Promise<boolean>, limitMs = 200_000): Promise<void> {
    const endMs = this.clock.monotonicMs() + limitMs;
    while (!await isSo()) {
      ok(this.clock.monotonicMs() < endMs, `Timed out: ${isSo}`);
      await this.clock.sleep(100);
    }
  }

  /** Runs a scenario in simulated time, and checks that no node has failed. */
  async run<Result>(scenario: () => Promise<Result>, limitMs = 3_600_000): Promise<Result> {
    try {
      return await this.scheduler.until(scenario(), limitMs);
    } finally {
      for (const site of this.all) for (const name of [...site.members.keys()]) site.kill(name);
    }
  }
}

/** One cluster. */
export class Site {
  readonly name: string;
  readonly names: readonly string[];
  readonly members = new Map<string, SimMember>();
  readonly hub: MemoryHub;
  /** Each is called with a node that has lost power. */
  readonly onKill = new Set<(member: SimMember) => void>();
  /** Cuts this cluster alone off from the archives. A hanging call never ends. */
  archiveFault: "failing" | "hanging" | "unmounted" | undefined;
  /** Delays or fails single calls of this cluster to the archives. */
  beforeArchiveCall: ((method: keyof ObjectStore, name: string) => Promise<void>) | undefined;
  readonly #sites: Sites;
  #options: SiteOptions;
  readonly #images = new Map<string, DiskImage>();

  constructor(sites: Sites, name: string, options: SiteOptions) {
    this.name = name;
    this.names = Array.from({ length: options.nodeCount ?? 1 }, (_, index) => `${name}${index}`)
      .flatMap((node) => options.hasThreads ? [node, `${node}.2`] : [node]);
    this.hub = new MemoryHub(sites.clock, { delayMs: options.peerDelayMs ?? 1 });
    this.#sites = sites;
    this.#options = options;
  }

  /** Changes the flags for the next start of its nodes. */
  configure(options: SiteOptions): void {
    this.#options = { ...this.#options, ...options };
  }

  /** Starts a node, on its disk if it has one. */
  async start(name: string, changed: SiteOptions = {}): Promise<void> {
    const { world } = this.#sites;
    const {
      nodeCount: _,
      hasThreads: _hasThreads,
      peerDelayMs: _peerDelayMs,
      delayMs,
      isArchiving = true,
      archive: target = archiveUrl,
      follow = archiveUrl,
      ...options
    } = { ...this.#options, ...changed };
    const schedule = { keepMs: 1e9, keepFullCount: 1, bytesPerSecond: 0 };
    const archive = {
      target,
      store: this.#storeOf(target),
      everyMs: 1_000,
      backlogBytesMax: 2 ** 30,
      schedule,
    };
    // Nodes draw their random numbers from the count, so it is shared between the clusters.
    const own = { ...world, hub: this.hub, startCount: world.startCount++ };
    const [machine] = name.split(".");
    const founders = foundersOf(this.names.filter((one) => !one.includes(".")));
    const member = await SimMember.open(own, name, this.#images.get(name), {
      ...options,
      ...machine === name ? { founders } : { machine, join: machine },
      segmentSizeBytes: options.segmentSizeBytes ?? 262_144,
      archives: isArchiving ? [archive] : [],
      standby: {
        openArchive: (url) => Promise.resolve({ store: this.#storeOf(url) }),
        follow: delayMs === undefined ? undefined : { url: follow, delayMs },
      },
    });
    this.members.set(name, member);
  }

  #storeOf(url: string): ObjectStore {
    const empty = new FolderStore(new MemoryDisk(), "/archive");
    const call = <Result>(use: (store: ObjectStore) => Promise<Result>): Promise<Result> => {
      const fault = this.archiveFault;
      if (fault === "hanging") return new Promise(() => {});
      if (fault === "failing") return Promise.reject(new ArchiveError("store_unavailable", "Cut"));
      return use(fault === "unmounted" ? empty : this.#sites.storeOf(url));
    };
    const hooked = (method: keyof ObjectStore, name: string): typeof call => (use) =>
      this.beforeArchiveCall?.(method, name).then(() => call(use)) ?? call(use);
    return {
      put: (name, bytes) => hooked("put", name)((store) => store.put(name, bytes)),
      get: (name) => hooked("get", name)((store) => store.get(name)),
      list: (prefix, options) => hooked("list", prefix)((store) => store.list(prefix, options)),
      delete: (name) => hooked("delete", name)((store) => store.delete(name)),
    };
  }

  /** Cuts the power of a node. */
  kill(name: string): void {
    const member = this.members.get(name);
    if (member === undefined) return;
    this.members.delete(name);
    // Closing its connections may make it write to the disk that has just lost power.
    const fatal = [...member.fatal];
    this.#images.set(name, member.kill());
    for (const notify of this.onKill) notify(member);
    if (fatal.length > 0) throw fatal[0];
  }

  /** Kills some nodes, by default all, and starts them again after a while. */
  async restart(downMs: number, names: readonly string[] = this.names): Promise<void> {
    for (const name of names) this.kill(name);
    await this.#sites.clock.sleep(downMs);
    await Promise.all(names.map((name) => this.start(name)));
  }

  /** Sends a request to a random node. A node that dies meanwhile does not respond. */
  async call<Result>(
    request: (node: Node, options: { readonly deadlineMs: number }) => Promise<Result>,
    limitMs = 3_000,
  ): Promise<Result> {
    const { clock, random } = this.#sites;
    await clock.sleep(1);
    const member = this.members.get(this.names[random.below(this.names.length)]);
    if (member === undefined) throw new ShardError("no_leader", "The node is down");
    const response = request(member.node, { deadlineMs: member.clock.monotonicMs() + limitMs })
      // A response of the archive may resume the work of a dead node.
      .catch((error) =>
        error instanceof PowerLossError ? new Promise<never>(() => {}) : Promise.reject(error)
      );
    const failure = () => new ShardError("outcome_unknown", "The node has not responded");
    return await withTimeLimit(response, { clock, limitMs: limitMs + 500, failure });
  }

  /** Repeats a request until it succeeds. */
  async insist<Result>(
    request: (node: Node, options: { readonly deadlineMs: number }) => Promise<Result>,
  ): Promise<Result> {
    for (let attempt = 1;; attempt++) {
      try {
        return await this.call(request, 10_000);
      } catch (error) {
        if (!(error instanceof ShardError) || attempt === 100) throw error;
        await this.#sites.clock.sleep(300);
      }
    }
  }

  /** The cluster as a switchover reaches it. */
  get peer(): SwitchoverPeer {
    const { clock } = this.#sites;
    const of = ({ switchover }: Node): SwitchoverPeer => {
      ok(switchover !== undefined);
      return switchover;
    };
    return {
      status: ({ deadlineMs }) =>
        this.call((node, options) => of(node).status(options), deadlineMs - clock.monotonicMs()),
      run: (step, { deadlineMs }) =>
        this.call((node, options) => of(node).run(step, options), deadlineMs - clock.monotonicMs()),
    };
  }

  /** Waits until the archive has a full backup of this cluster. */
  backedUp(): Promise<void> {
    return this.#sites.until(() =>
      [...this.members.values()].some(({ node }) => node.archives.status(archiveUrl)?.isProtected)
    );
  }

  /** Returns the texts of all keys. */
  async contents(): Promise<Map<string, string>> {
    const { entries } = await this.insist(({ database }, options) =>
      database.scan({}, { ...options, limit: 100_000 })
    );
    return new Map(entries.map(({ key, bytes }) => [key, new TextDecoder().decode(bytes)]));
  }
}
