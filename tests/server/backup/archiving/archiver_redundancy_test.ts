import { deepEqual } from "node:assert/strict";
import { ArchivedCluster, target } from "../archive_fixture.ts";

Deno.test("restarts and a minority without the archive threaten nothing", async () => {
  await using cluster = await ArchivedCluster.open([..."abc"]);
  await cluster.shipping();
  const staysQuiet = async (): Promise<void> => {
    await cluster.run(6_000);
    deepEqual(
      [...cluster.members.values()].flatMap(({ node }) => node.archives.threats(target)),
      [],
    );
  };
  for (const name of "abc") {
    const image = cluster.kill(name);
    await staysQuiet();
    await cluster.start([[name, image]], { isArchiving: name !== "c" });
    await staysQuiet();
  }
});
