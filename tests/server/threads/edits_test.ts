import { deepEqual, equal } from "node:assert/strict";
import { createServer, readConfig } from "../../../server/mod.ts";
import { until } from "../../cluster/cluster_life.ts";
import { freePorts } from "../../support/free_ports.ts";
import { isLongRun } from "../../support/share.ts";
import { PatchClient } from "../api/routes/keys/patch_client.ts";

Deno.test(
  "Edits maintain an index across data threads and HTTP workers",
  { ignore: !isLongRun },
  async () => {
    const dataDir = Deno.makeTempDirSync({ prefix: "ankylo_threads_" });
    const listen = `127.0.0.1:${freePorts(1)[0]}`;
    const flags = {
      dataDir,
      listen,
      logLevel: "error",
      httpWorkersAlways: true,
      httpWorkers: "1",
      dataThreads: 2,
    };
    const server = createServer({ config: readConfig({ flags }) });
    const client = new PatchClient((url, init) => fetch(url.replace("127.0.0.1", listen), init));
    try {
      await server.start();
      await until(
        "the index",
        async () => (await client.send("PUT", "admin/indexes?prefix=p/&fields=n")).status === 200,
      );
      const keys = Array.from({ length: 12 }, (_, at) => `p/${at}`);
      for (const key of keys) await client.put(key, '{"n":0,"p":1.10}');
      const increments = keys.map((key) => ({ op: "add", key, field: "n", value: 1 }));
      await Promise.all([
        client.mutate(...increments),
        client.mutate(...increments.toReversed()),
        client.post("batch", { operations: increments }),
      ]);
      const merged = await client.merge("p/0", '{"n":7}', { prefer: "return=representation" });
      equal(merged.text, '{"n":7,"p":1.10}');
      equal((await client.patch("p/1", [{ op: "move", from: "/n", path: "/m" }])).status, 200);
      await client.put("p/2?keep_ttl", '{"n":7}');
      const failed = await client.patch("p/3", [
        { op: "replace", path: "/n", value: 7 },
        { op: "test", path: "/p", value: 2 },
      ]);
      deepEqual([failed.status, failed.json.operation, failed.json.path], [409, 1, "/p"]);
      const found = async (n: number) => {
        const { json } = await client.send("GET", `kv?prefix=p/&where=n=${n}&index=n`);
        return (json.entries as { key: string }[]).map(({ key }) => key).sort();
      };
      deepEqual(await found(0), []);
      deepEqual(await found(3), keys.slice(3).sort());
      deepEqual(await found(7), ["p/0", "p/2"]);
    } finally {
      await server.stop();
      Deno.removeSync(dataDir, { recursive: true });
    }
  },
);
