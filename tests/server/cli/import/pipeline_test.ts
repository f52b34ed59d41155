import { deepEqual, equal } from "node:assert/strict";
import { ImportPipeline, type PipelineOptions } from "../../../../server/cli/import/pipeline.ts";
import { ImportReport } from "../../../../server/cli/import/report.ts";
import * as fc from "../../../support/fast_check.ts";

Deno.test("ImportPipeline applies the last record of each key, across a failure and a resume", async () => {
  const numbers = (max: number) => fc.array(fc.nat(max), { minLength: 20, maxLength: 40 });
  await fc.assert(
    fc.property(numbers(8), numbers(60), fc.nat(20), async (keys, delays, failing) => {
      const stored = new Map<string, string>();
      let position = 0;
      let callCount = 0;
      let errorCount = 0;
      const options: PipelineOptions = {
        batchSize: 2,
        concurrency: 4,
        keyPrefix: "",
        report: new ImportReport(),
        async apply(changes) {
          const call = callCount++;
          for (let turn = delays[call % delays.length]; turn > 0; turn--) await undefined;
          if (call === failing) throw new Error("connection lost");
          for (const { id, operation } of changes.toReversed()) {
            stored.set(id, operation.op === "set" ? atob(operation.valueBase64) : "deleted");
          }
        },
        onCheckpoint: (checkpoint) => position = Number(checkpoint.position ?? position),
        onError: () => errorCount++,
      };
      const valueAt = (index: number) => index % 7 === 0 ? "deleted" : `${index}`;
      for (let run = 0; run <= errorCount; run++) {
        const pipeline = new ImportPipeline(options);
        for (let index = position; index < keys.length; index++) {
          const text = `é${keys[index]}`;
          const key = index % 2 === 0 ? text : new TextEncoder().encode(text);
          const value = valueAt(index);
          const record = value === "deleted" ? { key, isDeleted: true as const } : { key, value };
          await pipeline.add({ records: [record], position: `${index + 1}` });
        }
        await pipeline.flush();
      }
      equal(position, keys.length);
      deepEqual(stored, new Map(keys.map((key, index) => [`\xc3\xa9${key}`, valueAt(index)])));
    }),
  );
});
