import { equal, rejects } from "node:assert/strict";
import { findRestoreSource } from "../../../server/cli/restore_source.ts";
import { ArchivedCluster, target } from "../../sharding/backup/archive_fixture.ts";

Deno.test("findRestoreSource() includes a pending log, and asks if it conflicts with the timeline", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.shipping();
  await cluster.run(2_000);
  const older = cluster.member().disk.image.fork();
  await cluster.put("k", "1");
  await cluster.run(2_000);
  let printed = "";
  const io = { writeError: (text: string) => void (printed = text) };
  const archive = { store: cluster.store, target };
  const has = async (write: string, pendingLog?: string, own?: string) => {
    const { moment } = await findRestoreSource(io, { ...archive, own }, {
      to: "latest",
      pendingLog,
    });
    return moment.version >= Number(write.split("@")[1]);
  };
  await cluster.start([["a", cluster.kill("a")]]);
  const restarted = await cluster.put("k", "2");
  await cluster.run(2_000);
  equal(await has(restarted), true);
  equal(await has(restarted, undefined, cluster.state().past), false);
  cluster.kill("a");
  await cluster.start([["a", older]]);
  const rolledBack = await cluster.put("k", "3");
  await cluster.run(2_000);
  await rejects(has(rolledBack), { code: "not_covered", message: /choose a --pending-log/ });
  equal(await has(rolledBack, printed.trim().split(" ").at(-1)), true);
  equal(await has(rolledBack, "none"), false);
});
