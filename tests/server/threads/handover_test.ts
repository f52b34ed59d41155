/**
 * HTTP workers start and stop with the load, in real processes. The clients here never repeat a request.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { ThreadView } from "../../../server/telemetry/advice.ts";
import { until } from "../../cluster/cluster_life.ts";
import { certificates, hasOpenssl } from "../../support/certificates.ts";
import { ServerProcess } from "../../support/server_process.ts";
import { isLongRun, isSweep } from "../../support/share.ts";
import { withFolder } from "../../support/temporary_folder.ts";

const ignore = !isLongRun || Deno.build.os !== "linux" || !hasOpenssl;
const token = "a-token-for-the-handover-tests";
const increment = JSON.stringify({ mutations: [{ op: "add", key: "n", value: 1 }] });

/** An HTTP/1.1 client that reconnects when it is told to, and fails if its connection closes otherwise. */
class Caller {
  #node: Node;
  #connection?: Deno.TlsConn;

  constructor(node: Node) {
    this.#node = node;
  }

  /** @param beforeLastByte Awaited while the last byte of the request is unsent. */
  async send(method: string, path: string, body = "", beforeLastByte?: () => Promise<void>) {
    const { port, ca } = this.#node;
    const connection = this.#connection ??= await Deno.connectTls({
      hostname: "127.0.0.1",
      port,
      caCerts: [ca],
    });
    const bytes = new TextEncoder().encode(
      `${method} ${path} HTTP/1.1\r\nhost: node\r\nauthorization: Bearer ${token}\r\n` +
        `content-type: application/json\r\ncontent-length: ${body.length}\r\n\r\n${body}`,
    );
    await connection.write(beforeLastByte ? bytes.subarray(0, -1) : bytes);
    await beforeLastByte?.().then(() => connection.write(bytes.subarray(-1)));
    for (let text = "";;) {
      const buffer = new Uint8Array(65_536);
      const length = await connection.read(buffer);
      ok(length !== null, "The node has closed the connection without a response");
      text += new TextDecoder("latin1").decode(buffer.subarray(0, length));
      const [head, answer] = text.split("\r\n\r\n");
      if (answer?.length !== Number(/content-length: (\d+)/i.exec(head)?.[1])) continue;
      match(text, /^HTTP\/1.1 20[01]/);
      if (/^connection: close/im.test(head)) this.close();
      return answer;
    }
  }

  close() {
    this.#connection?.close();
    this.#connection = undefined;
  }
}

class Node {
  addedCount = 0;

  constructor(
    readonly process: ServerProcess,
    readonly ca: string,
    readonly undo: AsyncDisposableStack,
  ) {}

  get port() {
    return this.process.port;
  }

  countOf(event: string) {
    return this.process.output.split(`"${event}"`).length - 1;
  }

  untilCount(event: string, count: number) {
    return until(`${event} ${count}`, () => Promise.resolve(this.countOf(event) >= count));
  }

  /** Sends a request on a new connection. */
  async ask(path: string) {
    const caller = new Caller(this);
    return await caller.send("GET", path).finally(() => caller.close());
  }

  async workers(): Promise<ThreadView[]> {
    return JSON.parse(await this.ask("/v1/status")).threads.slice(1);
  }

  /** Returns the requests that each worker has answered. */
  async workerRequests() {
    return (await this.workers()).map(({ requestCount }) => requestCount);
  }

  /** Increments from several callers while `during` runs. */
  async underLoad<Result>(
    callerCount: number,
    during: () => Promise<Result>,
    { keepsConnections = true } = {},
  ) {
    let isOver = false;
    const calling = Array.from({ length: callerCount }, async () => {
      const caller = new Caller(this);
      this.undo.defer(() => caller.close());
      while (!isOver) {
        await caller.send("POST", "/v1/txn", increment);
        this.addedCount++;
        if (!keepsConnections) caller.close();
      }
    });
    const running = during().finally(() => isOver = true);
    return (await Promise.all([running, ...calling]).finally(() => isOver = true))[0];
  }

  async untilWorkersServe() {
    const before = Math.max(...await this.workerRequests());
    await until("workers", async () => Math.max(...await this.workerRequests()) > before + 40);
  }

