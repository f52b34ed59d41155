import { equal, match } from "node:assert/strict";
import { withApp } from "../../../support/server/real_node.ts";
import { numbersTo } from "../../../support/share.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";

for (const shardCount of [1, 3]) {
  Deno.test(`Keys do not count towards the limit on unique values, on ${shardCount} shards`, () =>
    withApp(new MemoryDisk(), async (app) => {
      const headers = { "content-type": "application/json", "ankylo-timeout": "2m" };
      const put = async (path: string, body: object) =>
        await (await app.request(path, { method: "PUT", headers, body: JSON.stringify(body) }))
          .json();
      equal((await put("/v1/admin/indexes?prefix=u/&fields=v", { unique: true })).code, undefined);
      match((await put("/v1/kv/u/a", { v: numbersTo(22_001) })).detail, /22000 new values/);
      equal((await put("/v1/kv/u/a", { v: numbersTo(22_000) })).code, undefined);
    }, shardCount));
}
