/**
 * Looks at all nodes of a simulated cluster again and again, while it runs: what must hold at every
 * moment, whatever was broken.
 *
 * @module
 */
import type { Scheduler } from "../time/scheduler.ts";
import { wallStartMicros } from "../time/sim_clock.ts";
import type { ClusterNotes } from "./cluster_clients.ts";
import { VersionObserver } from "./cluster_version.ts";
import { LockAgreement } from "./lock_agreement.ts";
import type { SimMember } from "./sim_member.ts";
import { type ShardProgress, shardProgress } from "../../support/server/node_inspection.ts";

const everyMs = 100;

/** Each change of leader may take versions a window ahead of the true time, and no clock takes them further. */
const leapMsMax = 10_000;

/** Last observed state of one shard in one process. */
interface Seen {
  readonly life: number;
  /** Time by which the closed version is ahead of the true time. */
  readonly aheadMs: number;
  closedVersion: number;
  watermark: number;
  appliedIndex: number;
  term: number;
}

/** Watches over a cluster. */
export class ClusterObserver {
  readonly #members: () => readonly SimMember[];
  readonly #notes: Pick<ClusterNotes, "wrongs" | "isTimeKept">;
  readonly #scheduler: Scheduler;
  /** Leader of each term, by shard and cluster: one that was recovered may begin at lower terms. */
  readonly #leaders = new Map<string, string>();
  readonly #seen = new Map<string, Seen>();
  /** The groups that each member had at the last look. */
  readonly #held = new Map<SimMember, readonly number[]>();
  /** Names of members, by their ids and clusters. */
  readonly #names = new Map<string, string>();
  readonly #locks = new LockAgreement();
  readonly #versions = new VersionObserver();
  lookCount = 0;
  #isOver = false;

  /** @param notes Its `wrongs` take what must not be. */
  constructor(
    scheduler: Scheduler,
    members: () => readonly SimMember[],
    notes: Pick<ClusterNotes, "wrongs" | "isTimeKept">,
  ) {
    this.#scheduler = scheduler;
    this.#members = members;
    this.#notes = notes;
    const look = () => {
      if (this.#isOver) return;
      this.#look();
      scheduler.after(everyMs, look);
    };
    look();
  }

  /** In how many terms somebody was seen to lead. */
  get termCount(): number {
    return this.#leaders.size;
  }

  stop(): void {
    this.#isOver = true;
  }

  #look(): void {
    this.lookCount++;
    this.#notes.wrongs.push(...this.#versions.look(this.#members()));
    for (const member of this.#members()) {
      const { node } = member;
      this.#identify(member);
      if (node === undefined || !node.cluster.holdsData) continue;
      const { clusterId } = member.identity;
      const shards = shardProgress(node);
      // A shard that has moved away may come back, and begins empty then.
      for (const groupId of this.#held.get(member) ?? []) {
        if (shards.some((shard) => shard.groupId === groupId)) continue;
        this.#seen.delete(`${member.name} in group ${groupId}`);
      }
      this.#held.set(member, shards.map(({ groupId }) => groupId));
      for (const shard of shards) {
        const name = ` in group ${shard.groupId}`;
        if (shard.isLeader) this.#lead(member, `${shard.term}${name} of ${clusterId}`);
        this.#lookAt(member, { name, shard });
        const difference = this.#locks.differenceOf(member, shard);
        if (difference !== undefined) this.#notes.wrongs.push(difference);
      }
    }
  }

  #lookAt(
    member: SimMember,
    { name, shard }: { readonly name: string; readonly shard: ShardProgress },
  ): void {
    const { isLeader, term, appliedIndex, closedVersion, watermark } = shard;
    const last = this.#seen.get(`${member.name}${name}`);
    const life = member.startCount;
    // A leader has drawn further than what is applied; losing the lead it goes back to that.
    const applied = !isLeader ? watermark : last?.life === life ? last.watermark : 0;
    const aheadMs = (closedVersion - wallStartMicros) / 1_000 - this.#scheduler.nowMs;
    const now = { life, aheadMs, closedVersion, watermark: applied, appliedIndex, term };
    this.#seen.set(`${member.name}${name}`, now);
    if (watermark > closedVersion) {
      this.#wrong(member, `vacuums up to ${watermark} and has closed ${closedVersion}${name}`);
    }
    if (last === undefined || last.life !== now.life) return;
    if (this.#notes.isTimeKept && aheadMs > Math.max(0, last.aheadMs) + leapMsMax) {
      this.#wrong(member, `has closed ${closedVersion}, ${aheadMs} ms before that time${name}`);
    }
    for (const what of ["closedVersion", "watermark", "appliedIndex", "term"] as const) {
      if (now[what] < last[what]) {
        this.#wrong(member, `goes back from ${what} ${last[what]} to ${now[what]}${name}`);
      }
    }
  }

  /** An id belongs to one member, also when that is gone. */
  #identify(member: SimMember): void {
    const { nodeId, clusterId } = member.identity;
    if (nodeId === 0) return;
    const id = `${nodeId} of ${clusterId}`;
    const known = this.#names.get(id);
    if (known === undefined) this.#names.set(id, member.name);
    else if (known !== member.name) this.#wrong(member, `is node ${id}, as is ${known}`);
  }

  #lead(member: SimMember, term: string): void {
    const known = this.#leaders.get(term);
    if (known === undefined) this.#leaders.set(term, member.name);
    else if (known !== member.name) this.#wrong(member, `leads in term ${term}, as did ${known}`);
  }

  #wrong(member: SimMember, what: string): void {
    this.#notes.wrongs.push(`${member.name} ${what}`);
  }
}
