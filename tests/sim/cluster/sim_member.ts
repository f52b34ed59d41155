/**
 * One node of a simulated cluster, over all its lives: its disk stays, processes come and go.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { protocolVersionMax, protocolVersionMin } from "../../../consensus/peers/protocol.ts";
import type { TransportIdentity } from "../../../consensus/peers/transport.ts";
import type { ArchiveTarget } from "../../../server/backup/archiving/archive_context.ts";
import { Node } from "../../../server/node/lifecycle.ts";
import type { MemberRole, NodeUsage, OwnSettings } from "../../../server/node/mod.ts";
import type { LinksConfig } from "../../../server/links/links.ts";
import type { BootstrapChecks } from "../../../sharding/cluster/bootstrap/earlier_cluster.ts";
import { readIdentity } from "../../../sharding/cluster/directory/identity.ts";
import { packBody } from "../../../sharding/shard/rpc/group_calls.ts";
import type { NodeOptions } from "../../../server/node/options.ts";
import { coverageMark, ignoring, type Logger, type Random } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/mod.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { crashed, type Damage, processKill } from "../disk/disk_damage.ts";
import { DiskImage } from "../disk/disk_image.ts";
import type { Scheduler } from "../time/scheduler.ts";
import { quiet } from "../crashes/script.ts";
import { SimDisk } from "../disk/sim_disk.ts";
import { dataDirectory } from "../node/single_node.ts";
import { type CommonOptions, drawNodeOptions } from "../configuration/configuration.ts";
import { MemberClock } from "./member_clock.ts";
import { type HttpDoor, openDoor } from "./http_door.ts";
import type { SimNetwork, SimTransport } from "./sim_network.ts";
import { RootTokens } from "../../../server/requests/access/root_tokens.ts";
import {
  TokenNaming,
  type TokenNamingConfig,
} from "../../../server/requests/access/token_naming.ts";
import type { AccessToken } from "../../../server/config/credentials.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** State that all members share. */
export interface MemberWorld {
  /** Aborted after the run. Each application has a profiler of the host, which a simulated death does not stop. */
  readonly over: AbortSignal;
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly network: SimNetwork;
  readonly common: CommonOptions;
  /** Replaces the randomly drawn options. */
  readonly options?: Partial<NodeOptions>;
  /** Set to start no HTTP application. */
  readonly isHeadless?: boolean;
  /** Latency of a sound disk. */
  readonly latencyMs: number;
  readonly shardCount: number;
  readonly replicaCount?: number;
  /** Set if half of all starts run the previous release, unless the data directory no longer allows that. */
  readonly isMixed?: boolean;
  /** Set if this release starts with the previous protocol as its `--peer-protocol`. */
  readonly isPinned?: boolean;
  /** Set once an operator has tried to finalize the upgrade. */
  readonly isFinalizing?: boolean;
  /** The protocol of all starts. Without `isPinned`, the previous one means the previous release. */
  readonly protocolVersion?: number;
  /** The archive that all members know. */
  readonly archive?: { target(): ArchiveTarget };
  /** Archives with fixed settings, in place of `archive`. */
  readonly archives?: readonly ArchiveTarget[];
  /** Returns the tokens in the file of a member that starts. Left out, the API is open. */
  tokensOf?(name: string): readonly AccessToken[];
  /** Returns the own settings of a member that starts. With it, the member reports them and its root tokens. */
  settingsOf?(name: string): OwnSettings;
  /** Returns the cluster secrets of a member that starts. They only name tokens: this network has no handshake. */
  secretsOf?(name: string): Pick<TokenNamingConfig, "secret" | "previousSecret">;
  /** Returns the CPU and request counters of a member. Left out, load moves no leader. */
  usageOf?(member: SimMember): NodeUsage;
  /** Gives a process its way to other clusters. */
  links?(member: SimMember, clock: MemberClock): LinksConfig;
  readonly founders: readonly { readonly name: string; readonly address: string }[];
  readonly bootstrap?: BootstrapChecks;
  /** Returns where a member is now; undefined where it has gone. */
  addressOf(name: string): string | undefined;
  /** Is told what members log, and what is done to them. */
  note(who: string, what: string, fields?: unknown): void;
  /** Is told of what a node ended itself for. @param hasOpened False if it could not open its folder. */
  onFatal(member: SimMember, error: unknown, hasOpened: boolean): void;
}

