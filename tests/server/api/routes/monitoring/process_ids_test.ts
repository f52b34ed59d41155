import { deepEqual, equal, notEqual, ok } from "node:assert/strict";
import { cp } from "node:fs/promises";
import { settingsOf } from "../../../../../client/connection/connection_settings.ts";
import { Routing } from "../../../../../client/connection/routing.ts";
import { createServer, readConfig, type Server } from "../../../../../server/mod.ts";
import { silentLogger } from "../../../../../storage/env/mod.ts";
import { untilHolds } from "../../../../cluster/cluster_life.ts";
import { freePorts } from "../../../../support/free_ports.ts";
import { smallNode } from "../../../cli/harness.ts";
import { withFolder } from "../../../../support/temporary_folder.ts";

const get = async ({ url }: Server, path: string) => await (await fetch(url + path)).json();

/** Returns the URL to which a client of one URL sends its writes after reading the shard map. */
async function targetOf({ url }: Server): Promise<string> {
  const routing = new Routing(settingsOf([url], {}), new AbortController().signal);
  await untilHolds(async () => {
    routing.routes();
    await routing.refreshing;
    ok(routing.routes());
  });
  return routing.routes()?.urlOf("k") ?? url;
}

Deno.test("a client of a copied cluster is not routed to the original", () =>
  withFolder(async (folder) => {
    await using stack = new AsyncDisposableStack();
    const start = async (dataDir: string, given: object) => {
      const flags = {
        dataDir: `${folder}/${dataDir}`,
        listen: "127.0.0.1:0",
        ...smallNode,
        handOver: "0s",
        ...given,
      };
      const server = createServer({
        config: readConfig({ flags }),
        parts: { logger: silentLogger },
      });
      stack.defer(() => server.stop());
      await server.start();
      return server;
    };
    const [listen, peer, copiedPeer] = freePorts(3).map((port) => `127.0.0.1:${port}`);
    const advertise = `http://${listen}`;
    const learnerOf = async (dataDir: string, join: string) => {
      const learner = await start(dataDir, { name: "b", join, role: "learner" });
      await untilHolds(async () => equal((await get(learner, "/v1/shards/map")).nodes.length, 1));
      return learner;
    };
    const flags = { name: "a", listen, peerListen: peer, advertise };
    await (await start("a", flags)).stop();
    await cp(`${folder}/a`, `${folder}/copy`, { recursive: true });
    // The copy starts first, or it would find the original at its former peer address.
    const copy = await start("copy", { name: "a", peerListen: copiedPeer, advertise });
    const original = await start("a", flags);
    const [copied, own] = [await get(copy, "/v1/identity"), await get(original, "/v1/identity")];
    equal(copied.memberId, own.memberId);
    notEqual(copied.id, own.id);
    deepEqual((await get(copy, "/v1/shards/map")).nodes, [{ id: copied.id, url: null }]);

    const learners = await Promise.all([learnerOf("b", peer), learnerOf("copied_b", copiedPeer)]);
    for (const [at, { id }] of [own, copied].entries()) {
      await untilHolds(async () =>
        deepEqual((await get(learners[at], "/v1/shards/map")).nodes, [{ id, url: advertise }])
      );
    }
    deepEqual(await Promise.all([copy, ...learners].map(targetOf)), [
      copy.url,
      advertise,
      learners[1].url,
    ]);
  }));
