import { deepEqual, equal, ok } from "node:assert/strict";
import type { BatchOperation, CommandResult } from "../../../../sharding/shard/api/database.ts";
import { ShardError, type ShardErrorCode } from "../../../../sharding/shard/model/errors.ts";
import { runBatch } from "../../../../sharding/shard/writes/batch.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import * as fc from "../../../support/fast_check.ts";
import { batchOf, identity } from "../../../support/sharding/entry_building.ts";

const committed: CommandResult = { outcome: "committed", version: 1, deletedCount: 0, reads: [] };

/** How the shards respond. By default they commit everything. */
interface Script {
  together?(indexes: number[], onDoubt: () => void): Promise<(CommandResult | undefined)[]>;
  alone?(index: number): Promise<CommandResult>;
  mustRunAlone?(index: number): boolean;
  shardOf?(key: string): number;
  readonly sizeBytes?: number;
}

/** Sets keys, whose first letters name their shards. Returns what was sent, and the outcomes. */
async function send(
  keys: readonly string[],
  script: Script = {},
): Promise<{ sent: (number | number[])[]; outcomes: string[] }> {
  const value = { bytes: new Uint8Array(script.sizeBytes ?? 1), contentType: "a/b" };
  const operations = keys.map((key): BatchOperation => ({ op: "set", key, value }));
  const sent: (number | number[])[] = [];
  const results = await runBatch(
    operations,
    { deadlineMs: Infinity, request: identity(0, 1) },
    {
      // Time stands still, so that no time slice ends.
      clock: Object.assign(new SystemClock(), { monotonicMs: () => 0 }),
      get: () => fail("stopped"),
      hold: () => fail("stopped"),
      propose(_command, { request }) {
        const index = Number.parseInt(request?.id.toHex() ?? "", 16);
        sent.push(index);
        return script.alone?.(index) ?? Promise.resolve(committed);
      },
      commands: () => ({
        shardOf: (key) => script.shardOf?.(key) ?? key.charCodeAt(0),
        prepare: (command, index) =>
          script.mustRunAlone?.(index) ? undefined : batchOf([command], index).operations[0],
        run({ operations }, onDoubt) {
          const indexes = operations.map(({ index }) => index);
          sent.push(indexes);
          return script.together?.(indexes, onDoubt) ?? commitAll(indexes);
        },
      }),
    },
  );
  const outcomes = results.map((one) =>
    one.kind === "write" ? one.result.outcome : (one as { error: ShardError }).error.code
  );
  return { sent, outcomes };
}

function fail(code: ShardErrorCode): Promise<never> {
  return Promise.reject(new ShardError(code, "Cannot"));
}

function commitAll(indexes: readonly number[]): Promise<CommandResult[]> {
  return Promise.resolve(indexes.map(() => committed));
}

Deno.test("BatchRun sends one command to each shard, of bounded length and size", async () => {
  deepEqual((await send(["a1", "b1", "a2", "c1", "b1"])).sent, [[0, 2], [1, 4], 3]);
  const lengthsOf = async (length: number, sizeBytes: number): Promise<number[]> =>
    (await send(Array(length).fill("a"), { sizeBytes })).sent.map((one) => [one].flat().length);
  deepEqual(await lengthsOf(600, 1), [256, 256, 88]);
  deepEqual(await lengthsOf(8, 300_000), [3, 3, 2]);
});

Deno.test("BatchRun sends nothing to other shards under a reused idempotency key", async () => {
  const { sent, outcomes } = await send(["a1", "a2", "b1", "b2"], {
    together: () => Promise.resolve([]),
    alone: () => Promise.resolve({ outcome: "request_mismatch" }),
  });
  deepEqual([sent, outcomes], [[[0, 1], 0], Array(4).fill("request_mismatch")]);
});

