import { deepEqual, equal, ok } from "node:assert/strict";
import type { Command } from "../../../server/node/mod.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { createIndex, putJson } from "../../support/sharding/entry_building.ts";
import { crashed, damageName, damages, processKill } from "../disk/disk_damage.ts";
import { DiskImage } from "../disk/disk_image.ts";
import { Scheduler } from "../time/scheduler.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SimDisk } from "../disk/sim_disk.ts";
import { SimNode } from "../node/single_node.ts";

/** The changes of the disk are spread over so many parts. A case crashes at those of one part. */
const partCount = 120;
const options = { buildKeyCount: 3, buildPauseMs: 1 };
const keyOf = (at: number) => `e/${at % 3}/${at}`;

/** Writes, builds two indexes beside more writes, drops a partition and an index, and vacuums. */
const script: readonly (Command | "vacuum")[] = [
  ...numbersTo(60).map((at) => putJson(keyOf(at), { a: at % 4, b: [at, -at] })),
  createIndex("e/", "a"),
  createIndex("e/", "b,a"),
  ...numbersTo(8).map((at) => putJson(keyOf(3 * at + 1), { a: "new", b: at })),
  { kind: "declare", declaration: { action: "drop", prefix: "e/1/" } },
  ...numbersTo(8).map((at) => putJson(keyOf(at), { a: "last" })),
  { kind: "declare", declaration: { action: "drop_index", prefix: "e/", fields: "a" } },
  "vacuum",
  createIndex("e/", "a"),
  { kind: "declare", declaration: { action: "drop", prefix: "e/2/" } },
  "vacuum",
];

/** Returns the keys and the indexes of a node, in words. */
async function stateOf({ database }: SimNode, deadline: { deadlineMs: number }): Promise<string> {
  const { entries } = await database.scan({}, { ...deadline, limit: 1_000 });
  const { indexes } = await database.catalog(deadline);
  const values = entries.map(({ key, bytes }) => `${key} ${new TextDecoder().decode(bytes)}`);
  return [...values, ...indexes.map(({ fields }) => fields)].join("\n");
}

/** Returns what the script has left after each of its steps, without a database. */
function wantedStates(): string[] {
  const values = new Map<string, string>();
  const indexes = new Set<string>();
  const state = () =>
    [...[...values.keys()].sort().map((key) => `${key} ${values.get(key)}`), ...indexes].join("\n");
  return [
    state(),
    ...script.map((step) => {
      if (step === "vacuum") return state();
      if (step.kind === "put") values.set(step.key, new TextDecoder().decode(step.value.bytes));
      if (step.kind !== "declare") return state();
      const { declaration } = step;
      if (declaration.action === "create_index") indexes.add(declaration.fields);
      if (declaration.action === "drop_index") indexes.delete(declaration.fields);
      for (const key of declaration.action === "drop" ? values.keys() : []) {
        if (key.startsWith(declaration.prefix)) values.delete(key);
      }
      return state();
    }),
  ];
}

async function untilBuilt(node: SimNode): Promise<void> {
  const isBuilt = async () =>
    (await node.database.catalog(node.deadline())).indexes.every((one) => one.wholeVersion > 0);
  while (!await isBuilt()) await node.clock.sleep(5);
}

/** Runs the script. Returns the changes of the disk, and their number when each step was answered. */
async function referenceRun() {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const disk = new SimDisk(new DiskImage(), { clock, latencyMs: () => 0.2, keepChanges: true });
  const random = new SeededRandom(1);
  const node = await scheduler.until(SimNode.open({ disk, scheduler, random, options }));
  const answeredAt: number[] = [];
  for (const step of script) {
    if (step === "vacuum") {
      await scheduler.until(node.clock.sleep(50).then(() => node.node.vacuum()));
    } else equal((await scheduler.until(node.run(step))).outcome, "committed");
    answeredAt.push(disk.image.changeCount);
  }
  await scheduler.until(untilBuilt(node), 10_000);
  const { commands, tree } = node.node.statistics();
  const counts = [commands?.build ?? 0, tree?.compactionCount ?? 0];
  ok(counts[0] > 20 && counts[1] > 3, `Steps and merges are too few: ${counts}`);
  await scheduler.until(node.node.close());
  return { changes: disk.changes, answeredAt };
}

Deno.test(
  "a crash at any step of a build or a drop leaves keys and indexes as they were acknowledged",
  withShare({ few: 1, sweep: 8 }, async (share) => {
    const { changes, answeredAt } = await referenceRun();
    const wanted = wantedStates();
    const check = async (image: DiskImage, point: number, label: string) => {
      const scheduler = new Scheduler();
      const random = new SeededRandom(point);
      const disk = new SimDisk(image);
      const node = await scheduler.until(SimNode.open({ disk, scheduler, random, options }));
      const found = await scheduler.until(stateOf(node, node.deadline()));
      const answeredCount = answeredAt.filter((at) => at <= point).length;
      ok(wanted.slice(answeredCount, answeredCount + 2).includes(found), `${label}:\n${found}`);
      deepEqual((await scheduler.until(node.node.checkIndexes())).faults, [], label);
      await scheduler.until(untilBuilt(node), 10_000);
      await scheduler.until(node.node.vacuum());
      deepEqual((await scheduler.until(node.node.checkIndexes())).faults, [], label);
      equal(await scheduler.until(stateOf(node, node.deadline())), found, label);
      await scheduler.until(node.node.close());
      equal(node.fatal, undefined, label);
    };
    for (const part of share.of(numbersTo(partCount))) {
      const follower = new DiskImage();
      for (const [at, change] of changes.entries()) {
        follower.apply(change);
        if (at % partCount !== part - 1) continue;
        for (const damage of follower.hasPending() ? damages : [processKill]) {
          const random = new SeededRandom(at);
          const image = damage === processKill
            ? follower.fork()
            : crashed(follower, { damage, random });
          await check(image, at + 1, `Change ${at + 1}, ${damageName(damage)}`);
        }
      }
    }
  }),
);
