/**
 * A simulated cluster without random faults, for tests of progress under one lasting fault.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import type { MemberRole } from "../../../server/node/mod.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { Scheduler } from "../time/scheduler.ts";
import { type LeaderLayout, setLeaderLayout } from "./leader_layouts.ts";
import { type MemberWorld, SimMember } from "./sim_member.ts";
import { SimNetwork } from "./sim_network.ts";

/** A fixed layout. */
export interface PlainLayout extends
  Pick<
    MemberWorld,
    | "shardCount"
    | "replicaCount"
    | "options"
    | "protocolVersion"
    | "isPinned"
    | "tokensOf"
    | "secretsOf"
    | "isHeadless"
    | "usageOf"
    | "bootstrap"
  > {
  /** Set by `settle`. Without it the leaders gather. */
  readonly leaderLayout?: LeaderLayout;
  /** What the drawn options of the members have in common. */
  readonly common?: MemberWorld["common"];
  /** Of the founders. */
  readonly roles: readonly MemberRole[];
  /** Of members that join them. */
  readonly joining?: readonly MemberRole[];
  /** Of all members, in order. */
  readonly zones?: readonly string[];
  /** Returns the settings in which a member differs. Each member then has a `world` of its own. */
  overridesOf?(name: string, role: MemberRole): Partial<MemberWorld>;
}

/** Without a layout, three or five nodes with one or three shards, depending on the seed. */
export class PlainCluster {
  readonly scheduler = new Scheduler();
  readonly network: SimNetwork;
  readonly members: SimMember[];
  readonly #random: SeededRandom;
  readonly #leaderLayout: LeaderLayout | undefined;
  readonly #over = new AbortController();
  readonly #failures: unknown[] = [];

  constructor(seed: number, layout?: PlainLayout) {
    const random = new SeededRandom(seed);
    this.#random = new SeededRandom(seed);
    this.network = new SimNetwork(this.scheduler, random.fork("network"));
    const {
      roles = Array<MemberRole>(seed % 4 < 2 ? 3 : 5).fill("data"),
      joining = [],
      zones = [],
      leaderLayout,
      overridesOf,
      ...fixed
    } = layout ?? {};
    this.#leaderLayout = leaderLayout;
    const founders = roles.map((_, index) => ({
      name: `n${index + 1}`,
      address: `n${index + 1}:4513`,
    }));
    const world: MemberWorld = {
      over: this.#over.signal,
      scheduler: this.scheduler,
      random,
      network: this.network,
      founders,
      addressOf: (name) => `${name}:4513`,
      common: { retentionMs: 120_000, isNarrow: false, isRoomy: true },
      latencyMs: 0.2,
      shardCount: seed % 2 === 0 ? 1 : 3,
      note: () => {},
      onFatal: (_member, error) => this.#failures.push(error),
      ...fixed,
    };
    this.members = [...roles, ...joining].map((role, index) => {
      const join = index < roles.length ? undefined : () => founders[0].address;
      const name = `n${index + 1}`;
      return new SimMember(overridesOf ? { ...world, ...overridesOf(name, role) } : world, {
        name,
        role,
        zone: zones[index],
        join,
        rate: 1,
      });
    });
    for (const member of this.members) member.start();
  }

  /** Waits until the leaders are in place. Returns the leader of the meta group and another node. */
  async settle(): Promise<[SimMember, SimMember]> {
    await this.write(this.members[0], 30_000);
    const layout = this.#leaderLayout;
    if (layout) ok(await this.scheduler.until(setLeaderLayout(this, { layout, withinMs: 5_000 })));
    await this.scheduler.run(5_000);
    const leader = this.members.find(({ node }) => node?.cluster.isMetaLeader);
    ok(leader !== undefined);
    return [leader, this.members[leader === this.members[0] ? 1 : 0]];
  }

  /** Commits a write in every shard, with retries. Rejects if that takes too long. */
  async write(member: SimMember, withinMs: number): Promise<void> {
    const writes = [..."abcdefghijkl"].map(async (key) => {
      const request = { id: this.#random.bytes(16), fingerprint: new Uint8Array(16) };
      while (!this.#over.signal.aborted) {
        const result = await member.node?.database
          .run({ kind: "delete", key }, { ...member.deadline(withinMs), request }).catch(() =>
            undefined
          );
        if (result?.outcome === "committed") return;
        await member.clock?.sleep(50);
      }
    });
    await this.scheduler.until(Promise.all(writes), withinMs);
  }

  [Symbol.dispose](): void {
    for (const member of this.members) member.kill();
    this.#over.abort();
    deepEqual(this.#failures, []);
  }
}
