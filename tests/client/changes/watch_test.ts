import { deepEqual, equal, rejects } from "node:assert/strict";
import { type AnkyloError, commitsOf, connect } from "../../../client/mod.ts";
import { createServer, readConfig, type Server } from "../../../server/mod.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { smallNode } from "../../server/cli/harness.ts";
import { patient, recorded } from "../stand_ins.ts";

Deno.test("a watch and a mirror go on over a restart, and miss nothing", async () => {
  const folder = await Deno.makeTempDir();
  const start = async (listen: string) => {
    const peerListen = "127.0.0.1:0";
    const flags = { dataDir: `${folder}/data`, listen, peerListen, ...smallNode };
    const config = readConfig({ flags });
    const server = createServer({ config, parts: { logger: silentLogger } });
    await server.start();
    return server;
  };
  let server: Server = await start("127.0.0.1:0");
  const { host } = new URL(server.url);
  try {
    await using db = connect(server.url, patient);
    const from = await db.set("n/0", 0);
    await using values = await db.mirror({ prefix: "n/" });
    const seen: unknown[] = [];
    const watch = (async () => {
      for await (const change of db.watch({ prefix: "n/" }, { from })) {
        if (change.type === "set" && seen.push(change.value) === 20) break;
      }
    })();
    for (let at = 1; at <= 20; at++) {
      if (at === 10) {
        await server.stop();
        [server] = await Promise.all([start(host), db.set(`n/${at}`, at)]);
      } else await db.set(`n/${at}`, at);
    }
    await watch;
    deepEqual(seen, Array.from({ length: 20 }, (_, at) => at + 1));
    while (values.get("20") !== 20) await new Promise((resolve) => setTimeout(resolve, 5));
    equal(values.size, 21);
  } finally {
    await server.stop();
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("a commit that is cut off comes again whole, and once", async () => {
  const event = (type: string, key: string, id = "") =>
    `event: ${type}\n${id}data: {"key":"${key}","value":1,"versionstamp":"2","expiresAt":null}\n\n`;
  const streams = [
    `event: progress\nid: 1\ndata: {"versionstamp":"1"}\n\n${event("set", "a")}`,
    event("set", "a") + event("set", "b", "id: 2\n"),
  ];
  const { asked, fetch } = recorded(() => Promise.resolve(new Response(streams.shift())));
  await using db = connect("http://test", { fetch });
  const heard: string[] = [];
  for await (const { key = "" } of db.watch({ prefix: "" })) if (heard.push(key) === 2) break;
  deepEqual(heard, ["a", "b"]);
  deepEqual(asked.map(({ url }) => url.slice(11)), [
    "/v1/watch?prefix=",
    "/v1/watch?prefix=&from=1",
  ]);
});

Deno.test("commitsOf() gives whole commits, however the bytes are cut", async () => {
  const bytes = new TextEncoder().encode(
    'retry: 1000\n\n: a comment\n\nevent: set\ndata: {"key":"ä"}\n\n' +
      "event: progress\nid: 07\ndata: {}\n\nevent: set\ndata: {}\n\nevent: set\nid: 08\ndata: {}\n",
  );
  for (const size of [1, 7, bytes.length]) {
    const pieces = [];
    for (let at = 0; at < bytes.length; at += size) pieces.push(bytes.slice(at, at + size));
    const answer = new Response(ReadableStream.from(pieces));
    deepEqual(await Array.fromAsync(commitsOf(answer, new AbortController().signal)), [
      { id: "07", events: [{ type: "set", id: undefined, data: '{"key":"ä"}' }] },
    ]);
  }
});

Deno.test("a watch and a mirror end when their token stays refused", async () => {
  const ending = new AbortController();
  const { asked, fetch } = recorded((url) => {
    if (asked.length > 100) ending.abort();
    return Promise.resolve(
      !`${url}`.includes("from=")
        ? new Response(`event: progress\nid: ${"1".repeat(20)}\ndata: {}\n\n`)
        : Response.json({ code: "unauthorized" }, { status: 401 }),
    );
  });
  await using db = connect("http://test", { fetch, timeout: "1ms" });
  await rejects(Array.fromAsync(db.watch({})), { code: "denied" });
  await using mirror = await db.mirror({}, { signal: ending.signal });
  while (!mirror.error && !ending.signal.aborted) {
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  deepEqual((mirror.error as AnkyloError | undefined)?.code, "denied");
});

Deno.test("a watch that a node ends resumes on the next node, from its last version", async () => {
  const streams = [
    "event: progress\nid: 1\ndata: {}\n\n: no_leader\n\n",
    'event: delete\nid: 2\ndata: {"key":"a","versionstamp":"2"}\n\n',
  ];
  const { asked, fetch } = recorded(() => Promise.resolve(new Response(streams.shift())));
  await using db = connect(["http://a", "http://b"], { fetch });
  for await (const { key } of db.watch({ prefix: "a" })) if (key === "a") break;
  deepEqual(asked.map(({ url }) => url), [
    "http://a/v1/watch?prefix=a",
    "http://b/v1/watch?prefix=a&from=1",
  ]);
});
