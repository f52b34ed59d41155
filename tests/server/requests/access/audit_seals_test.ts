import { deepEqual, equal, ok } from "node:assert/strict";
import {
  trailFiles,
  trailPath,
  verifyTrail,
} from "../../../../server/requests/access/audit_seals.ts";
import { AuditTrail } from "../../../../server/requests/access/audit_trail.ts";
import { DenoDisk, silentLogger, SystemClock } from "../../../../storage/env/mod.ts";

Deno.test("trailFiles() follows a symbolic link to a moved audit file, and no other", async () => {
  using cleanup = new DisposableStack();
  const root = Deno.makeTempDirSync();
  cleanup.defer(() => Deno.removeSync(root, { recursive: true }));
  const clock = new SystemClock();
  const place = { disk: new DenoDisk(), directory: `${root}/audit`, nodeName: "a", nodeId: 1 };
  const writeFile = (event: string) => {
    const trail = new AuditTrail({
      ...place,
      clock,
      logger: silentLogger,
      sizeBytesMax: 16_384,
      onSeal() {},
    });
    trail.add(trail.event(event, { padding: "x".repeat(1_024) }));
    return trail.close();
  };
  await writeFile("first");
  await writeFile("second");
  Deno.renameSync(trailPath(place, 3), `${root}/moved`);
  Deno.symlinkSync(`${root}/moved`, trailPath(place, 3));
  Deno.writeTextFileSync(`${root}/foreign`, "foreign");
  for (const [at, name] of ["foreign", "missing", "audit"].entries()) {
    Deno.symlinkSync(`${root}/${name}`, trailPath(place, 90 + at));
  }
  await writeFile("third");
  ok(Deno.readTextFileSync(`${root}/moved`).includes("second"), "the moved file was overwritten");
  deepEqual(trailFiles(place), [1, 3, 5]);
  equal((await verifyTrail(place, { seals: [], clock })).problem, null);
});