/** Start settings of a member. */
export interface MemberSetting {
  readonly name: string;
  readonly role: MemberRole;
  /** Set for a further thread. */
  readonly machine?: string;
  /** The zone of its first start; none by default. */
  readonly zone?: string;
  /** Says whom to join through; a founder has none. */
  readonly join?: () => string;
  /** Speed of its clock. */
  readonly rate: number;
}

/** Draws the `isMixed` of a run. */
export function drawIsMixed(random: Random): boolean {
  return random.below(4) === 0;
}

/** Longest turns that work leaves to others, one drawn for each: mostly there is nothing else to do. */
const yieldsMsMax = [...Array<number>(50).fill(1), ...Array<number>(8).fill(20), 400];
const readPolicies = ["local", "round-robin", "least-outstanding", "least-latency"] as const;

/** A process that runs. */
interface Process {
  readonly disk: SimDisk;
  readonly clock: MemberClock;
  readonly transport: SimTransport;
  node: Node | undefined;
  door: HttpDoor | undefined;
  opening: Promise<void>;
  /** Reads the token file again. */
  reloadTokens?(): void;
}

/** The peer port of a member that has not moved. */
export const firstPort = 4_513;

/** A node, running or not. */
export class SimMember {
  readonly world: MemberWorld;
  readonly setting: MemberSetting;
  readonly #random: Random;
  #image = new DiskImage();
  /** Set if its disk has lost something, and it has not opened since. */
  #isWiped = false;
  /** Set once the previous release has stopped at the cluster version. */
  #needsUpgrade = false;
  #jumpMicros = 0;
  #suspendedAtMs: number | undefined;
  #process: Process | undefined;
  latencyMs: number;
  /** Port for its peers from its next start on. */
  port = firstPort;
  /** The addresses in its `--cluster` list by name, where an operator has updated them. */
  listedAddresses: ReadonlyMap<string, string> = new Map();
  /** Its zone from its next start on; empty for none. */
  zone: string;
  /** Options of its last start. */
  options: Partial<NodeOptions> = {};
  /** The largest log segment size of any start. */
  segmentSizeBytesMax = 0;
  /** Largest error that its clocks have had: an offset of the wall clock, or time lost in suspensions. */
  clockErrorMsMax = 0;
  /** Number of starts. */
  startCount = 0;
  /** Raft snapshots that it has installed. The count of its node falls when a shard goes. */
  installedCount = 0;
  /** Raft snapshots that it has released because their readers never did. */
  abandonedSnapshotCount = 0;
  /** Time of its last start. */
  startedAtMs = 0;
  /** The newest protocol that it has offered since its last start. */
  protocolVersion = protocolVersionMax;
  /** Set if its last start ran the previous release: this code, which then cannot use the newest protocol. */
  isPreviousRelease = false;
  /** Set once it has offered the newest protocol, or has run this release while an operator tried to finalize. */
  hasConsented = false;
  /** How often its disk was replaced or has lost files. */
  diskLossCount = 0;
  /** Set if entries that it had acknowledged are gone with its disk, or a part of it. */
  isRobbed = false;
  /** Set if a start has said that it is no longer a member. */
  isRemoved = false;

  constructor(world: MemberWorld, setting: MemberSetting) {
    this.world = world;
    this.setting = setting;
    this.zone = setting.zone ?? "";
    this.latencyMs = world.latencyMs;
    this.#random = world.random.fork(`member ${setting.name}`);
  }

