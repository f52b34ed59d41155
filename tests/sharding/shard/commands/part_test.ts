import { deepEqual, throws } from "node:assert/strict";
import { encodeCommand } from "../../../../sharding/shard/commands/command.ts";
import type { CommandResult } from "../../../../sharding/shard/model/command_result.ts";
import {
  addPositions,
  cutTransaction,
  decodePart,
  decodePartAnswer,
  encodePartAnswer,
  joinAnswers,
} from "../../../../sharding/shard/commands/part.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../../../storage/env/mod.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import { command } from "../arbitraries.ts";
import {
  buildEntry,
  draftValueSizeBytesMax,
  putText,
} from "../../../support/sharding/entry_building.ts";
import * as fc from "../../../support/fast_check.ts";

type Transaction = Extract<Command, { kind: "transaction" }>;

const fewKeys = fc.constantFrom("a", "b", "c", "d", "e");
const anyTransaction = command(fewKeys)
  .filter((given): given is Transaction => given.kind === "transaction");

const shardOf = (key: string) => key.charCodeAt(0) % 3;

Deno.test("A transaction that is cut, run in parts and joined answers as the whole does", async () => {
  await fc.assert(
    fc.property(anyTransaction, fc.array(fewKeys, { maxLength: 4 }), (given, present) => {
      const whole = new AppliedStore();
      for (const [at, key] of present.entries()) whole.run(at + 1, putText(key, "1"));
      const version = present.length + 1;
      const out = new ByteWriter();
      encodeCommand(out, given, { valueSizeBytesMax: draftValueSizeBytesMax });
      const parts = cutTransaction(new ByteReader(out.copy(), 2), shardOf);
      addPositions(parts, given, shardOf);
      const answers = [...parts].map(([shard, { bytes, places }]) => {
        const part = decodePart(new ByteReader(bytes));
        if (part.kind !== "transaction") throw new Error(part.kind);
        const others = [...part.checks.filter((check) => "key" in check), ...part.mutations].map((
          { key },
        ) => key);
        for (const key of [...others, ...part.reads]) deepEqual(shardOf(key), shard);
        // Its own copy of the state: a part must not see what another one writes.
        const own = new AppliedStore();
        for (const [at, key] of present.entries()) own.run(at + 1, putText(key, "1"));
        const answer = new ByteWriter();
        encodePartAnswer(answer, { result: prepared(own, version, bytes), places });
        return decodePartAnswer(new ByteReader(answer.copy()));
      });
      const joined = joinAnswers(answers, { version, keyCountMax: Infinity });
      const [wanted] = whole.run(version, given);
      deepEqual(joined, wanted);
    }),
    { numRuns: 500 },
  );
});

function prepared(store: AppliedStore, version: number, part: Uint8Array): CommandResult {
  const attempt = { name: "a".repeat(16), requestId: new Uint8Array(16), firstKey: "a" };
  const command = { kind: "prepare", attempt, isPatient: false, part } as const;
  const [answer] = store.apply(buildEntry({ base: version }, [{ command }])).results;
  if (answer.outcome !== "prepared") throw new Error(answer.outcome);
  return answer.result;
}

Deno.test("decodePart() refuses what no part can be", () => {
  throws(() => decodePart(new ByteReader(Uint8Array.of(1, 0))), MalformedBytesError);
});

Deno.test("joinAnswers() counts the keys of a deletion over all shards", () => {
  const places = { checks: [], reads: [], numbers: [] };
  const answerOf = (deletedCount: number) => ({
    result: { outcome: "committed", version: 1, deletedCount, reads: [] } as const,
    places,
  });
  const answers = [answerOf(3), answerOf(4)];
  deepEqual(joinAnswers(answers, { version: 9, keyCountMax: 7 }), {
    outcome: "committed",
    version: 9,
    deletedCount: 7,
    reads: [],
  });
  deepEqual(joinAnswers(answers, { version: 9, keyCountMax: 6 }), {
    outcome: "too_many_keys",
    limit: 6,
  });
});