  /** Watches the counter. `finish` checks that every increment since then has arrived, once and in order. */
  async watch(http2: boolean) {
    const client = Deno.createHttpClient({ caCerts: [this.ca], http1: !http2, http2 });
    const headers = { authorization: `Bearer ${token}` };
    const url = `${this.process.url}/v1/watch?key=n&initial=true`;
    const response = await fetch(url, { client, headers });
    ok(response.body);
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    const reading = (async () => {
      for (let read; !(read = await reader.read()).done;) text += read.value;
    })();
    const values = () => [...text.matchAll(/"value":(\d+),/g)].map(([, value]) => Number(value));
    return async () => {
      const last = this.addedCount;
      await until("the last event", () => Promise.resolve((values().at(-1) ?? 0) >= last));
      await reader.cancel();
      await reading;
      client.close();
      const seen = values();
      deepEqual(seen, seen.map((_, at) => seen[0] + at));
    };
  }
}

function test(
  name: string,
  run: (node: Node, folder: string) => Promise<void>,
  { preloads = [], flags = [] }: { preloads?: string[]; flags?: string[] } = {},
) {
  Deno.test({ name, ignore }, () =>
    withFolder(async (folder) => {
      const { cert, key, ca } = await certificates("node", "IP:127.0.0.1");
      for (const [file, text] of Object.entries({ cert, key, block: "" })) {
        Deno.writeTextFileSync(`${folder}/${file}`, text);
      }
      const process = await ServerProcess.start({
        dataDirectory: `${folder}/data`,
        lineCountMax: Infinity,
        denoFlags: ["threads/quick_demand.ts", ...preloads]
          .flatMap((file) => ["--preload", `./tests/server/${file}`]).concat("-A", "--no-check"),
        arguments: [
          ...["--http-workers", "2", "--peer-listen", "127.0.0.1:0", "--access-token", token],
          ...["--tls-cert", `${folder}/cert`, "--tls-key", `${folder}/key`, ...flags],
        ],
      });
      await using undo = new AsyncDisposableStack();
      undo.defer(() => process.kill());
      const node = new Node(process, ca, undo);
      await run(node, folder);
      equal(Number(await node.ask("/v1/kv/n")), node.addedCount);
      equal(await process.stop(), 0, process.output);
    }));
}

test("increments and watches stay exact while the load starts and stops the workers", async (node) => {
  await node.underLoad(1, () => until("calls", () => Promise.resolve(node.addedCount > 100)));
  equal(node.countOf("front_started"), 0);
  const finishFirstWatch = await node.watch(false);
  await node.underLoad(1, async () => {
    for (let round = 1; round <= (isSweep ? 50 : 3); round++) {
      const finishWatch = await node.underLoad(8, async () => {
        await node.untilCount("front_started", 2 * round);
        await node.untilWorkersServe();
        return await node.watch(round % 2 === 0);
      }, { keepsConnections: round % 3 !== 0 });
      // The watch keeps at most one worker, which closes its listener within a quiet time of the other.
      await node.untilCount("front_stopped", 2 * round - 1);
      await new Promise((resolve) => setTimeout(resolve, 600));
      const { addedCount } = node;
      await until("more calls", () => Promise.resolve(node.addedCount > addedCount + 50));
      await finishWatch();
      await node.untilCount("front_stopped", 2 * round);
    }
  });
  await finishFirstWatch();
  equal(node.countOf("front_ended"), 0);
  deepEqual(
    (await node.workers()).map(({ isStopped, restartCount }) => [isStopped, restartCount]),
    [[true, 0], [true, 0]],
  );
});

test("a worker that is to stop waits for a slow upload", async (node) => {
  const resume = Promise.withResolvers<void>();
  const uploads = await node.underLoad(8, async () => {
    await node.untilCount("front_started", 2);
    // The kernel chooses among three threads.
    return await Promise.all(Array.from({ length: 20 }, async () => {
      const caller = new Caller(node);
      node.undo.defer(() => caller.close());
      const begun = Promise.withResolvers<void>();
      const done = caller.send("POST", "/v1/txn", increment, () => {
        begun.resolve();
        return resume.promise;
      });
      await begun.promise;
      return { done };
    }));
  });
  await node.untilCount("http_workers_stopping", node.countOf("http_workers_starting"));
  // Twice as long as a drain without uploads.
  await new Promise((resolve) => setTimeout(resolve, 2_000));
  resume.resolve();
  node.addedCount += (await Promise.all(uploads.map(({ done }) => done))).length;
  await node.untilCount("front_stopped", 2);
});

