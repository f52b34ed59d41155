import { deepEqual, ok } from "node:assert/strict";
import { ClusterControl } from "../../../../server/node/admin/control.ts";
import { archiveUrl, Sites } from "../../../sim/switchover/sites.ts";

Deno.test("the next claim completes an archive move that a crash has interrupted", async () => {
  const [movedUrl, secondUrl] = ["s3://moved", "s3://second"];
  const sites = new Sites(1);
  await sites.run(async () => {
    const east = await sites.open("east", {
      secondArchive: {
        target: secondUrl,
        store: sites.storeOf(secondUrl),
        everyMs: 1_000,
        backlogBytesMax: 2 ** 30,
        flags: {},
      },
    });
    const registered = (): Promise<string[]> =>
      east.insist(({ archives }) =>
        Promise.resolve(archives.states().map(({ target }) => target).sort())
      );
    await east.backedUp();
    await sites.clock.sleep(15_000);
    east.kill("east0");
    await sites.copyArchive(movedUrl);
    east.configure({ archive: movedUrl, secondArchive: undefined });

    // The move begins only when the commit that removes the old URL is set to hang.
    const prepared = Promise.withResolvers<void>();
    east.beforeArchiveCall = () => prepared.promise;
    await east.start("east0");
    for (const { node: { cluster } } of east.members.values()) {
      ok(cluster instanceof ClusterControl);
      const propose = cluster.propose.bind(cluster);
      cluster.propose = (command, options) =>
        command.kind === "archive" && command.change.set === undefined
          ? new Promise(() => {})
          : propose(command, options);
    }
    prepared.resolve();
    await sites.clock.sleep(5_000);
    deepEqual(await registered(), [archiveUrl, movedUrl, secondUrl]);

    await east.restart(0);
    await sites.clock.sleep(5_000);
    deepEqual(await registered(), [movedUrl, secondUrl], "an unrelated archive stays registered");
  });
});
