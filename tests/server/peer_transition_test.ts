import { deepEqual, equal, match } from "node:assert/strict";
import { readConfig } from "../../server/config/config.ts";
import { createServer } from "../../server/mod.ts";
import type { Logger } from "../../storage/env/mod.ts";
import { certificates, hasOpenssl } from "../support/certificates.ts";
import { isLongRun } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";

Deno.test({
  name: "a node with a new secret and optional TLS joins one with neither, and names tokens alike",
  ignore: !isLongRun || !hasOpenssl,
  fn: () =>
    withFolder(async (folder) => {
      const file = (name: string, text: string): string => {
        Deno.writeTextFileSync(`${folder}/${name}`, text);
        return `${folder}/${name}`;
      };
      const events = new Set<string>();
      const logger: Logger = { log: (_, event) => void events.add(event) };
      const common = {
        listen: "127.0.0.1:0",
        peerListen: "127.0.0.1:0",
        accessTokenFile: file("tokens", "root"),
      };
      await using servers = new AsyncDisposableStack();
      const start = async (name: string, own: Record<string, string>) => {
        const flags = { ...common, name, dataDir: `${folder}/${name}`, ...own };
        const server = createServer({ config: readConfig({ flags }), parts: { logger } });
        servers.defer(() => server.stop());
        await server.start();
        const headers = { authorization: "Bearer root" };
        return async (path: string) =>
          (await server.fetch(new Request(`http://localhost/v1/${path}`, { headers }))).json();
      };
      const old = file("old", "the old cluster secret");
      const first = await start("n1", { clusterSecretFile: old });
      const { cert, key, ca } = await certificates("peer");
      const second = await start("n2", {
        role: "router",
        join: (await first("cluster")).members[0].peerAddress,
        clusterSecretFile: file("new", "the new cluster secret"),
        previousClusterSecretFile: old,
        peerTlsCert: file("cert", cert),
        peerTlsKey: file("key", key),
        peerTlsCa: file("ca", ca),
        peerTlsMode: "optional",
      });
      const { id } = await first("token");
      match(id, /^file-/);
      equal((await second("token")).id, id);
      const warnings = ["previous_cluster_secret_accepted", "peer_tls_optional"];
      deepEqual(warnings.filter((event) => events.has(event)), warnings);
    }),
});
