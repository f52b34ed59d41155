import { deepEqual, match } from "node:assert/strict";
import { protocolVersionMax } from "../../../../../consensus/peers/protocol.ts";
import { createServer, readConfig } from "../../../../../server/mod.ts";
import { productVersion } from "../../../../../server/formats/version.ts";
import { silentLogger } from "../../../../../storage/env/mod.ts";
import { untilHolds } from "../../../../cluster/cluster_life.ts";
import { freePorts } from "../../../../support/free_ports.ts";
import { cli, smallNode } from "../../../cli/harness.ts";
import { withFolder } from "../../../../support/temporary_folder.ts";

Deno.test("a pinned member and an unpinned one each show both versions and protocols", () =>
  withFolder(async (folder) => {
    await using stack = new AsyncDisposableStack();
    const start = async (name: string, given: object) => {
      const dataDir = `${folder}/${name}`;
      const flags = {
        name,
        dataDir,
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
    const peerListen = `127.0.0.1:${freePorts(1)[0]}`;
    const pinned = await start("a", { peerListen, peerProtocol: "19" });
    const unpinned = await start("b", { join: peerListen, role: "router" });
    const shown = async (url: string, path: string, list: string) =>
      (await (await fetch(url + path)).json())[list]
        .map(({ name, version, protocol }: Record<string, unknown>) => [name, version, protocol]);
    const expected = [["a", productVersion, 19], ["b", productVersion, protocolVersionMax]];
    for (const { url } of [pinned, unpinned]) {
      await untilHolds(async () => {
        deepEqual(await shown(url, "/v1/cluster", "members"), expected);
        deepEqual(await shown(url, "/v1/overview", "nodes"), expected);
      });
    }
    for (const command of ["members", "status"]) {
      await untilHolds(async () => {
        const { stdout } = await cli([command, "--url", pinned.url]);
        for (const [name, version, protocol] of expected) {
          match(stdout, new RegExp(`│ ${name} .*│ ${version} +│ ${protocol} `));
        }
      });
    }
  }));
