/**
 * Simulated clusters that share a scheduler and an archive: a primary and its standbys.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { ArchiveStatus } from "../../../server/backup/archiving/archive_admin.ts";
import type { ArchiveTarget } from "../../../server/backup/archiving/archive_context.ts";
import type { Node } from "../../../server/node/node.ts";
import type { MemberRole } from "../../../server/node/mod.ts";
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
import { MemberClock } from "../cluster/member_clock.ts";
import { type CommonOptions, drawNodeOptions, drawOne } from "../configuration/configuration.ts";
import { crashed, damages } from "../disk/disk_damage.ts";
import type { DiskImage } from "../disk/disk_image.ts";
import { PowerLossError } from "../time/scheduler.ts";
import { SimClock } from "../time/sim_clock.ts";
import { scanToLimit } from "../checkers/scan_to_limit.ts";

export const archiveUrl = "s3://backup";

/** The shape of a cluster. */
export interface SiteOptions {
  readonly nodeCount?: number;
  /** The only node, and its disk, for a cluster that does not begin empty. */
  readonly lone?: { readonly name: string; readonly image: DiskImage };
  /** Gives each node a second data thread. */
  readonly hasThreads?: boolean;
  readonly shardCount?: number;
  readonly replicaCount?: number;
  readonly segmentSizeBytes?: number;
  readonly protocolVersion?: number;
  readonly isPinned?: boolean;
  readonly clockAheadMs?: number;
  /** The fault with which it first starts. */
  readonly archiveFault?: Site["archiveFault"];
  /** The hook with which it first starts. */
  readonly beforeArchiveCall?: Site["beforeArchiveCall"];
  /** The delay between its nodes; a millisecond by default. */
  readonly peerDelayMs?: number;
  readonly options?: NodeConfig["options"];
  /**
   * Makes each start of a node draw its options and its speed, and each crash the damage to its disk. Only such nodes
   * can be paused.
   */
  readonly drawn?: CommonOptions;
  /** The time between two log segments; a second by default. */
  readonly archiveEveryMs?: number;
  /** Set for a standby. */
  readonly delayMs?: number;
  readonly isArchiving?: boolean;
  /** Makes empty nodes check their archive for an earlier cluster, as `ankylo serve` does. */
  readonly checksArchive?: boolean;
  /** Stops the nodes that are still starting. */
  readonly closing?: AbortSignal;
  /** Its `--backup-*` flags. */
  readonly backupFlags?: ArchiveTarget["flags"];
  readonly secondArchive?: ArchiveTarget;
  /** Lets a standby import API tokens. */
  readonly hasRootToken?: boolean;
  /** The archive that it writes, and the one that it follows; `archiveUrl` by default. */
  readonly archive?: string;
  readonly follow?: string;
  /** Returns the settings in which a node differs from the others. */
  nodeOptionsOf?(name: string): SiteNodeOptions;
}

/** The settings of one node. */
export interface SiteNodeOptions extends Pick<SiteOptions, "isArchiving"> {
  readonly role?: MemberRole;
  readonly zone?: string;
  readonly apiUrl?: string;
  /** See `SimMember.open`. */
  readonly ownRetentionMs?: number;
  readonly ownBackupKeepMs?: number;
  readonly ownQueryPlus?: string;
  readonly isPreviousRelease?: boolean;
}

/** What the clusters share. */
export class Sites {
  readonly world: SimWorld = simWorld();
  readonly scheduler = this.world.scheduler;
  readonly clock: SimClock = new SimClock(this.scheduler);
  readonly random: Random;
  readonly store: FaultyStore;
  readonly all: Site[] = [];
  /** Takes the log of each node that starts from now on. */
  trace: ((line: string) => void) | undefined;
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

