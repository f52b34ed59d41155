import { deepEqual, equal, rejects } from "node:assert/strict";
import { ImportFeed } from "../../../sharding/backup/import_feed.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { decodeCommand } from "../../../sharding/shard/commands/command.ts";
import type { AppliedResult } from "../../../sharding/shard/model/command_result.ts";
import { ByteWriter, SystemClock } from "../../../storage/env/mod.ts";

const done: AppliedResult = { outcome: "committed", version: 1, deletedCount: 0, reads: [] };

/** A feed to a leader that answers so, then always well. */
function feedTo(...answers: (AppliedResult | ShardError)[]) {
  const imports: string[] = [];
  const failures: (string | undefined)[] = [];
  const aborter = new AbortController();
  const feed = new ImportFeed({
    mark: { version: 20 },
    importSizeBytes: 524_288,
    onAttempt: (failure) => failures.push(failure),
    clock: new SystemClock(),
    worker: 3,
    signal: aborter.signal,
    leader: {
      runStep: ({ encode }) => {
        const out = new ByteWriter();
        encode(out);
        const { command } = decodeCommand(out.copy(), 0, out.length);
        if (command.kind !== "import") throw new Error(`It is ${command.kind}`);
        const { number, from, to, end, writes } = command;
        imports.push(`${number} ${from}-${to} ${end}: ${writes.map(({ key }) => key).join("")}`);
        const answer = answers.shift() ?? done;
        return answer instanceof ShardError ? Promise.reject(answer) : Promise.resolve(answer);
      },
    },
  });
  return { feed, imports, failures, aborter };
}

const write = (key: string, sizeBytes = 1) => ({
  key,
  version: 5,
  kind: 1,
  value: new Uint8Array(sizeBytes).fill(1),
} as const);

Deno.test("ImportFeed sends imports in order, and one again under its number if it has to", async () => {
  const lost = new ShardError("outcome_unknown", "Lost");
  const { feed, imports, failures } = feedTo(done, lost, { outcome: "blocked" });
  feed.begin({ from: 2, to: 9 });
  await feed.add(write("a", 524_288));
  await feed.add(write("b"));
  await feed.end("step");
  feed.begin({ from: 9, to: 12 });
  await feed.end("step");
  const second = "2 2-9 step: b";
  deepEqual(imports, ["1 2-9 none: a", second, second, second, "3 9-12 step: "]);
  deepEqual(failures.map((failure) => failure?.slice(0, 8) ?? ""), [
    "",
    "Lost",
    "a shard ",
    "",
    "",
  ]);
});

Deno.test("ImportFeed ends once the shard has another worker, or this one is to stop", async () => {
  const { feed } = feedTo({ outcome: "condition_failed", current: undefined });
  await rejects(feed.end("none"), { code: "standby" });
  await rejects(feedTo(new ShardError("stopped", "Closing")).feed.end("none"), { code: "stopped" });
  const { feed: other, aborter, imports } = feedTo();
  aborter.abort();
  await rejects(other.end("none"), { name: "AbortError" });
  equal(imports.length, 0);
});
