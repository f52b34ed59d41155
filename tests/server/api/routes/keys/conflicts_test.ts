import { deepEqual, equal, match } from "node:assert/strict";
import { unpackMessage } from "../../../../../server/formats/message_pack.ts";
import { timeText, versionstampText } from "../../../../../server/formats/times.ts";
import { lateRank } from "../../../../support/sharding/conflicting_cluster.ts";
import { withConflicts } from "../../../../support/server/conflicting_app.ts";

const policies = "/v1/admin/conflicts";

// Guarantee: REP-2
Deno.test("GET /v1/conflicts shows both sides, page by page, and POST decides once", () =>
  withConflicts(async ({ east, send, url }) => {
    const version = await east.put("k/\xff", "mine");
    await east.arrive("k/\xff", "theirs");
    await east.arrive("k/\xff", 3, { kind: "add", isAmount: true, birth: "2+1" });
    const { body: first } = await send("GET", "/v1/conflicts?prefix=k/&limit=1");
    const { body: second } = await send("GET", `/v1/conflicts?key=k/%FF&cursor=${first.cursor}`);
    const stored = { op: "set", contentType: "text/plain", expiresAt: null };
    const sideAt = (version: number) => ({
      ...stored,
      versionstamp: versionstampText(version),
      time: timeText(version),
    });
    const shown = { ...sideAt(version), value: "mine", cluster: "east", node: "node1", token: "" };
    const lost = { ...sideAt(101), value: "theirs", cluster: "west", node: "w1", token: "shop" };
    deepEqual(second, {
      conflicts: [{ id: "2-2t.ay__", keyBase64: "ay//", shown, lost }],
      cursor: null,
    });
    deepEqual([first.cursor, first.conflicts[0].lost.op], ["2_2u.ay__", "add"]);
    const packed = await fetch(`${url}/v1/conflicts`, {
      headers: { accept: "application/msgpack" },
    });
    deepEqual(Object(unpackMessage(await packed.bytes())).conflicts[1].lost, lost);
    deepEqual((await send("GET", "/v1/conflicts?prefix=l")).body.conflicts, []);

    const decide = (headers: Record<string, string>) =>
      send("POST", "/v1/conflicts/2-2t.ay__", { take: "shown" }, headers);
    equal((await decide({ "if-match": `"${versionstampText(1)}"` })).status, 412);
    const once = { "if-match": `"${shown.versionstamp}"`, "idempotency-key": "a" };
    for (const _ of [1, 2]) {
      deepEqual((await decide(once)).body, { versionstamp: shown.versionstamp });
    }
    equal((await decide({})).body.code, "not_found");
    const { body: taken } = await send("POST", `/v1/conflicts/${first.cursor}`, { take: "lost" });
    const read = await send("GET", "/v1/kv/k/%FF");
    deepEqual([read.body, read.headers.get("etag")], [3, `"${taken.versionstamp}"`]);

    for (const id of ["x", "2-2t.a", `2-2t.${"a".repeat(4_000)}`]) {
      equal((await send("POST", `/v1/conflicts/${id}`, { take: "lost" })).status, 404);
    }
    equal((await send("POST", "/v1/conflicts/x", { take: "both" })).body.field, "take");
    for (const query of ["cursor=x", "key=k&prefix=k"]) {
      equal((await send("GET", `/v1/conflicts?${query}`)).status, 400);
    }
  }));

// Guarantee: REP-2
Deno.test("Every answer to a read of a key says that it has conflicts", () =>
  withConflicts(async ({ east, send }) => {
    const stamp = versionstampText(await east.put("k", "mine"));
    const read = async (query = "", headers = {}) => {
      const answer = await send("GET", `/v1/kv/k${query}`, undefined, headers);
      return `${answer.status} ${answer.headers.get("ankylo-conflicts")}`;
    };
    equal(await read(), "200 null");
    const waiting = read(`?wait=30s&after=${stamp}`);
    await east.arrive("k", "theirs");
    deepEqual(
      [
        await read(),
        await read("", { "if-none-match": `"${stamp}"` }),
        await read(`?wait=0&after=${stamp}`),
        await read(`?at=${stamp}`),
      ],
      ["200 1", "304 1", "304 1", "200 null"],
    );
    await east.arrive("k", null, { rank: lateRank });
    deepEqual([await waiting, await read()], ["404 1", "404 1"]);
    equal((await send("GET", "/v1/history/k")).body.versions[0].cluster, "west");
  }));