  /** Copies the shared archive to another URL, and returns the copy. */
  async copyArchive(url: string): Promise<ObjectStore> {
    const copy = this.storeOf(url);
    for (const { name } of await this.store.list("")) {
      const bytes = await this.store.get(name);
      if (bytes !== undefined) await copy.put(name, bytes);
    }
    return copy;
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
  /** Its nodes, running or not. */
  names: readonly string[];
  readonly members = new Map<string, SimMember>();
  readonly hub: MemoryHub;
  /** Each is called with a node that has lost power, or its connections to the clients. */
  readonly onKill = new Set<(member: SimMember) => void>();
  /** False while clients cannot connect. `call` still reaches the nodes. */
  isReachable = true;
  /** True while a primary may not know of its successor yet. */
  mayAcceptWrites = false;
  /** Cuts this cluster alone off from the archives. A hanging call never ends. */
  archiveFault: "failing" | "hanging" | "unmounted" | undefined;
  /** Delays or fails single calls of this cluster to the archives. */
  beforeArchiveCall: ((method: keyof ObjectStore, name: string) => Promise<void>) | undefined;
  /** Receives the log events of its nodes. */
  onLog: ((node: string, event: string) => void) | undefined;
  readonly #sites: Sites;
  readonly #founders: readonly string[];
  /** For each node that was added later, the member through which it joins. */
  readonly #joins = new Map<string, string>();
  #options: SiteOptions;
  readonly #images = new Map<string, DiskImage>();

  constructor(sites: Sites, name: string, options: SiteOptions) {
    this.name = name;
    if (options.lone) this.#images.set(options.lone.name, options.lone.image);
    this.names = options.lone
      ? [options.lone.name]
      : Array.from({ length: options.nodeCount ?? 1 }, (_, index) => `${name}${index}`)
        .flatMap((node) => options.hasThreads ? [node, `${node}.2`] : [node]);
    this.#founders = this.names.filter((one) => !one.includes("."));
    this.hub = new MemoryHub(sites.clock, { delayMs: options.peerDelayMs ?? 1 });
    this.#sites = sites;
    this.#options = options;
    this.archiveFault = options.archiveFault;
    this.beforeArchiveCall = options.beforeArchiveCall;
  }

  /** Changes the flags for the next start of its nodes. */
  configure(options: SiteOptions): void {
    this.#options = { ...this.#options, ...options };
  }

  /** Starts a new node, which joins through a member. */
  join(name: string, through: string): Promise<void> {
    this.names = [...this.names, name];
    this.#joins.set(name, through);
    return this.start(name);
  }

  /** Kills a node for good. */
  retire(name: string): void {
    this.kill(name);
    this.names = this.names.filter((other) => other !== name);
  }

  /** Starts a node, on its disk if it has one. */
  async start(name: string, changed: SiteOptions = {}): Promise<void> {
    const { world, trace } = this.#sites;
    const {
      nodeCount: _,
      lone,
      hasThreads: _hasThreads,
      peerDelayMs: _peerDelayMs,
      drawn,
      archiveEveryMs = 1_000,
      delayMs,
      isArchiving = true,
      checksArchive,
      backupFlags: flags = { keepMs: 1e9 },
      secondArchive,
      hasRootToken,
      archive: target = archiveUrl,
      follow = archiveUrl,
      nodeOptionsOf: _nodeOptionsOf,
      ...options
    } = { ...this.#options, ...this.#options.nodeOptionsOf?.(name), ...changed };
    const archive = {
      target,
      store: this.#storeOf(target, name),
      everyMs: archiveEveryMs,
      backlogBytesMax: 2 ** 30,
      flags: { ...flags, ...options.ownBackupKeepMs && { keepMs: options.ownBackupKeepMs } },
    };
    // Nodes draw their random numbers from the count, so it is shared between the clusters.
    const own = { ...world, hub: this.hub, startCount: world.startCount++ };
    const [machine] = name.split(".");
    const join = this.#joins.get(name);
    const founders = lone || join ? undefined : foundersOf(this.#founders);
    const member = await SimMember.open(own, name, this.#images.get(name), {
      ...options,
      ...drawn && this.#drawProcess(drawn),
      logger: {
        log: (_, event, fields) => {
          trace?.(`  ${name} ${event} ${JSON.stringify(fields)}`);
          this.onLog?.(name, event);
        },
      },
      ...machine === name ? { founders, join } : { machine, join: machine },
      bootstrap: checksArchive ? { archives: [archive] } : undefined,
      segmentSizeBytes: options.segmentSizeBytes ?? 262_144,
      archives: isArchiving ? [archive].concat(secondArchive ?? []) : [],
      standby: {
        hasRootToken,
        openArchive: (url) => {
          const past = url.startsWith(`${archiveUrl}/`)
            ? url.slice(archiveUrl.length + 1)
            : undefined;
          const target = past ? archiveUrl : url;
          return Promise.resolve({ store: this.#storeOf(target, name), past, target, url: target });
        },
        follow: delayMs === undefined ? undefined : { url: follow, delayMs },
      },
    });
    this.members.set(name, member);
  }

  #drawProcess(common: CommonOptions): Parameters<typeof SimMember.open>[3] {
    const { scheduler, world } = this.#sites;
    const random = this.#sites.random.fork(`start ${world.startCount}`);
    const yieldMsMax = drawOne(random, [0, 1, 10]);
    const yieldMs = (): number => random.fraction() * yieldMsMax;
    return {
      options: drawNodeOptions(random, common),
      diskLatencyMs: drawOne(random, [0.05, 0.2, 1]),
      clock: new MemberClock(scheduler, { rate: 1, jumpMicros: 0, yieldMs }),
    };
  }

  #storeOf(url: string, node: string): ObjectStore {
    const empty = new FolderStore(new MemoryDisk(), "/archive");
    let knowsFolders = false;
    const call = <Result>(use: (store: ObjectStore) => Promise<Result>): Promise<Result> => {
      const fault = this.archiveFault;
      if (fault === "hanging") return new Promise(() => {});
      if (fault === "failing") return Promise.reject(new ArchiveError("store_unavailable", "Cut"));
      const result = use(fault === "unmounted" ? empty : this.#sites.storeOf(url));
      const clock = this.clockOf(node);
      return clock ? result.finally(() => new Promise<void>(clock.whenRunning)) : result;
    };
    const hooked = (method: keyof ObjectStore, name: string): typeof call => (use) =>
      this.beforeArchiveCall?.(method, name).then(() => call(use)) ?? call(use);
    return {
      put: (name, bytes) =>
        hooked("put", name)((store) => {
          // A `FolderStore` fails once when the folders that it has used disappear.
          const fails = knowsFolders && store === empty;
          knowsFolders = store !== empty;
          return fails
            ? Promise.reject(new ArchiveError("store_unavailable", "No such folder"))
            : store.put(name, bytes);
        }),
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
    const [image, { random }] = [member.kill(), this.#sites];
    const damage = this.#options.drawn && drawOne(random, damages);
    this.#images.set(name, damage ? crashed(member.disk.image, { damage, random }) : image);
    for (const notify of this.onKill) notify(member);
    if (fatal.length > 0) throw fatal[0];
  }

  /** Returns a copy of the disk of a node that is down. */
  diskOf(name: string): DiskImage {
    const image = this.#images.get(name);
    ok(image !== undefined && !this.members.has(name));
    return image.fork();
  }

  /** Kills all nodes and empties their disks. */
  wipe(): void {
    for (const name of this.names) this.kill(name);
    this.#images.clear();
  }

  /** Returns the clock that pauses a node, if the node has one. */
  clockOf(name: string): MemberClock | undefined {
    const clock = this.members.get(name)?.clock;
    return clock instanceof MemberClock ? clock : undefined;
  }

  isPaused(name: string): boolean {
    return this.clockOf(name)?.isPaused === true;
  }

  /** Resolves when a paused node continues. */
  running(name: string): Promise<void> {
    return new Promise((resolve) => this.clockOf(name)?.whenRunning(resolve));
  }

  /** Resets and refuses the connections of clients, because the cluster may accept writes that it should not. */
  disconnectClients(): void {
    [this.isReachable, this.mayAcceptWrites] = [false, true];
    for (const member of this.members.values()) for (const notify of this.onKill) notify(member);
  }

  reconnectClients(): void {
    [this.isReachable, this.mayAcceptWrites] = [true, false];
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
    if (member === undefined || this.isPaused(member.name)) {
      throw new ShardError("no_leader", "The node is down");
    }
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
    limitMs = 10_000,
  ): Promise<Result> {
    for (let attempt = 1;; attempt++) {
      try {
        return await this.call(request, limitMs);
      } catch (error) {
        if (!(error instanceof ShardError) || attempt === 100) throw error;
        await this.#sites.clock.sleep(300);
      }
    }
  }

  /** Returns local state of a primary's node, after a linearizable read: one that has just restarted may be behind. */
  currentState<State>(read: (node: Node) => State): Promise<State> {
    return this.insist(async (node, options) => {
      const { role } = node.clusterRole;
      if (role !== "primary") throw new ShardError("standby", `The node has the role ${role}`);
      await node.database.scan({}, { ...options, limit: 1 });
      return read(node);
    });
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

  /** The state of the archive, if a node is the archiver. */
  get archiveStatus(): ArchiveStatus | undefined {
    return this.members.values().map(({ node }) => node.archives.status(archiveUrl)).find(Boolean);
  }

  /** Tells whether a standby has data. */
  async hasReplayed(): Promise<boolean> {
    const view = await this.insist(async ({ standby }, options) => await standby?.view(options));
    return (view?.position ?? 0) > 0;
  }

  /** Reads all keys at one version. */
  scan(): ReturnType<Node["database"]["scan"]> {
    return this.insist(({ database }, options) =>
      scanToLimit(database, {}, { ...options, limit: 100_000 })
    );
  }

  /** Returns the texts of all keys. */
  async contents(): Promise<Map<string, string>> {
    const { entries } = await this.scan();
    return new Map(entries.map(({ key, bytes }) => [key, new TextDecoder().decode(bytes)]));
  }
}