  get name(): string {
    return this.setting.name;
  }

  get address(): string {
    return `${this.setting.name}:${this.port}`;
  }

  /** True while its process runs, open or still opening. */
  get isUp(): boolean {
    return this.#process !== undefined;
  }

  get isPaused(): boolean {
    return this.#process?.clock.isPaused === true;
  }

  /** The node, where it is open and goes on. */
  get node(): Node | undefined {
    return this.isPaused ? undefined : this.#process?.node;
  }

  /** True while it leads a shard. */
  get isLeading(): boolean {
    return shardProgress(this.node)?.some(({ isLeader }) => isLeader) === true;
  }

  /** Its HTTP application, where the node is open. A paused one takes requests, and answers later. */
  get door(): HttpDoor | undefined {
    return this.#process?.door;
  }

  /** Its id and its cluster; 0 before it has one, and while it is down. */
  get identity(): TransportIdentity {
    return this.#process?.transport.identity ?? { nodeId: 0, clusterId: "" };
  }

  get disk(): SimDisk | undefined {
    return this.#process?.disk;
  }

  get clock(): MemberClock | undefined {
    return this.#process?.clock;
  }

  /** Until when a request sent now may wait there. */
  deadline(byMs: number): { deadlineMs: number } {
    return { deadlineMs: (this.clock?.monotonicMs() ?? 0) + byMs };
  }

