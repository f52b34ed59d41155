/**
 * Whole nodes of a cluster over simulated disks, in virtual time.
 *
 * @module
 */
import { protocolVersionMin } from "../../../consensus/mod.ts";
import { safestNames } from "../../../server/config/stored_fields.ts";
import type { ArchiveTarget } from "../../../server/backup/archiving/archive_context.ts";
import type { Founder } from "../../../sharding/cluster/bootstrap/founding.ts";
import { readIdentity } from "../../../sharding/cluster/directory/identity.ts";
import type {
  AdminCommand,
  AdminOutcome,
  MemberRole,
} from "../../../sharding/cluster/state/member.ts";
import { Node } from "../../../server/node/node.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { MemoryHub } from "../../consensus/memory_transport.ts";
import type { MemberClock } from "../../sim/cluster/member_clock.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { PowerLossError, Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import type { NodeClusterConfig, NodeConfig } from "../../../server/node/node_config.ts";

// What a process without power still had under way ends nowhere.
globalThis.addEventListener("unhandledrejection", (event) => {
  if (event.reason instanceof PowerLossError) event.preventDefault();
});

/** State that all nodes share. */
export interface SimWorld {
  readonly scheduler: Scheduler;
  readonly hub: MemoryHub;
  /** Number of started nodes. */
  startCount: number;
}

/** When a node loses power, and what is left. */
export interface Power {
  /** Before which operation of its disk, from 1. */
  lostAt?: number;
  left?: DiskImage;
}

/** A running node and what it runs on. */
export class SimMember {
  readonly name: string;
  readonly node: Node;
  readonly disk: SimDisk;
  readonly clock: SimClock | MemberClock;
  readonly scheduler: Scheduler;
  readonly fatal: unknown[];
  readonly #close: () => void;

  private constructor(
    parts: Pick<SimMember, "name" | "node" | "disk" | "clock" | "scheduler" | "fatal"> & {
      close(): void;
    },
  ) {
    this.name = parts.name;
    this.node = parts.node;
    this.disk = parts.disk;
    this.clock = parts.clock;
    this.scheduler = parts.scheduler;
    this.fatal = parts.fatal;
    this.#close = parts.close;
  }

  /** Opens a node on a disk. */
  static async open(
    world: SimWorld,
    name: string,
    image: DiskImage = new DiskImage(),
    given: Pick<NodeClusterConfig, "founders" | "join" | "bootstrap" | "closing"> & {
      readonly power?: Power;
      /** Its name where it is left out. */
      readonly address?: string;
      /** The peer address for other nodes, if it is wrong. */
      readonly advertised?: string;
      /** Size of the log's memory. */
      readonly cacheSizeBytes?: number;
      /** Retention of keys without a rule. */
      readonly retentionMs?: number;
      /** Its `--retention`. With it, the node reports its settings and takes the members' safest, as a server does. */
      readonly ownRetentionMs?: number;
      /** The `--backup-keep` that it then reports. */
      readonly ownBackupKeepMs?: number;
      /** The `--query-plus` that it then reports. */
      readonly ownQueryPlus?: string;
      /** Makes it speak the oldest protocol, and know nothing of the other members' settings. */
      readonly isPreviousRelease?: boolean;
      /** Further options of the node. */
      readonly options?: NodeConfig["options"];
      readonly memtableSizeBytesMax?: number;
      /** A command has to fit into one. */
      readonly segmentSizeBytes?: number;
      readonly indexWork?: { readonly buildKeyCount?: number; readonly sweepEveryMs?: number };
      readonly shardCount?: number;
      readonly replicaCount?: number;
      /** Set for a further thread. */
      readonly machine?: string;
      readonly role?: MemberRole;
      readonly zone?: string;
      readonly apiUrl?: string;
      readonly archives?: readonly ArchiveTarget[];
      /** As `--peer-protocol`. */
      readonly protocolVersion?: number;
      /** Distance of its clock from the true time at its start. */
      readonly clockAheadMs?: number;
      /** A clock that can pause the node. */
      readonly clock?: SimClock | MemberClock;
      readonly diskLatencyMs?: number;
      /** Gives the disk `removeAsync`, which waits for this before it deletes from the trash. */
      readonly removing?: Promise<void>;
      readonly logger?: NodeConfig["logger"];
      /** The archives that it can open, and the one to follow. */
      readonly standby?: Pick<NodeConfig, "openArchive" | "follow" | "hasRootToken">;
    } = {},
  ): Promise<SimMember> {
    const { scheduler, hub } = world;
    const { power = {}, cacheSizeBytes = 1_048_576, retentionMs = 600_000, ...more } = given;
    const {
      memtableSizeBytesMax = 33_554_432,
      segmentSizeBytes = 16_384,
      shardCount,
      replicaCount,
      machine,
      role = "data",
      zone = "",
      apiUrl = "",
      archives,
      isPreviousRelease = false,
      protocolVersion = isPreviousRelease ? protocolVersionMin : undefined,
      ownRetentionMs,
      ownBackupKeepMs: backupKeep,
      ownQueryPlus: queryPlus = "auto",
      standby,
      clock = new SimClock(scheduler),
      clockAheadMs,
      indexWork,
      options,
      diskLatencyMs = 0.2,
      removing,
      logger = silentLogger,
      ...others
    } = more;
    const { address = name, advertised = address, ...way } = others;
    if (clockAheadMs !== undefined) clock.jump(clockAheadMs);
    const transport = hub.transport(address, protocolVersion);
    if ("whenRunning" in clock) transport.whenRunning = clock.whenRunning;
    const disk: SimDisk = new SimDisk(image, {
      clock,
      latencyMs: () => diskLatencyMs,
      onOperation: ({ number }) => {
        if (number !== power.lostAt) return;
        disk.freeze();
        clock.stop();
        void transport.close();
        power.left = disk.image.fork();
      },
    });
    if (removing !== undefined) {
      disk.removeAsync = async (path) => {
        if (path.includes("/trash/")) await removing;
        disk.remove(path);
      };
    }
    const fatal: unknown[] = [];
    const opening = Node.open({
      disk,
      clock,
      // One that starts anew draws something else, or a lost disk would come back with its nonce.
      random: new SeededRandom(++world.startCount),
      logger,
      dataDirectory,
      options: {
        log: { segmentSizeBytes, logSizeBytesMax: 4 * segmentSizeBytes },
        raft: { cacheSizeBytes },
        tree: { memtableSizeBytesMax },
        retentionMs,
        ...indexWork,
        ...options,
        ...ownRetentionMs !== undefined && { retentionMs: ownRetentionMs },
      },
      ...ownRetentionMs !== undefined && !isPreviousRelease &&
        {
          ownSettings: () => ({
            retention: ownRetentionMs,
            queryPlus,
            ...backupKeep && { backupKeep },
          }),
          safestSettings: safestNames,
        },
      executor: new InlineCompactionExecutor({ disk, clock }),
      ...standby,
      nodeName: name,
      archives,
      layout: { shardCount },
      replicaCount,
      cluster: {
        ...way,
        transport,
        introduction: () => ({ role, zone, peerAddress: advertised, apiUrl, machine }),
      },
      onFatal: (error) => fatal.push(error),
    });
    const node = await opening.catch((error) => {
      // What has no power comes to nothing, and nobody hears of it.
      if (power.left === undefined) throw error;
      return new Promise<never>(() => {});
    });
    const close = () => void transport.close();
    return new SimMember({ name, node, disk, clock, scheduler, fatal, close });
  }

