import { deepEqual } from "node:assert/strict";
import { ArchivedCluster, target } from "../archive_fixture.ts";

Deno.test("restarts, older nodes and a minority without the archive threaten nothing", async () => {
  await using cluster = await ArchivedCluster.open([..."abc"], { protocolVersion: 18 });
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
    await cluster.start([[name, image]], { protocolVersion: 19, isArchiving: name !== "c" });
    await staysQuiet();
  }
});

Deno.test("a node lists the standbys itself while the archiver has an older protocol", async () => {
  await using cluster = await ArchivedCluster.open([..."abc"], { protocolVersion: 17 });
  const archiver = await cluster.shipping();
  await cluster.run(2_000);
  // Like an older release, the archiver cannot serve the call.
  archiver.node.archives.store = () => undefined;
  const { node, scheduler, soon, name } = cluster.member(archiver.name === "a" ? "b" : "a");
  deepEqual(await scheduler.until(node.upgrade.standbys(cluster.state(name), soon.deadlineMs)), []);
});
