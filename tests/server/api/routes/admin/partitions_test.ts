import { deepEqual, equal } from "node:assert/strict";
import type { ArchivedCluster } from "../../../backup/archive_fixture.ts";
import {
  inEachLayout,
  keysAt,
  loneCluster,
  putAll,
} from "../../../../support/sharding/partitioned_cluster.ts";
import { clientOf, fetchOf } from "../../../../support/server/cluster_client.ts";

const path = "/v1/admin/partitions";

function json(body: unknown, headers: Record<string, string> = {}): RequestInit {
  return {
    body: JSON.stringify(body),
    headers: { "content-type": "application/json", ...headers },
  };
}

/** Cuts `e/` by days. */
async function byDay(cluster: ArchivedCluster) {
  const send = clientOf(cluster);
  equal((await send("PUT", `${path}?prefix=e/`, json({ by: "day" }))).status, 200);
  const drop = (name: string, headers?: Record<string, string>) =>
    send("POST", `${path}?prefix=e/`, json({ drop: name }, headers));
  const ops = async (key: string) =>
    (await send("GET", `/v1/history/${key}`)).body.versions?.map(({ op }: { op: string }) => op);
  return { send, drop, ops };
}

// Guarantee: QRY-3
Deno.test(
  "a drop hides its partition from lists, counts and conditions at once, and no later write",
  inEachLayout(async (cluster) => {
    const { send, drop } = await byDay(cluster);
    const gone = ["a", "b", "c", "d"].map((rest) => `e/2026-11-01/${rest}`);
    const kept = ["e/2026-11-0", "e/2026-11-02/a"];
    await putAll(cluster, [...gone, ...kept]);
    const before = (await send("GET", "/v1/kv?limit=2&prefix=e/2026-11-01")).body;
    const named = { "idempotency-key": "once" };
    const dropped = await drop("2026-11-01", named);
    equal(dropped.body.prefix, "e/2026-11-01");
    deepEqual(await keysAt(cluster), kept);
    equal((await send("GET", "/v1/kv?count_only")).body.count, 2);
    equal((await send("GET", `/v1/kv?count_only&at=${before.versionstamp}`)).body.count, 6);
    const [{ key, versionstamp }] = before.entries;
    const matching = { headers: { "if-match": `"${versionstamp}"` }, body: "2" };
    equal((await send("PUT", `/v1/kv/${key}`, matching)).status, 412);
    equal((await send("DELETE", `/v1/kv/${key}`)).body.deleted, false);
    const checks = gone.map((key) => ({ key, versionstamp: null }));
    const mutations = [{ op: "add", key: gone[1], value: 5 }];
    equal((await send("POST", "/v1/txn", json({ checks, mutations }))).status, 200);
    deepEqual(await drop("2026-11-01", named), dropped);
    equal((await drop("2026-11-02", named)).body.code, "idempotency_mismatch");
    equal((await send("GET", `/v1/kv/${gone[1]}`)).body, 5);
    const [{ partitions }] = (await send("GET", path)).body.rules;
    deepEqual(partitions.map(({ name }: { name: string }) => name), ["2026-11-01", "2026-11-02"]);
  }),
);

Deno.test("rules are set, listed with pages of their partitions, and removed", async () => {
  await using cluster = await loneCluster();
  const send = clientOf(cluster);
  await putAll(cluster, ["e/2026-11-01/a", "e/9999-12-01", "t/a/1", "t/a/2", "t/b", "t/\xff/1"]);
  await send("PUT", `${path}?prefix=e/`, json({ by: "month", keep: "30d" }));
  await send("PUT", `${path}?prefix=t/`, json({ by: "segment" }));
  const months = [
    { name: "2026-11", prefix: "e/2026-11-", keptUntil: "2026-12-31T00:00:00.000000Z" },
    { name: "9999-12", prefix: "e/9999-12-" },
  ];
  const segments = [
    { name: "a", prefix: "t/a/" },
    { nameBase64: "/w==", prefixBase64: "dC//Lw==" },
  ];
  const rule = { prefix: "t/", by: "segment", keep: null, more: false };
  const rules = async (query: string) => (await send("GET", path + query)).body.rules;
  deepEqual(await rules(""), [
    { prefix: "e/", by: "month", keep: "30d", partitions: months, more: false },
    { ...rule, partitions: segments },
  ]);
  deepEqual(await rules("?prefix=t/&limit=1"), [{
    ...rule,
    partitions: [segments[0]],
    more: true,
  }]);
  deepEqual(await rules("?prefix=t/&limit=1&after=a"), [{ ...rule, partitions: [segments[1]] }]);
  equal((await send("POST", `${path}?prefix=t/`, json({ dropBase64: "/w==" }))).status, 200);
  equal((await send("DELETE", `${path}?prefix=t/`)).body.deleted, true);
  equal((await send("DELETE", `${path}?prefix=t/`)).body.deleted, false);
  deepEqual(await rules("?prefix=t/"), []);
  deepEqual((await keysAt(cluster)).slice(2), ["t/a/1", "t/a/2", "t/b"]);
});