Deno.test("Policies are set, listed and removed, and a home only by its cluster", () =>
  withConflicts(async ({ send }) => {
    equal((await send("PUT", `${policies}?all=true`, { policy: "merge", keep: "2h" })).status, 200);
    equal(
      (await send("PUT", `${policies}?prefix=k/`, { policy: "home", home: "west" })).status,
      200,
    );
    const merge = { prefix: "", policy: "merge", keep: "2h" };
    const home = { home: "west", url: "https://west" };
    deepEqual((await send("GET", policies)).body.policies, [merge, {
      prefix: "k/",
      policy: "home",
      ...home,
      keep: "30d",
    }]);
    deepEqual((await send("GET", `${policies}?prefix=l`)).body.policies, [merge]);
    const set = { op: "set", key: "k/1", value: 1 };
    const refusals = [
      (await send("PUT", `${policies}?prefix=k/1`, { policy: "last" })).body,
      (await send("DELETE", `${policies}?prefix=k/`)).body,
      (await send("PUT", "/v1/kv/k/1", 1)).body,
      (await send("POST", "/v1/txn", { mutations: [set] })).body,
      (await send("POST", "/v1/batch", { operations: [set] })).body.results[0],
    ];
    for (const { status, code, home: name, url } of refusals) {
      deepEqual({ status, code, home: name, url }, { status: 409, code: "not_home", ...home });
    }
    equal((await send("DELETE", `${policies}?prefix=k/&force=true`)).status, 200);
    equal((await send("DELETE", `${policies}?prefix=k/`)).status, 404);
    equal((await send("PUT", "/v1/kv/k/1", 1)).status, 200);
    const wrong = [
      ["keep", { policy: "last", keep: "59min" }],
      ["keep", { policy: "last", keep: "120m" }],
      ["home", { policy: "home" }],
      ["home", { policy: "home=east", home: "west" }],
      ["home", { policy: "last", home: "west" }],
      ["home", { policy: "home", home: "north" }],
    ] as const;
    for (const [field, body] of wrong) {
      equal((await send("PUT", `${policies}?all=true`, body)).body.field, field);
    }
    // Each finds the settings changed by another.
    await Promise.all(
      ["a", "b", "c"].map((prefix) =>
        send("PUT", `${policies}?prefix=${prefix}`, { policy: "both" })
      ),
    );
    equal((await send("GET", policies)).body.policies.length, 4);
    for (const body of [{ policy: "home=west" }, { policy: "last", force: true }]) {
      equal((await send("PUT", `${policies}?prefix=m`, body)).status, 200);
    }
  }));

Deno.test("Deno KV and queues are told of the home", () =>
  withConflicts(async ({ east, send, url }) => {
    await east.link({ kind: "home", home: "west" }, [""]);
    equal((await send("POST", "/v1/queue/jobs", 1)).body.code, "not_home");
    // A mutation that sets the key ["a"] to no bytes.
    const body = Uint8Array.of(0x12, 11, 0x0a, 3, 2, 0x61, 0, 0x12, 2, 0x10, 3, 0x18, 1);
    const headers = { "x-denokv-version": "2" };
    const answer = await fetch(`${url}/v2/atomic_write`, { method: "POST", body, headers });
    match(`${answer.status} ${await answer.text()}`, /^409 .* its home is west/);
  }));

Deno.test("A conflict states what taking its losing write stores", () =>
  withConflicts(async ({ east, send }) => {
    await east.link({ kind: "merge" });
    await east.put("k/merged", '{"color":"red","size":1}');
    await east.arrive("k/merged", '{"color":"blue","note":"new"}', { kind: "fields" });
    await east.put("k/counter", "mine");
    await east.arrive("k/counter", 3, { kind: "add", isAmount: true, birth: "2+1" });
    for (const [key, theirs] of [["k/plain", "theirs"], ["k/deleted", null]] as const) {
      await east.put(key, "mine");
      await east.arrive(key, theirs);
    }
    const results: Record<string, unknown> = {};
    for (const { id, key, lost, taken } of (await send("GET", "/v1/conflicts")).body.conflicts) {
      results[key] = taken?.value;
      await send("POST", `/v1/conflicts/${id}`, { take: "lost" });
      const { status, body } = await send("GET", `/v1/kv/${key}`);
      const { op, value } = taken ?? lost;
      deepEqual(status === 404 ? ["delete", undefined] : ["set", body], [op, value], key);
    }
    deepEqual(results, {
      "k/counter": 3,
      "k/deleted": undefined,
      "k/merged": { color: "blue", size: 1, note: "new" },
      "k/plain": undefined,
    });
  }));
