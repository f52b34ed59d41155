import { equal, rejects } from "node:assert/strict";
import { runScratchJob } from "../../../server/backup/scratch_job.ts";
import { InvariantError } from "../../../storage/env/invariant.ts";
import { StorageError } from "../../../storage/mod.ts";

Deno.test("runScratchJob() turns a bug into a failure, and passes other errors through", async () => {
  equal(await runScratchJob(() => Promise.resolve(7)), 7);
  for (const cause of [new InvariantError("planted"), new TypeError("planted")]) {
    const failure = { code: "invalid_archive", message: /planted/, cause };
    await rejects(runScratchJob(() => Promise.reject(cause)), failure);
  }
  const signal = AbortSignal.abort();
  for (const error of [new StorageError("disk_full", "Cannot write"), signal.reason]) {
    await rejects(runScratchJob(() => Promise.reject(error), signal), (found) => found === error);
  }
});