Deno.test("a name of no partition, and a rule that cannot be, are refused", async () => {
  await using cluster = await loneCluster();
  const { send } = await byDay(cluster);
  await send("PUT", `${path}?prefix=t/`, json({ by: "segment" }));
  const wrongs: [method: string, query: string, body: unknown, place: string][] = [
    ...["", "2026-11", "2026-02-30", "2026-11-01T10", "2026-11-01/"]
      .map((drop): typeof wrongs[0] => ["POST", "?prefix=e/", { drop }, "drop"]),
    ...["", "a/b", "a".repeat(2_046)]
      .map((drop): typeof wrongs[0] => ["POST", "?prefix=t/", { drop }, "drop"]),
    ["POST", "?prefix=e/", {}, "drop"],
    ["POST", "?prefix=e", { drop: "2026-11-01" }, "prefix"],
    ["POST", "", { drop: "2026-11-01" }, "prefix"],
    ["PUT", "?prefix=t/", { by: "segment", keep: "1d" }, "keep"],
    ["PUT", "?prefix=t/", { by: "day", keep: "0s" }, "keep"],
    ["PUT", "?prefix=t/", { by: "week" }, "by"],
    ["GET", "?after=a", undefined, "after"],
  ];
  for (const [method, query, sent, place] of wrongs) {
    const { status, body } = await send(method, path + query, json(sent));
    deepEqual([status, body.field ?? body.parameter], [400, place], JSON.stringify(sent));
  }
  const set = (at: number) => send("PUT", `${path}?prefix=${at}/`, json({ by: "day" }));
  for (let at = 2; at < 64; at++) equal((await set(at)).status, 200);
  equal((await set(64)).body.limit, 64);
});

Deno.test("the history of a key shows the drop that has ended its value, and a revert undoes it", async () => {
  await using cluster = await loneCluster();
  const { send, drop, ops } = await byDay(cluster);
  const [key, expired, living, deleted] = [..."abcd"].map((rest) => `e/2026-11-01/${rest}`);
  await putAll(cluster, [key, deleted]);
  await putAll(cluster, [expired], 1_000);
  await putAll(cluster, [living], 500_000);
  await cluster.run(10);
  const revertTo = (await send("DELETE", `/v1/kv/${deleted}`)).body.versionstamp;
  const { versionstamp } = (await drop("2026-11-01")).body;
  await drop("2026-11-01");
  await cluster.run(600);
  equal((await send("GET", `/v1/history/${key}`)).body.versions[0].versionstamp, versionstamp);
  equal((await send("POST", `/v1/history/${key}`, json({ revertTo: versionstamp }))).status, 404);
  equal((await send("POST", `/v1/history/${key}`, json({ revertTo }))).status, 200);
  deepEqual(await ops(key), ["set", "drop", "set"]);
  deepEqual(await ops(expired), ["expire", "set"]);
  deepEqual(await ops(living), ["drop", "set"]);
  deepEqual(await ops(deleted), ["delete", "set"]);
});

Deno.test("a drop is one event with a prefix, and ends only the wait for a key that has a value", async () => {
  await using cluster = await loneCluster();
  const { send, drop } = await byDay(cluster);
  await putAll(cluster, ["e/2026-11-01/a"]);
  const from = (await send("GET", "/v1/kv")).body.versionstamp;
  const [had, lacked] = ["a", "b"].map((rest) =>
    send.start("GET", `/v1/kv/e/2026-11-01/${rest}?wait=10s&after=${from}`)
  );
  await cluster.run(10);
  const { versionstamp } = (await drop("2026-11-01")).body;
  const until = <Result>(promise: Promise<Result>) => cluster.world.scheduler.until(promise);
  equal((await until(had)).status, 404);
  await putAll(cluster, ["e/2026-11-01/b"]);
  equal((await until(lacked)).status, 200);
  const url = `http://127.0.0.1/v1/watch?key=e/2026-11-01/a&prev&from=${from}`;
  const stream = (await until(fetchOf(cluster)(url))).body?.getReader();
  const next = async () => new TextDecoder().decode((await stream?.read())?.value);
  await until(next());
  const data = JSON.stringify({ prefix: "e/2026-11-01", versionstamp });
  equal(await until(next()), `event: drop\nid: ${versionstamp}\ndata: ${data}\n\n`);
  await stream?.cancel();
});

Deno.test("a queue loses its items with its partition, and takes new ones", async () => {
  await using cluster = await loneCluster();
  const { send, drop } = await byDay(cluster);
  const queue = "/v1/queue/e/2026-11-01/jobs";
  for (const item of [1, 2]) await send("POST", queue, json(item));
  const { id } = (await send("POST", `${queue}/take`)).body;
  await drop("2026-11-01");
  equal((await send("DELETE", `/v1/kv/e/2026-11-01/jobs/${id}`)).body.deleted, false);
  equal((await send("POST", `${queue}/take`)).status, 204);
  await send("POST", queue, json(3));
  equal((await send("POST", `${queue}/take`)).body.value, 3);
});