Deno.test("BatchRun repeats the operations alone if a failure may spare some", async () => {
  for (const code of ["disk_full", "storage_failed", "request_too_large"] as const) {
    const { outcomes } = await send(["a1", "a2", "a3"], {
      together: () => fail(code),
      alone: (index) => index === 1 ? fail(code) : Promise.resolve(committed),
    });
    deepEqual(outcomes, ["committed", code, "committed"]);
  }
});

Deno.test("BatchRun fails the later operations on the keys of a command in doubt", async () => {
  const { outcomes } = await send(["a", "b1", "b2", "b1", "b3"], {
    sizeBytes: 500_000,
    together: (indexes) => indexes[0] === 1 ? fail("outcome_unknown") : commitAll(indexes),
  });
  deepEqual(outcomes, [
    "committed",
    "outcome_unknown",
    "outcome_unknown",
    "no_leader",
    "committed",
  ]);
});

Deno.test("BatchRun reports a deferred operation as unknown if an earlier attempt may apply it", async () => {
  for (const isInDoubt of [false, true]) {
    const { outcomes } = await send(["a1", "a2"], {
      together(_indexes, onDoubt) {
        if (isInDoubt) onDoubt();
        return Promise.resolve([committed]);
      },
      alone: () => fail("contended"),
    });
    deepEqual(outcomes, ["committed", isInDoubt ? "outcome_unknown" : "contended"]);
  }
});

Deno.test("BatchRun runs the other keys of a shard while a deferred operation waits", async () => {
  const unlocked = Promise.withResolvers<CommandResult>();
  const { sent } = await send(["a1", "a2", "a3", "a3", "a1", "a2"], {
    sizeBytes: 300_000,
    together(indexes) {
      if (indexes[0] > 0) unlocked.resolve(committed);
      return Promise.resolve([committed, committed]);
    },
    alone: () => unlocked.promise,
  });
  deepEqual(sent, [[0, 1, 2], 2, [4, 5], 3]);
});

Deno.test("BatchRun keeps the order of each key through delays and deferrals", async () => {
  const step = fc.record({
    key: fc.constantFrom("a1", "a2", "a3", "b1"),
    delay: fc.nat(40),
    fate: fc.constantFrom("applied", "applied", "applied", "applied", "deferred", "alone"),
  });
  await fc.assert(fc.property(fc.array(step, { minLength: 16 }), async (steps) => {
    const applied: number[] = [];
    const queues = new Map<string, Promise<unknown>>();
    const delay = async (index: number): Promise<void> => {
      for (let count = 0; count < steps[index].delay; count++) await Promise.resolve();
    };
    const apply = (index: number): CommandResult => (applied.push(index), committed);
    await send(steps.map(({ key }) => key), {
      sizeBytes: 300_000,
      mustRunAlone: (index) => steps[index].fate === "alone",
      async together(indexes) {
        await delay(indexes[0]);
        const end = indexes.findIndex((index) => steps[index].fate === "deferred");
        return indexes.slice(0, end < 0 ? undefined : end).map(apply);
      },
      alone(index) {
        const { key } = steps[index];
        const result = Promise.all([queues.get(key), delay(index)]).then(() => apply(index));
        queues.set(key, result);
        return result;
      },
    });
    equal(applied.length, steps.length);
    for (const ofKey of Map.groupBy(applied, (index) => steps[index].key).values()) {
      ok(ofKey.every((index, at) => at === 0 || index > ofKey[at - 1]), String(ofKey));
    }
  }));
});

Deno.test("BatchRun keeps the order of a key that changes its shard during the planning", async () => {
  for (const splitAt of [Infinity, 9]) {
    let plannedCount = 0;
    const { sent } = await send(Array(12).fill("a"), {
      sizeBytes: 300_000,
      mustRunAlone: () => (plannedCount++, false),
      shardOf: () => plannedCount < splitAt ? 0 : 1,
    });
    deepEqual(sent.flat(), [...Array(12).keys()]);
  }
});
