/**
 * One of several simulated clusters: its nodes on a network of their own, over all their pasts.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { protocolVersionMin } from "../../../consensus/peers/protocol.ts";
import type { ArchiveTarget } from "../../../server/backup/archiving/archive_context.ts";
import { restoreFolder } from "../../../server/node/lifecycle.ts";
import { LinkError, type Node, ShardError } from "../../../server/node/mod.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { FolderStore } from "../../../storage/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { MemberClock } from "../cluster/member_clock.ts";
import { isResharded } from "../cluster/resharding_operator.ts";
import { type MemberWorld, SimMember } from "../cluster/sim_member.ts";
import { SimNetwork } from "../cluster/sim_network.ts";
import { drawOne } from "../configuration/configuration.ts";
import { DiskImage } from "../disk/disk_image.ts";
import { SimDisk } from "../disk/sim_disk.ts";
import { dataDirectory } from "../node/single_node.ts";
import { type SitePlan } from "./plan.ts";
import { eventually, type World } from "./world.ts";
import type { Way } from "./way.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** A request to a node. */
export type Request<Answer> = (node: Node, options: { deadlineMs: number }) => Promise<Answer>;

/** A request that has failed. */
export class Failure {
  readonly error: ShardError | LinkError;

  constructor(error: ShardError | LinkError) {
    this.error = error;
  }

  /** True unless it is known that nothing was done. */
  get isOpen(): boolean {
    return this.error.code === "outcome_unknown";
  }
}

const requestMs = 2_000;
const mendedMsMax = 30_000;
/** After a restart of all nodes, the archiver writes only a pending log for this long. */
const cloneCheckMs = 70_000;
const hourMs = 3_600_000;

/** See the module. */
export class Site {
  readonly plan: SitePlan;
  readonly network: SimNetwork;
  members: readonly SimMember[];
  /** Set while a fault has its nodes for itself. */
  isTaken = false;
  /** Set from a setback until its links run again. */
  isSetBack = false;
  readonly #world: World;
  readonly #common: MemberWorld;
  readonly #archive: ArchiveTarget | undefined;

  constructor(
    world: World,
    plan: SitePlan,
    { way, hasArchive }: { way: Way; hasArchive: boolean },
  ) {
    const { scheduler, over, plan: { logSizeBytesMax, awayMs } } = world;
    const random = world.random.fork(plan.name);
    this.#world = world;
    this.plan = plan;
    this.network = new SimNetwork(scheduler, random.fork("network"));
    const archive = this.#archive = hasArchive ? newArchive() : undefined;
    const founders = Array.from({ length: plan.nodeCount }, (_, at) => plan.name + (at + 1))
      .map((name) => ({ name, address: `${name}:4513` }));
    this.#common = {
      over,
      scheduler,
      random,
      network: this.network,
      founders,
      addressOf: () => undefined,
      common: { ...plan, isRoomy: true },
      latencyMs: 0.2,
      ...plan.isPrevious && { isPinned: true, protocolVersion: protocolVersionMin },
      shardCount: plan.shardCount,
      archive: archive && { target: () => archive },
      links: (member, clock) => ({
        caller: way.caller(plan.name, member, clock),
        logSizeBytesMax,
        awayMs,
      }),
      note: (who, what, fields) => {
        if (what === "killed") way.broke(who);
        // Only the failure of a bug is logged with its stack.
        const failure = what === "link_step_failed" ? JSON.stringify(fields) : "";
        if (failure.includes("    at ")) world.wrongs.push(`${who} fails with ${failure}`);
        world.note(who, what, fields);
      },
      onFatal: ({ name }, error) =>
        world.wrongs.push(`${name} ends itself: ${error instanceof Error ? error.stack : error}`),
    };
    this.members = founders.map(({ name }) => this.#member(this.#common, name));
    this.start();
  }

  get name(): string {
    return this.plan.name;
  }

  start(): void {
    for (const member of this.members) member.start();
  }

  kill(): void {
    for (const member of this.members) member.kill();
  }

  /** Asks any node that is open. One that is killed meanwhile leaves the outcome open. */
  async ask<Answer>(request: Request<Answer>, withinMs = requestMs): Promise<Answer | Failure> {
    const { scheduler, random } = this.#world;
    const open = this.members.filter(({ node }) => node !== undefined);
    const member = open.length === 0 ? undefined : drawOne(random, open);
    if (member?.node === undefined) return new Failure(new ShardError("stopped", "All are down"));
    const { node } = member;
    const lost = Promise.withResolvers<Failure>();
    const endMs = scheduler.nowMs + 2 * withinMs;
    const look = () => {
      if (member.node === node && scheduler.nowMs < endMs) timer = scheduler.after(200, look);
      else lost.resolve(new Failure(new ShardError("outcome_unknown", "No answer has come")));
    };
    let timer = scheduler.after(200, look);
    try {
      return await Promise.race([request(node, member.deadline(withinMs)), lost.promise]);
    } catch (error) {
      if (member.node !== node) return await lost.promise;
      if (error instanceof ShardError || error instanceof LinkError) return new Failure(error);
      throw error;
    } finally {
      timer.cancel();
    }
  }

