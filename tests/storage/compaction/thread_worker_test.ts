import { deepEqual, equal } from "node:assert/strict";
import type { CompactionJob } from "../../../storage/merge/compaction.ts";
import type { CompactionReply } from "../../../storage/compaction/thread_worker.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { DenoDisk } from "../../../storage/env/mod.ts";
import { readTable, writeTable } from "../sstable/table_fixture.ts";
import { jobOf } from "./job_fixture.ts";

const entry = new URL("../../../storage/compaction/thread_worker.ts", import.meta.url);

function ask(worker: Worker, job: CompactionJob): Promise<CompactionReply> {
  return new Promise((resolve) => {
    worker.onmessage = (event: MessageEvent<CompactionReply>) => resolve(event.data);
    worker.postMessage(job);
  });
}

Deno.test("The compaction thread answers each job, whatever became of the one before", async () => {
  const directory = await Deno.makeTempDir({ prefix: "ankylo_thread_" });
  const worker = new Worker(entry, { type: "module" });
  try {
    const disk = new DenoDisk();
    const entries = [{ key: "ka", version: 3, kind: EntryKind.value, value: "v" }];
    const meta = await writeTable(disk, entries, { directory, number: 1 });
    const tableNumbers = { first: 10, count: 1 };
    const job = jobOf([[meta]], { directory, tableNumbers });
    const missing = jobOf([[{ ...meta, number: 9 }]], { directory, tableNumbers });
    deepEqual(await ask(worker, missing), {
      ok: false,
      code: "corruption",
      message: `Cannot read ${directory}/000009.sst at 0: there is no such file`,
    });
    const wrong = await ask(worker, { ...job, tableNumbers: { first: 10, count: 0 } });
    equal(wrong.ok, false);
    equal(!wrong.ok && wrong.code, undefined);
    const reply = await ask(worker, job);
    equal(reply.ok, true);
    const outputs = reply.ok ? reply.outcome.outputs : [];
    deepEqual(outputs.map(({ number }) => number), [10]);
    deepEqual(readTable(disk, outputs[0], directory), entries);
  } finally {
    worker.terminate();
    await Deno.remove(directory, { recursive: true });
  }
});
