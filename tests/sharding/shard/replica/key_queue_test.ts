import { deepEqual } from "node:assert/strict";
import type { AppliedResult } from "../../../../sharding/shard/model/command_result.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import {
  failAfterTransient,
  KeyQueue,
  type Pipeline,
} from "../../../../sharding/shard/replica/key_queue.ts";

const result: AppliedResult = { outcome: "committed", version: 1, deletedCount: 0, reads: [] };

/** Runs writes behind one that opens a pipeline, and tells how each has ended. An error fails in an early stage. */
async function runBehind(
  writes: readonly (string | ShardError)[],
  pipeline: Pipeline<string> = () => Promise.resolve(result),
): Promise<string[]> {
  const queue = new KeyQueue<string>(failAfterTransient);
  const first = queue.run((turn) => {
    turn.openPipeline(pipeline);
    return new Promise((resolve) => setTimeout(resolve));
  });
  const others = writes.map((write) =>
    queue.run(async (turn) => {
      if (write instanceof ShardError) throw write;
      return await turn.wait(write) === undefined ? "alone" : "pipelined";
    }).catch(({ code }) => code)
  );
  await first;
  return await Promise.all(others);
}

Deno.test("KeyQueue pipelines writes until one is declined", async () => {
  const pipeline = (write: string) => write === "b" ? undefined : Promise.resolve(result);
  deepEqual(await runBehind(["a", "b", "c"], pipeline), ["pipelined", "alone", "alone"]);
});

Deno.test("KeyQueue runs a write by itself that the pipeline hands back", async () => {
  deepEqual(await runBehind(["a", "b"], () => Promise.resolve(undefined)), ["alone", "alone"]);
});

Deno.test("KeyQueue fails the writes after a transient failure, and no others", async () => {
  for (
    const [code, later] of [
      ["overloaded", "overloaded"],
      ["outcome_unknown", "no_leader"],
      ["disk_full", "pipelined"],
    ] as const
  ) {
    const ends = await runBehind(["a", new ShardError(code, "Planned"), "b", "c"]);
    deepEqual(ends, ["pipelined", code, later, later]);
  }
});
