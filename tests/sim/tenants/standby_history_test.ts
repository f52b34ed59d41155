import { deepEqual, equal } from "node:assert/strict";
import { scenario } from "../../server/backup/switchover/pair.ts";
import { rootToken, Stage } from "./stage.ts";

scenario(
  "a standby hides a predecessor whose drop the primary had forgotten when it issued the token",
  {
    east: { nodeOptionsOf: () => ({ ownRetentionMs: 1_000 }) },
    west: { nodeOptionsOf: () => ({ ownRetentionMs: 600_000 }), hasRootToken: true },
  },
  async (pair) => {
    const { sites, east, west } = pair;
    const stage = new Stage(sites, east, west, () => {});
    const { versionstamp: at } = await stage.administer("PUT /v1/kv/t/a/k", { old: true });
    await stage.administer("DELETE /v1/admin/tenant?prefix=t/a/");
    await sites.until(async () => {
      await stage.administer("PUT /v1/kv/other", {});
      await sites.clock.sleep(1_000);
      await east.insist((node) => node.vacuum());
      const { drops } = await east.insist(({ database }, options) => database.catalog(options));
      return drops.length === 0;
    });
    const rights = [{ prefix: "t/a/", can: "read" }];
    const { token } = await stage.administer("POST /v1/admin/tokens", { name: "new", rights });
    stage.primary = west;
    await sites.until(async () => (await stage.send(token, "GET /v1/token")).name === "new");
    const check = async (): Promise<void> => {
      const get = `GET /v1/kv/t/a/k?at=${at}`;
      deepEqual(await stage.send(rootToken, get), { old: true });
      for (const line of [get, `GET /v1/kv?prefix=t/a/&at=${at}`]) {
        equal((await stage.send(token, line)).code, "version_vacuumed");
      }
      const history = await stage.send(token, "GET /v1/history/t/a/k?consistency=eventual");
      equal(history.code, "key_not_found");
    };
    await check();
    await pair.switchOver();
    await check();
  },
);
