import { deepEqual, ok } from "node:assert/strict";
import { type LogPart, readLog, shareWithin } from "../../../../sharding/backup/log_reader.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { type Random, SeededRandom } from "../../../../storage/env/mod.ts";
import { treeOptionsDefault, VersionClock } from "../../../../storage/mod.ts";
import { drawConfiguration, drawOne, drawSize } from "../../../sim/configuration/configuration.ts";
import { SetClock } from "../../../support/sharding/driven_replica.ts";
import {
  buildEntry,
  identity,
  putText,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import { memoryDisk, openEngine } from "../../../support/storage/engine_fixture.ts";

/** Lists the contents of a part that lie in (after, through]. */
function contentsOf(
  { writes, records = [], changes }: LogPart,
  after = 0,
  through = Infinity,
): string[] {
  const { drops = [], declarations = [] } = changes ?? {};
  return [
    ...writes,
    ...records,
    ...drops.map(({ prefix, version }) => ({ key: `drop ${prefix}`, version })),
    ...declarations.map(({ text, version }) => ({ key: text, version })),
  ].filter(({ version }) => version > after && version <= through)
    .map(({ key, version }) => `${version} ${key}`).sort();
}

/** Draws a command whose size is in its writes, in its idempotency record, or in neither. */
function drawCommand(random: Random, valueSizeBytesMax: number): Command {
  const [key, other] = [`a${random.below(3)}`, `b${random.below(99)}`];
  const mutations = [key, other].map((key) => ({ op: "delete", key } as const));
  return drawOne<Command>(random, [
    putText(key, "x".repeat(drawSize(random, 0, valueSizeBytesMax))),
    putText(key, "x".repeat(valueSizeBytesMax)),
    transaction({ mutations }),
    transaction({ mutations: mutations.slice(1), reads: [key] }),
    transaction({ mutations, checks: [{ key, version: 1 }] }),
    { kind: "declare", declaration: { action: "drop", prefix: other } },
    {
      kind: "declare",
      declaration: { action: "create_index", prefix: other, fields: "mail", isUnique: false },
    },
  ]);
}

// Guarantee: REQ-2
Deno.test(
  "readLog() returns exactly the writes, records and catalog changes of the span that it claims, at any size limit",
  withShare({ few: 8, sweep: 100 }, async (share) => {
    for (const seed of share.of(numbersTo(1_000))) {
      const random = new SeededRandom(seed);
      const { valueSizeBytesMax, batchSizeMax } = drawConfiguration(random, {
        batchSizeMax: { max: 5 },
      });
      const clock = new SetClock();
      const engine = await openEngine({ disk: memoryDisk(), options: treeOptionsDefault });
      await using _closing = { [Symbol.asyncDispose]: () => engine.close() };
      const versions = new VersionClock(clock);
      const replica = new Replica({ engine, versions, retentionMs: 600_000 });
      replica.lead(true);
      const start = clock.micros++;
      for (const index of numbersTo(10)) {
        const drafts = numbersTo(drawSize(random, 1, batchSizeMax)).map((at) => ({
          command: drawCommand(random, valueSizeBytesMax),
          request: random.below(4) === 0 ? undefined : identity(10 * index + at, 1),
        }));
        const payload = buildEntry({ base: 0 }, drafts);
        replica.sealHeader(payload, 0, drafts.length);
        replica.apply({ index, term: 1, payload });
        if (random.below(8) === 0) await engine.flush();
      }
      const reading = { replica, clock, owner: "test" };
      const through = replica.closedVersion;
      const whole = await readLog(reading, { after: start, through });
      ok(whole?.through === through && whole.records?.length);
      for (let sizeBytes = 1; sizeBytes < 20_000; sizeBytes *= 4) {
        for (let after = start; after < through;) {
          const limited = { ...reading, share: shareWithin(sizeBytes) };
          const part = await readLog(limited, { after, through });
          ok(part !== undefined && part.through > after, "Each part makes progress");
          deepEqual(contentsOf(part), contentsOf(whole, after, part.through));
          after = part.through;
        }
      }
    }
  }),
);
