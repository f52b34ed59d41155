import { deepEqual, ok } from "node:assert/strict";
import { WritePause } from "../../../../server/backup/archiving/write_pause.ts";
import { NodeServingGate } from "../../../../server/node/serving_gate.ts";
import { MergedLeader } from "../../../../sharding/router/merged_leader.ts";
import type { BatchOperation } from "../../../../sharding/shard/api/database.ts";
import { Leader } from "../../../../sharding/shard/replica/leader.ts";
import { Proposer } from "../../../../sharding/shard/replica/proposer.ts";
import { ReadAhead } from "../../../../sharding/shard/replica/read_ahead.ts";
import { RecoveryGuard } from "../../../../sharding/shard/replica/recovery_guard.ts";
import { GroupCalls } from "../../../../sharding/shard/rpc/group_calls.ts";
import { CommandWriter } from "../../../../sharding/shard/writes/writer.ts";
import { type SiteOptions, Sites } from "../../../sim/switchover/sites.ts";
import { isSweep } from "../../../support/share.ts";
import { identity } from "../../../support/sharding/entry_building.ts";
import type { SimMember } from "../../cluster/sim_members.ts";
import { withoutBatchCommands } from "../../../support/sharding/unbatched.ts";

const shapes: readonly (SiteOptions & { readonly isUnbatched?: true })[] = [
  { nodeCount: 3, shardCount: 1, isUnbatched: true },
  { nodeCount: 3, shardCount: 2, isUnbatched: true },
  { nodeCount: 4, shardCount: 2, replicaCount: 3, isUnbatched: true },
  { nodeCount: 3, shardCount: 2 },
];

const stages: readonly (readonly [{ name: string; prototype: object }, string])[] = [
  [CommandWriter, "run"],
  [NodeServingGate, "run"],
  [MergedLeader, "run"],
  [Leader, "run"],
  [GroupCalls, "atLeaderOnce"],
  [Proposer, "propose"],
  [ReadAhead, "probe"],
  [ReadAhead, "foreseeClaims"],
];

const value = { bytes: new Uint8Array(1), contentType: "application/octet-stream" };

/** Delays one in `oneIn` calls of each stage, and adds the names of those stages to `delayed`. */
function delayStages({ clock, random }: Sites, oneIn: number, delayed: Set<string>): Disposable {
  const stack = new DisposableStack();
  for (const [{ name, prototype }, method] of stages) {
    const original = Reflect.get(prototype, method);
    stack.defer(() => void Reflect.set(prototype, method, original));
    Reflect.set(prototype, method, function (this: unknown, ...given: unknown[]) {
      if (random.below(oneIn) > 0) return original.apply(this, given);
      delayed.add(`${name}.${method}`);
      const delay = random.below(3) === 0 ? Promise.resolve() : clock.sleep(random.below(30));
      return delay.then(() => original.apply(this, given));
    });
  }
  const { isFenced } = RecoveryGuard.prototype;
  stack.defer(() => void (RecoveryGuard.prototype.isFenced = isFenced));
  RecoveryGuard.prototype.isFenced = ({ isStep }) => !isStep && random.below(oneIn) === 0;
  return stack;
}

/** Runs a batch, and checks that all its writes commit, each after the previous one to its key. */
async function checkOrder(
  { node, clock }: SimMember,
  operations: readonly BatchOperation[],
  requestNumber?: number,
): Promise<void> {
  const request = requestNumber === undefined ? undefined : identity(requestNumber, 1);
  const deadlineMs = clock.monotonicMs() + 60_000;
  const results = await node.database.batch(operations, { deadlineMs, request });
  const versions = new Map<string, number>();
  for (const [at, one] of results.entries()) {
    if (one.kind === "failed") throw one.error;
    ok(one.kind === "write" && one.result.outcome === "committed");
    const { key } = operations[at];
    ok(one.result.version > (versions.get(key) ?? 0), `operation ${at} on ${key} has overtaken`);
    versions.set(key, one.result.version);
  }
}

for (const shape of shapes) {
  Deno.test(`a random delay before any stage keeps the order of a key's writes: ${JSON.stringify(shape)}`, async () => {
    using _ = shape.isUnbatched && withoutBatchCommands();
    for (let seed = 0; seed < (isSweep ? 6 : 1); seed++) {
      const sites = new Sites(seed);
      const draw = (): BatchOperation => {
        const at = sites.random.below(4);
        return at < 2
          ? { op: "set", key: `k${at}`, value }
          : { op: "add", key: `k${at}`, operand: 1 };
      };
      const delayed = new Set<string>();
      let requestCount = 0;
      await sites.run(async () => {
        const site = await sites.open("east", { ...shape, isArchiving: false, peerDelayMs: 2 });
        await sites.clock.sleep(10_000);
        for (const oneIn of [2, 20]) {
          using _delays = delayStages(sites, oneIn, delayed);
          await Promise.all([...site.members.values()].flatMap((member) => [
            checkOrder(member, Array.from({ length: 24 }, draw)),
            checkOrder(member, Array.from({ length: 24 }, draw), ++requestCount),
          ]));
        }
      });
      deepEqual(delayed, new Set(stages.map(([{ name }, method]) => `${name}.${method}`)));
    }
  });
}

Deno.test("a hot key takes few round trips if each operation is a command", async () => {
  using _ = withoutBatchCommands();
  for (const shape of shapes.slice(0, 3)) {
    const sites = new Sites(1);
    await sites.run(async () => {
      const site = await sites.open("east", { ...shape, isArchiving: false, peerDelayMs: 10 });
      await sites.clock.sleep(10_000);
      for (const member of site.members.values()) {
        const startMs = sites.clock.monotonicMs();
        await checkOrder(member, Array(200).fill({ op: "add", key: "hot", operand: 1 }));
        // In simulated time.
        const roundTripCount = (sites.clock.monotonicMs() - startMs) / 20;
        ok(roundTripCount < 20, `${roundTripCount} with ${JSON.stringify(shape)}`);
      }
    });
  }
});

Deno.test("no running write waits for one that a write pause holds back", async () => {
  using _ = withoutBatchCommands();
  const sites = new Sites(1);
  await sites.run(async () => {
    const site = await sites.open("east", { ...shapes[0], peerDelayMs: 2 });
    await sites.clock.sleep(10_000);
    const [member] = site.members.values();
    const request = { id: "11".repeat(16), fingerprint: "22".repeat(16) };
    const granted = await member.node.database.lease(
      { op: "grant", lease: "0".repeat(8), token: "", ttlMs: 60_000, request },
      { deadlineMs: member.clock.monotonicMs() + 10_000 },
    );
    ok(granted.outcome === "done");

    using stack = new DisposableStack();
    const admitted = Promise.withResolvers<WritePause>();
    const { track } = WritePause.prototype;
    stack.defer(() => void (WritePause.prototype.track = track));
    WritePause.prototype.track = function (this: WritePause, write): void {
      admitted.resolve(this);
      track.call(this, write);
    };
    const batch = checkOrder(member, [
      { op: "set", key: "k", value },
      { op: "set", key: "k", value: { ...value, lease: granted.id } },
      { op: "set", key: "k", value },
    ]);
    const pause = await admitted.promise;
    await sites.clock.sleep(1);
    pause.set(2, { nodeIds: [2], durationMs: 2_000 });
    await sites.clock.sleep(1_000);
    const { isPaused, isWriting } = pause;
    await batch;
    deepEqual({ isPaused, isWriting }, { isPaused: true, isWriting: false });
  });
});
