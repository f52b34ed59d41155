import { deepEqual, equal } from "node:assert/strict";
import type { AdminCommand } from "../../../server/node/mod.ts";
import { decodeCommand } from "../../../sharding/shard/commands/command.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { Leader } from "../../../sharding/shard/replica/leader.ts";
import { ByteWriter } from "../../../storage/env/mod.ts";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { combinations, withShare } from "../../support/share.ts";
import { all, keys, order, reshard, servingAt, textsAt } from "./resharded_cluster.ts";

interface Interruption {
  /** The first round copies the stored data, and the second the writes since then. */
  readonly round: number;
  /** The pieces of that round that each target applies. Only with `Infinity` does it get the last one. */
  readonly pieceCounts: readonly number[];
}

/** Writes about three pieces for each target of a split. Returns the last version. */
async function fill(cluster: ArchivedCluster, text: string): Promise<number> {
  const { node: { database }, soon } = cluster.member();
  await Promise.all(keys.map((key) => database.run(putText(key, text.padEnd(800)), soon)));
  return await database.fresh(soon);
}

/** Runs a job whose first attempt is interrupted, and checks the writes from before and during it. */
async function check(job: AdminCommand, { round, pieceCounts }: Interruption): Promise<void> {
  await using cluster = await ArchivedCluster.open(["a"], { shardCount: 3 - pieceCounts.length });
  const versions = [await cluster.world.scheduler.until(fill(cluster, "0"))];
  const targets = new Map<Leader, { round: number; leftCount: number }>();
  let openCount = 0;
  let writing: Promise<unknown> | undefined;
  const { runStep } = Leader.prototype;
  Leader.prototype.runStep = async function (offer, options) {
    const out = new ByteWriter(64);
    if (offer.isStep) offer.encode(out);
    const { command } = offer.isStep ? decodeCommand(out.view(), 0, out.length) : {};
    if (command?.kind !== "reshard") return runStep.call(this, offer, options);
    if (command.step === "open") {
      targets.set(this, { round: 1, leftCount: pieceCounts[openCount++] ?? Infinity });
    }
    const target = targets.get(this);
    if (command.step === "copy" && target !== undefined) {
      await (writing ??= fill(cluster, "1").then((version) => versions.push(version)));
      const isLast = command.place !== undefined && command.place.after === command.place.through;
      if (target.round === round && target.leftCount < Infinity) {
        if (isLast) throw new ShardError("no_leader", "The test interrupts the copy");
        // The loss is reported at the end of the round, so that the other target can get any distance ahead.
        if (target.leftCount-- <= 0) {
          return { outcome: "committed", version: 0, deletedCount: 0, reads: [] };
        }
      }
      if (isLast) target.round++;
    }
    return runStep.call(this, offer, options);
  };
  try {
    await reshard(cluster, job);
  } finally {
    Leader.prototype.runStep = runStep;
  }
  equal(openCount, 2 * pieceCounts.length, "There was a second attempt");
  equal(servingAt(cluster).at(-1), 3, "It kept the targets of the first");
  for (const [place, version] of versions.entries()) {
    const texts = await textsAt(cluster, "a", version);
    deepEqual(texts.map((text) => text.trim()), all(String(place)));
  }
}

// Guarantee: AVL-3
Deno.test(
  "A split or merge resumes without loss wherever each target was interrupted",
  withShare({ few: 2, sweep: Infinity }, async (share) => {
    const cases = combinations({ round: [1, 2], behind: [0, 1, 2], ahead: [1, 2, 3, Infinity] })
      .filter(({ behind, ahead }) => behind < ahead);
    for (const { round, behind, ahead } of share.of(cases)) {
      for (const pieceCounts of [[behind, ahead], [ahead, behind]]) {
        await check({ kind: "split", shard: 1 }, { round, pieceCounts });
      }
      await check({ kind: "merge", shards: [1, 2] }, { round, pieceCounts: [behind] });
    }
  }),
);

/** Splits a shard whose pieces fail as long as the disturbance lasts, while a client writes. Returns the attempts. */
async function splitDisturbed(
  code: ShardError["code"],
  { durationMs, isApplied = false }: { readonly durationMs: number; readonly isApplied?: boolean },
): Promise<number> {
  await using cluster = await ArchivedCluster.open(["a"], { retentionMs: 100 });
  await cluster.world.scheduler.until(fill(cluster, "0"));
  const waiting = Promise.withResolvers<void>();
  let [openCount, pieceCount, isOver] = [0, 0, false];
  const { runStep } = Leader.prototype;
  Leader.prototype.runStep = async function (offer, options) {
    const out = new ByteWriter(64);
    if (offer.isStep) offer.encode(out);
    const { command } = offer.isStep ? decodeCommand(out.view(), 0, out.length) : {};
    const step = command?.kind === "reshard" ? command.step : undefined;
    if (step === "open") openCount++;
    if (step !== "copy" || ++pieceCount <= 2 || isOver) return runStep.call(this, offer, options);
    if (isApplied) await runStep.call(this, offer, options);
    await waiting.promise;
    throw new ShardError(code, "The test disturbs the copy");
  };
  try {
    await order(cluster, { kind: "split", shard: 1 });
    await cluster.until(() => pieceCount > 2);
    await cluster.put(keys[0], "0");
    await cluster.run(durationMs);
    isOver = true;
    waiting.resolve();
    // Each write moves the watermark as far as the holds allow.
    for (let count = 0; count < 10; count++) await cluster.put(keys[0], "0");
    await cluster.until(() => servingAt(cluster).length === 2);
  } finally {
    Leader.prototype.runStep = runStep;
  }
  deepEqual(servingAt(cluster), [2, 3], "It kept its first targets");
  deepEqual((await textsAt(cluster)).map((text) => text.trim()), all("0"));
  return openCount / 2;
}

Deno.test("A split spends no attempt on a target that is busy for a while", async () => {
  equal(await splitDisturbed("overloaded", { durationMs: 11_000 }), 1);
  equal(await splitDisturbed("deadline_exceeded", { durationMs: 11_000 }), 1);
  equal(await splitDisturbed("outcome_unknown", { durationMs: 11_000, isApplied: true }), 1);
});

Deno.test("A split resumes a copy that has outlasted the retention period", async () => {
  equal(await splitDisturbed("no_leader", { durationMs: 90_000 }), 2);
});
