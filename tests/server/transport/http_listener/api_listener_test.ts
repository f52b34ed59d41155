/**
 * A node whose connections take every file descriptor that its process may have, or all its memory.
 *
 * @module
 */
import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { ApiListener } from "../../../../server/transport/http_listener/api_listener.ts";
import { until } from "../../../bench/ankylo_node.ts";
import { certificates, hasOpenssl } from "../../../support/certificates.ts";
import { type ServerProcess, spawnLimited } from "../../../support/server_process.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

const descriptorCountMax = 200;

/** Opens connections that say nothing. */
async function crowd({ url }: ServerProcess, count: number): Promise<Deno.Conn[]> {
  const { hostname, port } = new URL(url);
  const connections: Deno.Conn[] = [];
  for (let at = 0; at < count; at++) {
    // Once the node has dropped them, some find the port closed for a moment.
    const opened = await Deno.connect({ hostname, port: Number(port) }).catch(() => undefined);
    if (opened !== undefined) connections.push(opened);
  }
  return connections;
}

/** Puts a value. Tries again while the node drops connections. @throws if the node ends. */
async function put(
  node: ServerProcess,
  key: string,
  { body, client }: { body: Uint8Array<ArrayBuffer>; client?: Deno.HttpClient },
): Promise<number> {
  const { url } = node;
  let isRunning = true;
  node.ended.then(() => isRunning = false);
  while (isRunning) {
    const status = await fetch(`${url}/v1/kv/${key}`, { method: "PUT", body, client })
      .then(async (response) => (await response.body?.cancel(), response.status), () => 0);
    if (status !== 0) return status;
  }
  throw new Error(`The node has ended with ${await node.ended}: ${node.output}`);
}

function descriptorCount({ pid }: ServerProcess): number {
  return [...Deno.readDirSync(`/proc/${pid}/fd`)].length;
}

const names = {
  "ApiListener comes back after more connections than there are descriptors, and files open meanwhile":
    -100,
  "ApiListener drops connections that leave no descriptor, and files open meanwhile": 0,
};
for (const [name, leave] of Object.entries(names)) {
  Deno.test(name, { ignore: Deno.build.os !== "linux" }, async () => {
    await withFolder(async (folder) => {
      // Small tables, so that the writes make new files.
      const flags = ["--memtable-size", "64KiB"];
      const node = await spawnLimited(folder, descriptorCountMax, flags);
      equal(await put(node, "a", { body: new Uint8Array(10) }), 200);
      const free = () => descriptorCountMax - descriptorCount(node);
      const connections = await crowd(node, free() - leave);
      let isDropped = false;
      const ends = connections.map((connection) =>
        connection.read(new Uint8Array(1)).catch(() => {}).then(() => isDropped = true)
      );
      // The node looks ten times a second. A fast machine makes more than thirty writes in between.
      const statuses = new Set<number>();
      for (let at = 0; at < 30 || (!isDropped && at < 3_000); at++) {
        statuses.add(await put(node, `k${at}`, { body: new Uint8Array(50_000) }));
        // The first count may have included the short-lived thread that trims the allocator.
        if (at % 100 === 99 && !isDropped) connections.push(...await crowd(node, free()));
      }
      for (const connection of connections) connection.close();
      await Promise.all(ends);
      const code = await node.stop();
      deepEqual([...statuses], [200], node.output);
      equal(code, 0, node.output);
      match(node.output, /"connections_dropped"/);
    });
  });
}

Deno.test({
  name: "ApiListener over TLS closes its port to a crowd that says nothing, until the crowd goes",
  ignore: !hasOpenssl,
  fn: async () => {
    await withFolder(async (folder) => {
      const { cert, key, ca } = await certificates("api", "IP:127.0.0.1");
      await Deno.writeTextFile(`${folder}/cert`, cert);
      await Deno.writeTextFile(`${folder}/key`, key);
      const flags = ["--tls-cert", `${folder}/cert`, "--tls-key", `${folder}/key`];
      const node = await spawnLimited(folder, descriptorCountMax, flags);
      const connections = await crowd(node, descriptorCountMax);
      let isOpen = true;
      while (isOpen) {
        const [another] = await crowd(node, 1);
        if (another === undefined) isOpen = false;
        else connections.push(another);
      }
      for (const connection of connections) connection.close();
      const client = Deno.createHttpClient({ caCerts: [ca] });
      equal(await put(node, "a", { body: new Uint8Array(10), client }), 200);
      client.close();
      const code = await node.stop();
      equal(code, 0, node.output);
      match(node.output, /"connections_dropped"/);
    });
  },
});

Deno.test("the signal of a request that was answered stays quiet, and so does the runtime", async () => {
  let signal: AbortSignal | undefined;
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    signal = request.signal;
    return new Response("done");
  });
  await (await fetch(`http://127.0.0.1:${server.addr.port}`)).text();
  await server.shutdown();
  // Else the runtime prints a notice that is no line of the log.
  equal(signal?.aborted, false);
});

Deno.test("a listener that is out of memory drops its connections, and listens again", async () => {
  let dropCount = 0;
  const listener = new ApiListener({
    hostname: "127.0.0.1",
    port: 0,
    tls: {},
    reserve: { fill: () => true, release: () => true },
    directory: "",
    handle: ({ url }) =>
      new Response(
        url.endsWith("/endless")
          ? new ReadableStream({ start: (stream) => stream.enqueue(new Uint8Array(1)) })
          : "ok",
      ),
    isOutOfMemory: () => dropCount-- > 0,
    logger: () => undefined,
  });
  try {
    const url = `http://127.0.0.1:${listener.address.port}`;
    const endless = await fetch(`${url}/endless`);
    dropCount = 1;
    await rejects(endless.bytes());
    await until(
      "a response",
      () =>
        fetch(url).then((response) => response.text()).then((text) => text === "ok", () => false),
    );
  } finally {
    await listener.shutdown();
  }
});

Deno.test("a listener that has been reopened keeps its streams, and can drop its new connections", async () => {
  let dropCount = 0;
  const streams: ReadableStreamDefaultController<Uint8Array>[] = [];
  const listener = new ApiListener({
    hostname: "127.0.0.1",
    port: 0,
    tls: {},
    reserve: { fill: () => true, release: () => true },
    directory: "",
    handle: () =>
      new Response(
        new ReadableStream({
          start(stream) {
            streams.push(stream);
            stream.enqueue(new Uint8Array(1));
          },
        }),
      ),
    isOutOfMemory: () => dropCount-- > 0,
    logger: () => undefined,
  });
  try {
    const url = `http://127.0.0.1:${listener.address.port}`;
    const old = await fetch(url);
    await listener.renew({});
    const recent = await fetch(url);
    dropCount = 1;
    await rejects(recent.bytes());
    streams[0].close();
    equal((await old.bytes()).length, 1);
  } finally {
    await listener.shutdown();
  }
});