  /** Starts a process; it opens by and by. */
  start(): void {
    if (this.#process !== undefined) return;
    const { scheduler, network, random } = this.world;
    const { rate } = this.setting;
    this.startCount++;
    this.startedAtMs = scheduler.nowMs;
    this.isRemoved = false;
    this.world.note(this.name, "started");
    const clock = new MemberClock(scheduler, {
      rate,
      jumpMicros: this.#jumpMicros,
      yieldMs: () => random.below(yieldsMsMax[random.below(yieldsMsMax.length)]),
    });
    const disk = new SimDisk(this.#image, {
      clock,
      latencyMs: () => this.latencyMs * (0.5 + random.fraction()),
      hasAsyncRemoval: true,
    });
    this.#chooseRelease(disk);
    const transport = network.transport(this.address, {
      protocolVersion: this.protocolVersion,
      whenRunning: clock.whenRunning,
      canRaiseProtocol: () => this.#canRaiseProtocol(process),
    });
    const process: Process = {
      disk,
      clock,
      transport,
      node: undefined,
      door: undefined,
      opening: Promise.resolve(),
    };
    this.#process = process;
    process.opening = this.#open(process).catch((error) => {
      if (this.#process !== process) return;
      this.kill();
      this.isRemoved = String(error).includes("was removed from the cluster");
      this.world.onFatal(this, error, false);
    });
  }

  /** The process is gone at once. @param damage What its disk suffers. */
  kill(damage: Damage = processKill): void {
    const process = this.#process;
    if (process === undefined) return;
    this.#process = undefined;
    this.world.note(this.name, "killed", damage);
    process.disk.freeze();
    process.clock.stop();
    process.transport.kill();
    const { image } = process.disk;
    this.#image = damage === processKill
      ? image.fork()
      : crashed(image, { damage, random: this.#random });
  }

  /** Has a member with `settingsOf` read its token file again, if it is open. */
  reloadTokens(): void {
    this.#process?.reloadTokens?.();
  }

  /** Stops it as an operator does. */
  async stop(): Promise<void> {
    const process = this.#process;
    if (process?.node === undefined) return this.kill();
    await quiet(process.node.close());
    if (this.#process === process) this.kill();
  }

  /** Its disk is replaced by another one, empty if none is given. */
  replaceDisk(image = new DiskImage()): void {
    this.kill();
    this.#image = image;
    this.#isWiped = true;
    this.diskLossCount++;
  }

  /** A file or a folder is gone from its disk. Only while it is down. */
  lose(path: string): void {
    new SimDisk(this.#image).removeDirectory(path);
    const folder = path.slice(0, path.lastIndexOf("/"));
    const upTo = this.#image.changeCount;
    // No loss of power brings it back.
    this.#image.apply({ kind: "sync_directory", path: folder, upTo, isFailed: false });
    this.#isWiped = true;
    this.diskLossCount++;
  }

  /** Moves its wall clock, for this life and later ones. */
  jump(byMs: number): void {
    this.#jumpMicros += byMs * 1_000;
    this.clock?.jump(byMs);
    this.clockErrorMsMax = Math.max(this.clockErrorMsMax, Math.abs(this.#jumpMicros) / 1_000);
  }

  /** Returns the contents of its disk. Only while it is down. */
  get image(): DiskImage {
    return this.#image;
  }

  async #open(process: Process): Promise<void> {
    const { name, role, join, machine } = this.setting;
    const { disk, clock, transport } = process;
    const { zone } = this;
    // Whoever starts a new one knows where the others are; a restart goes by what it was given once.
    const founders = this.world.founders.map((founder) => ({
      ...founder,
      address: this.#isWiped && this.world.addressOf(founder.name) ||
        (this.listedAddresses.get(founder.name) ?? founder.address),
    }));
    const logger: Logger = {
      log: (_level, event, fields) => {
        if (event === "raft_snapshot_installed") this.installedCount++;
        if (event === "raft_snapshot_released") this.abandonedSnapshotCount++;
        this.world.note(name, event, fields);
      },
    };
    const onFatal = (error: unknown) => {
      if (this.#process !== process) return;
      // The process ends itself.
      this.world.scheduler.after(0, () => {
        if (this.#process === process) this.kill();
      });
      this.world.onFatal(this, error, true);
    };
    const { usageOf } = this.world;
    const own = this.world.settingsOf?.(name);
    const fileTokens = (): readonly AccessToken[] => this.world.tokensOf?.(name) ?? [];
    const rootTokens = own && new RootTokens(fileTokens());
    process.node = await Node.open({
      disk,
      clock,
      random: this.#random.fork(`life ${this.startCount}`),
      logger,
      dataDirectory,
      nodeName: name,
      executor: new InlineCompactionExecutor({ disk, clock }),
      options: this.#nextOptions(),
      layout: { shardCount: this.world.shardCount },
      replicaCount: this.world.replicaCount,
      archives: this.world.archive ? [this.world.archive.target()] : this.world.archives ?? [],
      hasRootToken: rootTokens && fileTokens().length > 0,
      ownSettings: rootTokens && ((key) => ({ ...own, accessTokenFile: rootTokens.entries(key) })),
      usage: usageOf && (() => usageOf(this)),
      links: this.world.links?.(this, clock),
      cluster: {
        transport,
        founders: join === undefined ? founders : undefined,
        join: join?.(),
        bootstrap: this.world.bootstrap,
        introduction: () => ({ role, zone, peerAddress: this.address, apiUrl: "", machine }),
      },
      onFatal,
    });
    this.#isWiped = false;
    if (this.isPreviousRelease) {
      const protocol = protocolVersionMin;
      const report = packBody({ protocol, protocolMax: protocol, commonProtocol: protocol });
      process.node.peers.handle("upgrade_report", () => Promise.resolve(report));
    }
    if (this.world.isHeadless === true) return;
    const { node } = process;
    const readPolicy = readPolicies[this.#random.below(readPolicies.length)];
    const { over: closing } = this.world;
    const given = fileTokens();
    const secrets = this.world.secretsOf?.(name);
    let renew = (_: readonly AccessToken[]): void => {};
    const named = (): readonly AccessToken[] => naming?.name(given) ?? rootTokens?.current ?? given;
    const onChange = (): void => renew(named());
    const naming = secrets &&
      new TokenNaming({ ...secrets, node, clock, logger, disk, dataDirectory, onChange });
    if (rootTokens !== undefined) {
      rootTokens.follow({ cluster: node.cluster, clock, logger, onChange });
      process.reloadTokens = () => {
        rootTokens.replace(fileTokens());
        onChange();
      };
      rootTokens.replace(given);
    }
    const followTokens = (replace: typeof renew): void => void (renew = replace);
    const { memoryLimitBytes } = this.world.common;
    const settings = {
      nodeName: name,
      memoryLimitBytes,
      readPolicy,
      tokens: named(),
      followTokens,
    };
    const random = this.#random.fork(`requests ${this.startCount}`);
    const { electionTimeoutMs } = this.options.raft ?? {};
    const door = openDoor({
      node,
      ...settings,
      electionTimeoutMs,
      clock,
      random,
      logger,
      closing,
      onFatal,
    });
    if (naming !== undefined) await naming.settle();
    const whenRunning = () => new Promise<void>((resolve) => clock.whenRunning(resolve));
    process.door = async (request) => {
      await whenRunning();
      const response = await door(request);
      await whenRunning();
      // What a dead process has said reaches nobody.
      if (this.#process !== process) throw new Error("The connection is gone");
      return response;
    };
  }

  #chooseRelease(disk: SimDisk): void {
    const { isMixed, isPinned = false, isFinalizing = false, protocolVersion: given } = this.world;
    ok(given === undefined || given >= protocolVersionMin, `No member speaks protocol ${given}`);
    const wantsPrevious = isMixed
      ? this.#random.below(2) === 0
      : !isPinned && given === protocolVersionMin;
    const isPrevious = wantsPrevious && !this.#needsUpgrade &&
      ignoring(StorageError, () => readIdentity(disk, dataDirectory))?.protocol === undefined;
    const isRollback = isPrevious && !this.isPreviousRelease && this.startCount > 1;
    coverageMark("rollback of a pinned member", isRollback && isPinned);
    coverageMark("member of the previous release", isPrevious);
    if (isPrevious) this.world.note(this.name, "runs the previous release");
    this.isPreviousRelease = isPrevious;
    this.protocolVersion = isPrevious
      ? protocolVersionMin
      : isPinned
      ? given ?? protocolVersionMin
      : protocolVersionMax;
    this.hasConsented ||= this.protocolVersion === protocolVersionMax ||
      (isFinalizing && !isPrevious);
  }

  /** The previous release stops at a higher cluster version, and its operator starts this one. */
  #canRaiseProtocol(process: Process): boolean {
    if (this.#process !== process) return false;
    if (!this.isPreviousRelease) return true;
    this.#needsUpgrade = true;
    process.clock.whenRunning(() =>
      this.world.scheduler.after(0, () => {
        if (this.#process !== process) return;
        this.kill();
        this.start();
      })
    );
    return false;
  }

  #nextOptions(): Partial<NodeOptions> {
    this.options = this.world.options ?? drawNodeOptions(this.#random, this.world.common);
    const sizeBytes = this.options.log?.segmentSizeBytes ?? 0;
    this.segmentSizeBytesMax = Math.max(this.segmentSizeBytesMax, sizeBytes);
    return this.options;
  }

  pause(): void {
    this.world.note(this.name, "paused");
    this.#process?.clock.pause();
  }

  /** Suspends its machine: its monotonic clock stands still too. */
  suspend(): void {
    this.world.note(this.name, "suspended");
    this.#suspendedAtMs ??= this.world.scheduler.nowMs;
    this.#process?.clock.suspend();
  }

  resume(): void {
    if (this.isPaused) this.world.note(this.name, "resumed");
    const { nowMs } = this.world.scheduler;
    this.clockErrorMsMax += nowMs - (this.#suspendedAtMs ?? nowMs);
    this.#suspendedAtMs = undefined;
    this.#process?.clock.resume();
  }
}
