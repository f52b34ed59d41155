import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { deserialize, Serializer } from "node:v8";
import { makeRemoteService } from "npm:@deno/kv@0.14.2";
import { commitsOf } from "../../../../client/mod.ts";
import { ClusterProcesses } from "../../../cluster/cluster_processes.ts";
import { combinations, isSweep, withShare } from "../../../support/share.ts";
import { harness } from "../../../support/server/harness.ts";
import { withNode } from "../../cli/harness.ts";
import { accessToken, call, entriesOf, message, openKv, textKey, withKv } from "./kv_client.ts";

Deno.test("POST / tells where the data is, in the newest version that both know", async () => {
  const { send } = harness();
  const ask = async (body?: string, path = "/", headers: Record<string, string> = {}) => {
    const response = await send("POST", path, {
      body,
      headers: { authorization: "Bearer abc", ...headers },
    });
    const type = response.headers.get("content-type");
    const text = await response.text();
    return response.status === 200 && type === "application/json" ? JSON.parse(text) : text;
  };
  const newest = await ask('{"supportedVersions":[1,2,3,4]}');
  const { databaseId, expiresAt, ...rest } = newest;
  match(databaseId, /^[0-9a-f-]{36}$/);
  match(expiresAt, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/);
  const endpoints = [{ url: "./v2", consistency: "strong" }];
  deepEqual(rest, { version: 3, endpoints, token: "abc" });
  equal((await ask('{"supportedVersions":[2,1]}')).version, 2);
  const oldest = await ask();
  deepEqual([oldest.version, oldest.endpoints[0].url], [1, "http://127.0.0.1/v2"]);
  const secure = await ask("{}", "/db/shop", { "x-forwarded-proto": "https" });
  equal(secure.endpoints[0].url, "https://127.0.0.1/db/shop/v2");
  equal(secure.databaseId === databaseId, false);
  match(await ask('{"supportedVersions":[4]}'), /^Unsupported KV Connect version/);
  match(await ask("no"), /^Cannot read the body: it must be JSON/);
  match(await ask("{}", "/db/a%20b"), /^Cannot open the database/);
  equal((await ask("{}", "/db/shop/")).databaseId, secure.databaseId);
  match(await ask("{}", "/db/shop/v2/other"), /^No such path/);
});

Deno.test("Deno.openKv() keeps values of every type", async () => {
  const ring: unknown[] = ["ring"];
  ring.push(ring);
  const values = [
    "text",
    1.5,
    -7n,
    null,
    undefined,
    new Date(5),
    /x/g,
    new Uint8Array([1, 2]),
    new Map<unknown, unknown>([[1, new Set(["a"])]]),
    new Error("oh"),
    new Float64Array([0.5]),
    new Deno.KvU64(2n ** 64n - 1n),
    ring,
  ];
  await withKv(async (kv) => {
    for (const [place, value] of values.entries()) await kv.set([place], value);
    for (const [place, value] of values.entries()) deepEqual((await kv.get([place])).value, value);
    const algorithm = { name: "HMAC", hash: "SHA-256" };
    const secret = await crypto.subtle.generateKey(algorithm, true, ["sign"]) as CryptoKey;
    await kv.set(["blob"], new Blob(["text"]));
    await kv.set(["secret"], secret);
    const [blob, found] = await kv.getMany<[Blob, CryptoKey]>([["blob"], ["secret"]]);
    equal(await blob.value?.text(), "text");
    const bytesOf = (key: CryptoKey | null) => key && crypto.subtle.exportKey("raw", key);
    deepEqual(await bytesOf(found.value), await bytesOf(secret));
  });
});

/** Opens a database with the package's own client. On Deno its `openKv` would hand over to Deno's. */
function openWithNpm(url: string, options: Partial<Parameters<typeof makeRemoteService>[0]> = {}) {
  const encodeV8 = (value: unknown) => {
    const serializer = new Serializer();
    serializer.writeHeader();
    serializer.writeValue(value);
    return new Uint8Array(serializer.releaseBuffer());
  };
  return makeRemoteService({ accessToken, encodeV8, decodeV8: deserialize, ...options }).openKv(
    url,
  );
}

