import { deepEqual, equal, ok } from "node:assert/strict";
import type { AdminCommand, MemberRole } from "../../../sharding/cluster/state/member.ts";
import { isSweep } from "../../support/share.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import { SimMember } from "./sim_member.ts";

/** A settled cluster in which nodes go silent while their connections still look open. */
class Scene extends PlainCluster {
  leader!: SimMember;
  /** Time between the start of a silence and the next step. */
  silentMs = 0;

  get others(): SimMember[] {
    return this.members.filter((member) => member !== this.leader);
  }

  get reserves(): SimMember[] {
    ok(this.leader.node);
    const names = this.leader.node.cluster.nonVoters().meta;
    return this.members.filter(({ name }) => names.includes(name));
  }

  get voters(): SimMember[] {
    return this.others.filter((member) => !this.reserves.includes(member));
  }

  async silence(...silent: SimMember[]): Promise<void> {
    for (const { address: own } of silent) {
      for (const { address } of this.members) {
        this.network.cuts.add(`${own}>${address}`).add(`${address}>${own}`);
      }
    }
    await this.scheduler.run(this.silentMs);
  }

  /** Returns "done", or the code of the refusal. */
  async run(command: AdminCommand): Promise<string> {
    const { leader, scheduler } = this;
    ok(leader.node);
    const outcome = await scheduler.until(
      leader.node.cluster.run(command, leader.deadline(9_000)),
    );
    return outcome.isDone ? "done" : outcome.code;
  }

  remove({ name }: SimMember, isForced = false): Promise<string> {
    return this.run({ kind: "remove", name, isForced });
  }

  /** A single shard accepts writes even without the meta group, so both are checked. */
  async expectQuorums(): Promise<void> {
    await this.write(this.leader, 10_000);
    equal(await this.run({ kind: "set", settings: { autoReplaceAfterMs: 0 } }), "done");
  }

  join(): SimMember {
    const name = `n${this.members.length + 1}`;
    const join = (): string => this.leader.address;
    const member = new SimMember(this.leader.world, { name, role: "data", join, rate: 1 });
    this.members.push(member);
    member.start();
    return member;
  }
}

type Layout = Partial<PlainLayout> & Pick<PlainLayout, "roles">;

const data = (count: number): MemberRole[] => Array(count).fill("data");
const zoned: Layout = { roles: data(5), zones: [..."aaabc"] };
const placed: Layout = { roles: data(4), shardCount: 3, replicaCount: 3 };

const changes: Record<string, [Layout, (scene: Scene) => Promise<void>]> = {
  "removing another voter": [{ roles: data(3) }, async (scene) => {
    await scene.silence(scene.others[0]);
    equal(await scene.remove(scene.others[1]), "unsafe");
  }],
  "removing the leader": [{ roles: data(3) }, async (scene) => {
    await scene.silence(scene.others[0]);
    equal(await scene.remove(scene.leader), "unsafe");
  }],
  "removing the witness": [{ roles: [...data(2), "witness"] }, async (scene) => {
    await scene.silence(scene.others[0]);
    equal(await scene.remove(scene.members[2]), "unsafe");
  }],
  "removing that node": [{ roles: data(3) }, async (scene) => {
    await scene.silence(scene.others[0]);
    equal(await scene.remove(scene.others[0]), "done");
  }],
  "a forced removal, which a new node completes": [{ roles: data(3) }, async (scene) => {
    const [silent, removed] = scene.others;
    await scene.silence(silent);
    equal(await scene.remove(removed, true), "done");
    silent.kill();
    scene.join();
    await scene.scheduler.run(10_000);
    removed.kill();
  }],
  "giving reserves the vote of a removed node": [zoned, async (scene) => {
    await scene.silence(...scene.reserves);
    const removed = scene.voters[1];
    equal(await scene.remove(removed), "done");
    removed.kill();
  }],
  "giving a reserve the vote of a dead node": [zoned, async (scene) => {
    const { reserves } = scene;
    scene.voters[0].kill();
    await scene.scheduler.run(9_900 - scene.silentMs);
    await scene.silence(...reserves);
  }],
  ...Object.fromEntries((["transfer", "failover"] as const).map((kind) => [
    `a ${kind} to a reserve`,
    [zoned, async (scene: Scene) => {
      const [reserve] = scene.reserves;
      await scene.silence(reserve, scene.voters[1]);
      ok(await scene.run({ kind, to: reserve.name }) !== "done");
    }],
  ])),
  "a promotion": [{ roles: data(1), joining: ["learner"] }, async (scene) => {
    await scene.silence(scene.others[0]);
    equal(await scene.run({ kind: "promote", name: "n2" }), "done");
    await scene.scheduler.run(3_000);
    await scene.expectQuorums();
    scene.network.cuts.clear();
    await scene.scheduler.run(5_000);
    deepEqual(scene.reserves.map(({ name }) => name), []);
  }],
  "a join": [{ roles: data(1) }, async (scene) => {
    const joiner = scene.join();
    for (let ms = 0; ms < 5_000 && !joiner.node?.cluster.nonVoters().meta.includes("n2"); ms++) {
      await scene.scheduler.run(1);
    }
    await scene.scheduler.run(20);
    equal(scene.reserves.length, 1);
    await scene.silence(joiner);
  }],
  "an automatic replacement": [{ roles: data(3), joining: ["learner"] }, async (scene) => {
    equal(await scene.run({ kind: "set", settings: { autoReplaceAfterMs: 3_000 } }), "done");
    scene.others[0].kill();
    await scene.scheduler.run(2_900 - scene.silentMs);
    await scene.silence(scene.members[3]);
  }],
  "moving shards off a drained node": [placed, async (scene) => {
    await scene.silence(scene.others[0]);
    equal(await scene.run({ kind: "drain", name: scene.others[1].name, isEmptying: true }), "done");
    await scene.scheduler.run(20_000);
  }],
};

for (const [name, [layout, change]] of Object.entries(changes)) {
  // Guarantee: AVL-2
  Deno.test(`A node has just gone silent, and writes continue after ${name}`, async () => {
    for (const silentMs of isSweep ? [0, 300, 1_000, 2_000, 2_600] : [0]) {
      using scene = new Scene(1, { shardCount: 1, options: {}, isHeadless: true, ...layout });
      [scene.leader] = await scene.settle();
      scene.silentMs = silentMs;
      await change(scene);
      await scene.scheduler.run(5_000);
      await scene.expectQuorums();
    }
  });
}
