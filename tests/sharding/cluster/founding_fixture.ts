/**
 * Nodes that come to be a cluster, each over a disk that can crash, in virtual time.
 *
 * @module
 */
import { PeerCallError } from "../../../consensus/mod.ts";
import { type Founder, foundOrJoin } from "../../../sharding/cluster/bootstrap/founding.ts";
import type { BootstrapChecks } from "../../../sharding/cluster/bootstrap/earlier_cluster.ts";
import type { NodeIdentity } from "../../../sharding/cluster/directory/identity.ts";
import type { MemberIntroduction, MemberRole } from "../../../sharding/cluster/state/member.ts";
import type { ShardLayout } from "../../../sharding/cluster/state/shard_layout.ts";
import { packBody, unpackBody } from "../../../sharding/shard/rpc/group_calls.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { channelOver, MemoryHub, type MemoryTransport } from "../../consensus/memory_transport.ts";
import { crashed, type Damage } from "../../sim/disk/disk_damage.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { introduction } from "./member_fixture.ts";

const directory = "/data";

/** The first id that a stand-in of the administration gives to whoever joins. */
export const joinedIdMin = 100;

/** Options of a start. */
export interface FoundingStart {
  /** Every founder's list; the world's where it is left out. */
  readonly founders?: readonly Founder[] | "none";
  readonly join?: string;
  readonly bootstrap?: BootstrapChecks;
  readonly role?: MemberRole;
  readonly closing?: AbortSignal;
  readonly layout?: Partial<ShardLayout>;
  /** Before which operation of its disk, from 1, the node loses power. */
  readonly crashAt?: number;
}

/** One start of one node. */
export class FoundingNode {
  readonly name: string;
  readonly disk: SimDisk;
  readonly clock: SimClock;
  readonly transport: MemoryTransport;
  /** Undefined while it is on its way. */
  identity: NodeIdentity | undefined;
  failure: unknown;
  /** Its latest reason for waiting. */
  waiting = "";
  isDead = false;

  constructor(name: string, parts: Pick<FoundingNode, "disk" | "clock" | "transport">) {
    this.name = name;
    this.disk = parts.disk;
    this.clock = parts.clock;
    this.transport = parts.transport;
  }

  /** The power goes. */
  kill(): void {
    this.isDead = true;
    this.disk.freeze();
    this.clock.stop();
    void this.transport.close();
  }
}

/** Nodes and what is between them. */
export class FoundingWorld {
  readonly scheduler = new Scheduler();
  readonly hub = new MemoryHub(new SimClock(this.scheduler), { delayMs: 1 });
  readonly founders: readonly Founder[];
  /** All starts of each node, the last one last. */
  readonly starts = new Map<string, FoundingNode[]>();
  /** Without one, nobody can join. */
  hasQuorum = true;
  #randomCount = 0;
  #joinedCount = 0;
  readonly #joined = new Map<string, number>();

  constructor(names: readonly string[]) {
    this.founders = names.map((name) => ({ name, address: name }));
  }

  /** The last start of a node. */
  node(name: string): FoundingNode {
    const last = this.starts.get(name)?.at(-1);
    if (last === undefined) throw new TypeError(`${name} was not started`);
    return last;
  }

  /** The last starts of all nodes. */
  all(): FoundingNode[] {
    return [...this.starts.keys()].map((name) => this.node(name));
  }

  /** Starts a node on a disk. */
  start(name: string, image: DiskImage = emptyImage(), given: FoundingStart = {}): FoundingNode {
    const clock = new SimClock(this.scheduler);
    const disk: SimDisk = new SimDisk(image, {
      clock,
      latencyMs: () => 0.2,
      onOperation: ({ number }) => {
        if (number === given.crashAt) node.kill();
      },
    });
    const node = new FoundingNode(name, { disk, clock, transport: this.hub.transport(name) });
    this.starts.set(name, [...this.starts.get(name) ?? [], node]);
    this.#run(node, given).then((identity) => node.identity = identity, (error) => {
      node.failure = error;
    });
    return node;
  }

  /** Starts a node that has died on what its disk kept; on an empty one where it was wiped. */
  restart(name: string, damage: Damage | "wiped"): FoundingNode {
    const { disk: { image } } = this.node(name);
    const random = new SeededRandom(++this.#randomCount);
    return this.start(name, damage === "wiped" ? undefined : crashed(image, { damage, random }));
  }

  /** Lets time pass. */
  run(ms: number): Promise<void> {
    return this.scheduler.run(ms);
  }

  async #run(node: FoundingNode, given: FoundingStart): Promise<NodeIdentity> {
    const { name, disk, clock, transport } = node;
    const channel = channelOver(transport, clock);
    await channel.start();
    const { nonce: _, ...who } = introduction(name, { role: given.role ?? "data" });
    const identity = await foundOrJoin({
      disk,
      clock,
      random: new SeededRandom(++this.#randomCount),
      logger: silentLogger,
      directory,
      who,
      channel,
      founders: given.founders === "none" ? undefined : given.founders ?? this.founders,
      join: given.join,
      bootstrap: given.bootstrap,
      closing: given.closing,
      layout: given.layout,
      onWaiting: (why) => node.waiting = why,
    });
    channel.onAsk(
      "join",
      (body) =>
        this.hasQuorum
          ? Promise.resolve(this.#take(identity, unpackBody(body)))
          : Promise.reject(new PeerCallError("no_leader", "there is no leader")),
    );
    return identity;
  }

  /** Takes a node in, as the administration of a cluster does where it has its majority. */
  #take(identity: NodeIdentity, { name, nonce, role }: MemberIntroduction): Uint8Array {
    const { clusterId, founders } = identity;
    const voters = this.all().filter(({ isDead, identity: other }) =>
      !isDead && other?.isFounder === true && other.clusterId === clusterId
    );
    if (voters.length * 2 <= founders.length) {
      throw new PeerCallError("no_leader", `${voters.length} of ${founders.length} are there`);
    }
    const founder = founders.find((member) => member.name === name && member.nonce === nonce);
    const nodeId = founder?.nodeId ?? this.#joined.get(nonce) ??
      joinedIdMin + this.#joinedCount++;
    if (founder === undefined) this.#joined.set(nonce, nodeId);
    return packBody({ clusterId, nodeId, role, founders, isFounder: founder !== undefined });
  }
}

function emptyImage(): DiskImage {
  const image = new DiskImage();
  image.apply({ kind: "create_directory", path: directory });
  image.apply({ kind: "sync_directory", path: "/", upTo: image.changeCount, isFailed: false });
  return image;
}