Deno.test("@deno/kv works with all three versions of the protocol", async () => {
  await withNode(async (_run, { url }) => {
    for (const supportedVersions of [[1], [2], [3]] as const) {
      let metadataCount = 0;
      const fetcher: typeof fetch = (input, init) => {
        if (input === url) metadataCount++;
        return fetch(input, init);
      };
      const kv = await openWithNpm(url, { supportedVersions: [...supportedVersions], fetcher });
      const key = ["user", supportedVersions[0]];
      const { versionstamp } = await kv.set(key, { name: "Ada" });
      deepEqual(await kv.get(key), { key, value: { name: "Ada" }, versionstamp });
      const [first, none] = await kv.getMany([key, ["none"]]);
      deepEqual([first.versionstamp, none.value], [versionstamp, null]);
      const absent = { key: ["new", key[1]], versionstamp: null };
      equal((await kv.atomic().check(absent).sum(["count"], 1n).commit()).ok, true);
      equal((await kv.atomic().check({ key, versionstamp: null }).commit()).ok, false);
      const found: unknown[] = [];
      for await (const entry of kv.list({ prefix: ["user"] })) found.push(entry.key[1]);
      deepEqual(found, [1, 2, 3].slice(0, supportedVersions[0]));
      await rejects(() => kv.set(["big"], new Uint8Array(70_000)), /Value too large \(max 65536/);
      equal(metadataCount, 1, "metadata that expires soon is fetched before each call");
      kv.close();
    }
  });
});

Deno.test("@deno/kv watches, and its messages reach a listener", () =>
  withNode(async (_run, { url }) => {
    const kv = await openWithNpm(url);
    const reader = kv.watch([["a"], ["none"]], { raw: true }).getReader();
    const next = async () =>
      (await reader.read()).value?.map(({ value }: { value: unknown }) => value);
    deepEqual(await next(), [null, null]);
    await kv.atomic().set(["a"], 1, { expireIn: 3_600_000 }).enqueue(
      { to: "Ada" },
      { delay: 1, keysIfUndelivered: [["lost"]] },
    ).commit();
    deepEqual(await next(), [1, null]);
    await reader.cancel();
    const taken = await fetch(`${url}/v1/queue/messages/take?for=5s&wait=2m`, { method: "POST" });
    deepEqual((await taken.json()).value, { to: "Ada" });
    await kv.enqueue({ to: "Kay" });
    const exact = await fetch(`${url}/v1/queue/messages/take?wait=2m&exact`, { method: "POST" });
    deepEqual(deserialize(Uint8Array.fromBase64((await exact.json()).valueBase64)), { to: "Kay" });
    kv.close();
  }));

Deno.test("databases with a name have keys of their own, which REST shows", async () => {
  await withKv(async (kv, { url }) => {
    const shop = await openKv(`${url}/db/shop`);
    await kv.set(["a"], 1);
    await shop.set(["a"], 2);
    deepEqual([await entriesOf(kv), await entriesOf(shop)], [[[["a"], 1]], [[["a"], 2]]]);
    const response = await fetch(`${url}/v1/kv?prefix=db/shop/`);
    const { entries: [{ key, contentType, value }] } = await response.json();
    deepEqual([key, contentType], ["db/shop/\x02a\0", "application/x-deno-v8"]);
    equal(value, 2);
    shop.close();
  });
});

Deno.test("REST shows values of Deno as JSON where it can, and to the byte with exact", () =>
  withKv(async (kv, { url }) => {
    const plain = { name: "Ada ☃", born: 1815, tags: ["a", null] };
    await kv.atomic().set(["a"], plain).set(["b"], new Date(5)).commit();
    type Shown = { readonly value?: unknown; readonly valueBase64?: string };
    const read = ({ value, valueBase64 }: Shown) =>
      valueBase64 === undefined
        ? value
        : ["bytes", deserialize(Uint8Array.fromBase64(valueBase64))];
    for (const [query, first] of [["", plain], ["exact", ["bytes", plain]]]) {
      const expected = [first, ["bytes", new Date(5)]];
      deepEqual((await (await fetch(`${url}/v1/kv?${query}`)).json()).entries.map(read), expected);
      const { versions } = await (await fetch(`${url}/v1/history/%02a%00?${query}`)).json();
      deepEqual(versions.map(read), [first]);
      const watch = await fetch(`${url}/v1/watch?initial=true&${query}`);
      for await (const { events } of commitsOf(watch, new AbortController().signal)) {
        deepEqual(events.map(({ data }) => read(JSON.parse(data))), expected);
        break;
      }
    }
  }));

Deno.test("Deno reads what REST writes as JSON with its type, and an export keeps its bytes", () =>
  withNode(async (run, { url }) => {
    using kv = await openKv(url);
    const value = { name: "Ada ☃", born: 1815 };
    const set = { op: "set", key: textKey("a"), value, contentType: "application/x-deno-v8" };
    equal((await run(["txn", "-"], { stdin: JSON.stringify({ mutations: [set] }) })).exitCode, 0);
    deepEqual((await kv.get(["a"])).value, value);

    await kv.set(["a"], value);
    const stored = async () => (await fetch(`${url}/v1/kv/%02a%00`)).bytes();
    const before = await stored();
    const [exported, shown] = [
      await run(["export"]),
      await run(["get", textKey("a"), "-o", "json"]),
    ];
    deepEqual(JSON.parse(shown.stdout).value, value);
    for (const { stdout: stdin } of [shown, exported]) {
      await kv.delete(["a"]);
      equal((await run(["import", "-"], { stdin })).exitCode, 0);
      deepEqual((await kv.get(["a"])).value, value);
    }
    deepEqual(await stored(), before);
  }));

Deno.test("a token of a database opens that one, and nothing else", async () => {
  const folder = await Deno.makeTempDir();
  const accessTokenFile = `${folder}/tokens`;
  await Deno.writeTextFile(accessTokenFile, `admin:secret\ndb.shop:${accessToken}\n`);
  try {
    await withNode(async (_run, { url }) => {
      const statusOf = async (method: string, path: string) => {
        const headers = { authorization: `Bearer ${accessToken}` };
        const response = await fetch(url + path, { method, headers });
        await response.body?.cancel();
        return response.status;
      };
      equal(await statusOf("POST", "/db/shop"), 200);
      equal(await statusOf("POST", "/db/shop/v2/snapshot_read"), 200);
      const others = ["/", "/db/shopping", "/db/other/v2/watch", "/v2/snapshot_read"];
      for (const path of others) equal(await statusOf("POST", path), 403, path);
      equal(await statusOf("GET", "/v1/kv/db%2Fshop%2Fa"), 403);
      const kv = await openKv(`${url}/db/shop`);
      equal((await kv.set(["a"], 1)).ok, true);
      kv.close();
      const headers = { authorization: "Bearer none" };
      const refused = await fetch(url, { method: "POST", headers });
      deepEqual([refused.status, refused.headers.get("content-type")], [401, "text/plain"]);
      equal(
        await refused.text(),
        "Authentication failed: the access token is unknown, has expired or was revoked",
      );
    }, { accessTokenFile });
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("any trouble that may pass is 5xx, since Deno gives up after a 4xx", async () => {
  const { app, database } = harness({ watchCountMax: 1 });
  const key = message([1, message([1, textKey("a")])]);
  const watch = () => app.request("/v2/watch", { method: "POST", body: key });
  const first = await watch();
  const second = await watch();
  deepEqual([second.status, second.headers.get("content-type")], [503, "text/plain"]);
  equal(await second.text(), "Cannot serve the request: too many watches are open");
  await first.body?.cancel();
  equal(database.watches.size, 0);
});

Deno.test("bodies that are no messages are refused with a reason", async () => {
  await withKv(async (_kv, { url }) => {
    for (const name of ["snapshot_read", "atomic_write", "watch"]) {
      match(
        await call(url, name, Uint8Array.of(10, 5, 0)),
        /^400 Cannot read the body as protobuf/,
      );
    }
  });
});

const troubles = [
  ...combinations({ client: ["Deno", "npm"], fault: ["leader killed", "leader paused"] }),
  // `@deno/kv` throws while nobody listens.
  { client: "Deno", fault: "own node stopped" },
];

Deno.test(
  "both clients commit once on three nodes, while one is killed, paused or stopped",
  { ignore: !isSweep },
  withShare(1, async (share) => {
    for (const { client, fault } of share.of(troubles)) {
      await using stack = new AsyncDisposableStack();
      const directory = Deno.makeTempDirSync({ prefix: "ankylo_kv_" });
      const cluster = await ClusterProcesses.start({ directory, nodeCount: 3 });
      stack.defer(() => cluster.remove());
      const leader = await cluster.leader();
      const [own] = cluster.nodes.filter((node) => node !== leader);
      const kv = client === "Deno" ? await openKv(own.url) : await openWithNpm(own.url);
      stack.defer(() => kv.close());
      // Without `raw`, `@deno/kv` hides a first frame in which no key has a value.
      const watch = kv.watch([["count"]], { raw: true }).getReader();
      await watch.read();
      await kv.atomic().set(["short"], 1, { expireIn: 1 }).set(["long"], 1, { expireIn: 3_600_000 })
        .commit();
      // Deno itself sends no message to another host.
      if (client === "npm") await kv.enqueue("before the fault");
      let [count, isDone] = [0n, false];
      // The answer to the largest commit begins early.
      const committing = Promise.all([1, 2, 3, 5_000].map(async (size) => {
        while (!isDone) {
          const operation = kv.atomic().sum(["count"], 1n).set([size], new Uint8Array(size));
          const result = await operation.commit();
          ok(result.ok);
          count++;
          const { versionstamp } = result;
          equal((await kv.get([size])).versionstamp, versionstamp);
          for await (const entry of kv.list({ start: [size], end: [size + 1] })) {
            equal(entry.versionstamp, versionstamp);
          }
          equal((await kv.atomic().check({ key: [size], versionstamp: null }).commit()).ok, false);
        }
      })).finally(() => isDone = true);
      const goOn = async () => {
        const wanted = count + 30n;
        while (count < wanted && !isDone) await new Promise((resolve) => setTimeout(resolve, 10));
      };
      const strike = async () => {
        await goOn();
        if (fault === "leader killed") await leader.kill();
        else if (fault === "leader paused") {
          leader.pause();
          await goOn();
          leader.resume();
        } else {
          await own.stop();
          own.start();
        }
        await goOn();
      };
      const striking = strike().finally(() => isDone = true);
      await Promise.allSettled([committing, striking]);
      await Promise.all([committing, striking]);
      equal(((await kv.get(["count"])).value as Deno.KvU64).value, count);
      for (let seen = 0n; seen < count;) {
        const { value: entries } = await watch.read();
        ok(entries, "the watch has ended");
        seen = (entries[0].value as Deno.KvU64 | null)?.value ?? 0n;
      }
      await watch.cancel();
      while ((await kv.get(["short"])).value !== null) {
        await new Promise((resolve) => setTimeout(resolve, 10));
      }
      equal((await kv.get(["long"])).value, 1);
      const checks = Array(101).fill([1, message([1, textKey("a")])]);
      equal(
        await call(own.url, "atomic_write", message(...checks)),
        "400 Too many checks (max 100)",
      );
      if (client !== "npm") continue;
      const take = (query: string) =>
        fetch(`${own.url}/v1/queue/messages/take?for=1h${query}`, { method: "POST" });
      equal((await (await take("&wait=2m")).json()).value, "before the fault");
      equal((await take("")).status, 204);
    }
  }),
);