/** Relays to a port, and passes on at most a megabyte per second of its responses. */
function slowLink(port: number): AsyncDisposable & { readonly port: number } {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const relay = async (client: Deno.Conn) => {
    using near = client;
    using far = await Deno.connect({ hostname: "127.0.0.1", port });
    const pace = new TransformStream<Uint8Array, Uint8Array>({
      async transform(piece, controller) {
        controller.enqueue(piece);
        await new Promise((resolve) => setTimeout(resolve, piece.length / 1_000));
      },
    });
    await Promise.allSettled([
      near.readable.pipeTo(far.writable, { preventCancel: true, preventClose: true }),
      far.readable.pipeThrough(pace).pipeTo(near.writable),
    ]);
  };
  const relays: Promise<void>[] = [];
  const accepting = (async () => {
    for await (const client of listener) relays.push(relay(client));
  })();
  return {
    port: listener.addr.port,
    async [Symbol.asyncDispose]() {
      listener.close();
      await Promise.allSettled([accepting, ...relays]);
    },
  };
}

test("a worker that is to stop waits for slow HTTP/2 downloads", async (node) => {
  const headers = { authorization: `Bearer ${token}`, "accept-encoding": "identity" };
  const [valueCount, value] = [8, "x".repeat(900_000)];
  const connect = () => Deno.createHttpClient({ caCerts: [node.ca], http1: false });
  using writer = connect();
  for (let at = 0; at < valueCount; at++) {
    const init = { client: writer, headers, method: "PUT", body: value };
    await (await fetch(`${node.process.url}/v1/kv/large/${at}`, init)).text();
  }
  const link = slowLink(node.port);
  node.undo.use(link);
  const responses = await node.underLoad(8, async () => {
    await node.untilCount("front_started", 2);
    // The kernel chooses among three threads.
    return await Promise.all(Array.from({ length: 12 }, (_, at) => {
      const accept = at % 2 === 0 ? "application/json" : "application/x-ndjson";
      const init = { client: node.undo.use(connect()), headers: { ...headers, accept } };
      return fetch(`https://127.0.0.1:${link.port}/v1/kv?prefix=large/`, init);
    }));
  });
  const texts = await Promise.all(responses.map((response) => response.text()));
  for (const text of texts) equal(text.split(value).length - 1, valueCount);
  await node.untilCount("front_stopped", 2);
}, { preloads: ["threads/long_drain.ts"] });

test("HTTP/2 connections move to the workers and back", async (node) => {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const sender = () => {
    const client = node.undo.use(Deno.createHttpClient({ caCerts: [node.ca], http1: false }));
    let resetCount = 0;
    const send = async (path: string, init?: RequestInit): Promise<string> => {
      try {
        const response = await fetch(node.process.url + path, { ...init, client, headers });
        const text = await response.text();
        equal(response.status, 200, text);
        return text;
      } catch (error) {
        // Each of the three listeners may reset one connection attempt as it closes. No request was sent then.
        const isUnsent = /\(Connect\): (?!.*refused)/.test(String((error as Error).cause));
        if (!isUnsent || ++resetCount > 3) throw error;
        return await send(path, init);
      }
    };
    return send;
  };
  const call = async (isOver: () => boolean) => {
    const send = sender();
    while (!isOver()) {
      await send("/v1/txn", { method: "POST", body: increment });
      node.addedCount++;
    }
  };
  let [isBurstOver, isOver] = [false, false];
  const callers = [
    call(() => isOver),
    ...Array.from({ length: 7 }, () => call(() => isBurstOver || isOver)),
  ];
  const steps = async () => {
    await node.untilCount("front_started", 2);
    // A new connection on the main thread would delay its drain.
    const poll = sender();
    await until("workers", async () => {
      const threads: ThreadView[] = JSON.parse(await poll("/v1/status")).threads;
      return threads.slice(1).some(({ requestCount }) => requestCount > 100);
    }, { pollMs: 500 });
    isBurstOver = true;
    await node.untilCount("front_stopped", 2);
  };
  await Promise.all([steps().finally(() => isOver = true), ...callers]);
});

test("the main thread serves while workers cannot start", async (node, folder) => {
  Deno.writeTextFileSync(`${folder}/block`, "yes");
  await node.underLoad(8, async () => {
    await node.untilCount("front_ended", 3);
    Deno.writeTextFileSync(`${folder}/block`, "");
    await node.untilWorkersServe();
  });
}, { preloads: ["blocked_front.ts"] });

test("no worker starts without the memory for it", async (node) => {
  await node.underLoad(8, async () => {
    await node.untilCount("http_workers_starting", 1);
    const { addedCount } = node;
    await until("more calls", () => Promise.resolve(node.addedCount > addedCount + 2_000));
  });
  deepEqual((await node.workers()).map(({ isStopped }) => isStopped), [true, true]);
}, { flags: ["--memory-limit", "256MiB"] });
