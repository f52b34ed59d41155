import { equal, ok } from "node:assert/strict";
import { WrittenBytes } from "../../../../server/backup/archiving/written_bytes.ts";

Deno.test("WrittenBytes.since() counts nothing twice, and never too little for the newest versions", () => {
  let version = 1_000;
  let total = 50;
  const written = new WrittenBytes({ newestVersion: () => version, totalBytes: () => total });
  equal(written.since(1), 0, "what was written before the start is not known");
  for (let count = 0; count < 5_000; count++) {
    version++;
    total += 10;
    written.sample();
    equal(written.since(version), 0);
  }
  equal(written.since(1_000), 50_000);
  for (const age of [1, 10, 100, 1_000]) {
    const bytes = written.since(version - age);
    ok(bytes >= 10 * age && bytes <= 10 * age + 200, `${age}: ${bytes}`);
  }
});