  /** Asks until a node answers. */
  async insist<Answer>(request: Request<Answer>, withinMs = requestMs): Promise<Answer> {
    const answers: Answer[] = [];
    await eventually(this.#world, mendedMsMax, async () => {
      const answer = await this.ask(request, withinMs);
      if (answer instanceof Failure) return `${this.name} fails with ${answer.error.stack}`;
      answers.push(answer);
      return undefined;
    });
    return answers[0];
  }

  /** Resolves once all nodes are open, have their shards, and each shard has a leader. */
  ready(): Promise<void> {
    return eventually(this.#world, mendedMsMax, async () => {
      const shards = this.members.flatMap(({ node }) => shardProgress(node) ?? []);
      const led = new Set(shards.filter(({ isLeader }) => isLeader).map(({ groupId }) => groupId));
      const isLed = shards.every(({ groupId }) => led.has(groupId));
      const isReady = isLed && await isResharded(this.members).catch(() => false);
      return isReady ? undefined : `${this.name} does not serve`;
    });
  }

  /** Returns copies of all disks, as of one moment. */
  images(): DiskImage[] {
    return this.members.map(({ disk, image }) => (disk?.image ?? image).fork());
  }

  /** Waits until the archive has all that was answered. Returns that moment; undefined without an archive. */
  async archived(): Promise<{ readonly folder: string; readonly to: number } | undefined> {
    const target = this.#archive?.target;
    if (target === undefined) return undefined;
    await eventually(this.#world, cloneCheckMs + mendedMsMax, () => {
      const phases = this.members.flatMap(({ node }) => node?.archives.status(target)?.phase ?? []);
      const isChecking = phases.length === 0 || phases.includes("watching");
      return Promise.resolve(isChecking ? `${this.name} does not extend its timeline` : undefined);
    });
    return await this.insist(async (node, options) => {
      const status = node.archives.status(target);
      if (status?.isProtected !== true) throw new ShardError("not_archiver", "No backup is here");
      const { version } = await node.database.scan({}, { ...options, limit: 1 });
      const to = await node.archives.archived(target, { ...options, version });
      return { folder: `${status.state.past}/`, to };
    });
  }

  /** Puts a new cluster in the place of this one: one node from the archive, and two that join it. */
  async restore(moment: { readonly folder: string; readonly to: number }): Promise<void> {
    const { scheduler } = this.#world;
    const random = this.#world.random.fork(`restored ${this.name}`);
    ok(this.#archive !== undefined);
    const clock = new MemberClock(scheduler, { rate: 1, jumpMicros: this.plan.aheadMs * 1_000 });
    const disk = new SimDisk(new DiskImage(), { clock });
    const { layout: { shardCount } } = await restoreFolder({
      ...{ ...moment, disk, clock, random, dataDirectory },
      store: this.#archive.store,
      layout: { shardCount: 1 + random.below(3) },
      logger: silentLogger,
      nodeName: `${this.name}6`,
    });
    const founders = [{ name: `${this.name}6`, address: `${this.name}6:4513` }];
    const common = { ...this.#common, founders, shardCount, archive: undefined };
    const first = this.#member(common, founders[0].name);
    first.replaceDisk(disk.image);
    const others = [7, 8].map((number) => this.#member(common, this.name + number, first));
    this.members = [first, ...others];
    this.start();
    await eventually(this.#world, mendedMsMax, async () => {
      const view = await this.insist((node, options) => node.cluster.view(options));
      const votingCount = view.members.filter(({ state }) => state === "voter").length;
      return votingCount === 3 ? undefined : `Only ${votingCount} vote in ${this.name}`;
    });
  }

  #member(world: MemberWorld, name: string, joined?: SimMember): SimMember {
    const join = joined && (() => joined.address);
    const member = new SimMember(world, { name, role: "data", rate: 1, join });
    member.jump(this.plan.aheadMs);
    return member;
  }
}

function newArchive(): ArchiveTarget {
  const hourly = (afterMs: number) => afterMs + hourMs;
  return {
    target: "s3://backup",
    store: new FolderStore(new MemoryDisk(), "/archive"),
    everyMs: 1_000,
    backlogBytesMax: 2 ** 30,
    flags: { keepMs: hourMs },
    nextTime: (_cron, afterMs) => hourly(afterMs),
  };
}