  /** The power goes. @returns What its disk holds, all of it. */
  kill(): DiskImage {
    this.disk.freeze();
    this.clock.stop();
    this.#close();
    return this.disk.image.fork();
  }

  get soon(): { deadlineMs: number } {
    return { deadlineMs: this.clock.monotonicMs() + 20_000 };
  }

  /** Returns `id name state` of all members, as this node sees them. */
  async states(): Promise<string[]> {
    const view = await this.scheduler.until(this.node.cluster.view(this.soon));
    return view.members.map(({ nodeId, name, state }) => `${nodeId} ${name} ${state}`);
  }

  /** Has an operator's command carried out. */
  run(command: AdminCommand): Promise<AdminOutcome> {
    return this.scheduler.until(this.node.cluster.run(command, this.soon));
  }

  /** Puts a text under a key. */
  async put(key: string, text: string): Promise<void> {
    const { outcome } = await this.scheduler.until(
      this.node.database.run(putText(key, text), this.soon),
    );
    if (outcome !== "committed") throw new Error(`It came to ${outcome}`);
  }

  /** Returns the text under a key. */
  async text(key: string): Promise<string | undefined> {
    const { value } = await this.scheduler.until(this.node.database.get(key, this.soon));
    return value === undefined ? undefined : new TextDecoder().decode(value.bytes);
  }
}

/** Returns the disk of a node as it was before the node took its place: with its nonce, and nothing else. */
export function claimingAgain(image: DiskImage): DiskImage {
  const disk = new SimDisk(image);
  const nonce = readIdentity(disk, dataDirectory)?.nonce;
  for (const { name, isDirectory } of disk.list(dataDirectory)) {
    const path = `${dataDirectory}/${name}`;
    if (isDirectory) disk.removeDirectory(path);
    else disk.remove(path);
  }
  const claim = disk.open(`${dataDirectory}/CLAIM`, "create");
  claim.writeSync(new TextEncoder().encode(`${nonce}\n`), 0);
  claim.close();
  return image;
}

/** Returns a place for nodes. */
export function simWorld(): SimWorld {
  const scheduler = new Scheduler();
  return { scheduler, hub: new MemoryHub(new SimClock(scheduler), { delayMs: 1 }), startCount: 0 };
}

/** Opens nodes that are a cluster, all at once. */
export async function openMembers(
  world: SimWorld,
  names: readonly string[] = ["a", "b", "c"],
  shardCount = 1,
): Promise<SimMember[]> {
  const given = { founders: foundersOf(names), shardCount };
  return await world.scheduler.until(Promise.all(
    names.map((name) => SimMember.open(world, name, undefined, given)),
  ));
}

/** Returns the list that every founder is given. */
export function foundersOf(names: readonly string[]): Founder[] {
  return names.map((name) => ({ name, address: name }));
}
