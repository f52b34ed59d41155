import { deepEqual, equal, match, notEqual } from "node:assert/strict";
import { Listeners } from "../../server/listeners.ts";
import { createServer, readConfig, type Server } from "../../server/mod.ts";
import { brokenInvariant } from "../../storage/env/mod.ts";
import { allowInvariants } from "../support/invariants.ts";
import { ServerProcess } from "../support/server_process.ts";
import { smallNode, withStub } from "./cli/harness.ts";
import { freePorts } from "../support/free_ports.ts";

const plant = import.meta.resolve("./planted_invariant.ts");

Deno.test("a broken invariant in a forwarded write ends the leader with code 70", async () => {
  await using stack = new AsyncDisposableStack();
  const start = async (...flags: string[]): Promise<ServerProcess> => {
    const server = await ServerProcess.start({
      dataDirectory: folderIn(stack),
      denoFlags: ["-A", "--no-check", "--preload", plant],
      arguments: ["--http-workers", "0", ...flags],
    });
    return stack.adopt(server, () => server.kill());
  };
  const peer = `127.0.0.1:${freePorts(1)[0]}`;
  const leader = await start("--peer-listen", peer);
  const learner = await start("--name", "node2", "--join", peer, "--role", "learner");
  while (await put(learner, "sound") !== 200);
  notEqual(await put(learner, "planted"), 200);
  equal(await put(leader, "later"), 0);
  equal(await leader.ended, 70);
  match(leader.output, /ankylo: fatal: .*A planted bug/);
});

Deno.test("a swallowed invariant stops the running servers of its thread", async () => {
  using _allowed = allowInvariants(/planted/);
  await using stack = new AsyncDisposableStack();
  const failed: string[] = [];
  const start = (name: string): Promise<Server> =>
    startServer(stack, { onFatal: () => failed.push(name) });
  await (await start("stopped")).stop();
  const running = [await start("first"), await start("second")];
  brokenInvariant("planted");
  deepEqual(failed, ["first", "second"]);
  for (const server of running) notEqual(await put(server, "later"), 200);
});

Deno.test("a request in progress never keeps a broken server running", async () => {
  using _allowed = allowInvariants(/planted/);
  await using stack = new AsyncDisposableStack();
  const server = await startServer(stack, { flags: { stopTimeout: "10m" }, onFatal: () => {} });
  const connection = stack.use(await Deno.connect({ port: Number(new URL(server.url).port) }));
  const head = "PUT /v1/kv/slow HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 2\r\n\r\n1";
  await connection.write(new TextEncoder().encode(head));
  equal(await put(server, "sound"), 200);
  brokenInvariant("planted");
  const write = (): Promise<Response> =>
    server.fetch(new Request(`${server.url}/v1/kv/later`, { method: "PUT", body: "1" }));
  equal((await write()).status, 503);
  await server.stop();
});

Deno.test("a server that fails at the end of its startup never serves", async () => {
  using _allowed = allowInvariants(/planted/);
  await using stack = new AsyncDisposableStack();
  const { startWorkers } = Listeners.prototype;
  stack.defer(() => void (Listeners.prototype.startWorkers = startWorkers));
  Listeners.prototype.startWorkers = () => {
    brokenInvariant("planted");
    return Promise.resolve(0);
  };
  const server = await startServer(stack, { onFatal: () => {} });
  const response = await server.fetch(new Request("http://127.0.0.1/v1/kv/later"));
  match(await response.text(), /the node has failed/);
  equal(response.status, 503);
});

Deno.test("a swallowed invariant in a data thread is fatal", async () => {
  await using stack = new AsyncDisposableStack();
  const { breakInvariant } = interceptWorkers(stack);
  const fatal = Promise.withResolvers<unknown>();
  await startServer(stack, { flags: { dataThreads: 2 }, onFatal: fatal.resolve });
  breakInvariant();
  match(String(await fatal.promise), /node1\.2: .*planted/);
});

Deno.test(
  "a swallowed invariant in an HTTP worker ends only that worker",
  { ignore: Deno.build.os !== "linux" },
  async () => {
    await using stack = new AsyncDisposableStack();
    const { breakInvariant, terminated } = interceptWorkers(stack);
    const fatal: unknown[] = [];
    const onFatal = (error: unknown): void => void fatal.push(error);
    const server = await startServer(stack, {
      flags: { httpWorkersAlways: true, httpWorkers: "1" },
      onFatal,
    });
    breakInvariant();
    await terminated;
    deepEqual(fatal, []);
    while (await put(server, "later") !== 200);
  },
);

Deno.test("a command does not succeed after a swallowed invariant", async () => {
  using _allowed = allowInvariants(/planted/);
  await withStub(() => new Response(brokenInvariant("planted").name), async (run) => {
    const { exitCode, stderr } = await run(["get", "a"]);
    equal(exitCode, 1);
    match(stderr, /planted/);
  });
});

function folderIn(stack: AsyncDisposableStack): string {
  const folder = Deno.makeTempDirSync({ prefix: "ankylo_invariant_" });
  return stack.adopt(folder, () => Deno.remove(folder, { recursive: true }));
}

async function startServer(
  stack: AsyncDisposableStack,
  { flags, onFatal }: { readonly flags?: object; onFatal(error: unknown): void },
): Promise<Server> {
  const own = { dataDir: folderIn(stack), listen: "127.0.0.1:0", logLevel: "error" };
  const config = readConfig({ flags: { ...smallNode, ...own, httpWorkers: "0", ...flags } });
  const server = createServer({ config, onFatal });
  stack.defer(() => server.stop());
  await server.start();
  return server;
}

/** Returns the status of a write, or 0 if its connection fails. */
function put({ url }: { readonly url: string }, key: string): Promise<number> {
  return fetch(`${url}/v1/kv/${key}`, { method: "PUT", body: "1" })
    .then((response) => response.text().then(() => response.status))
    .catch(() => 0);
}

/** Adds a trigger for an invariant, whose error nothing receives, to the workers that start from now on. */
function interceptWorkers(
  stack: AsyncDisposableStack,
): { readonly terminated: Promise<void>; breakInvariant(): void } {
  const channel = stack.adopt(new BroadcastChannel(crypto.randomUUID()), (one) => one.close());
  const terminated = Promise.withResolvers<void>();
  const { Worker: Real } = globalThis;
  stack.defer(() => void (globalThis.Worker = Real));
  globalThis.Worker = class extends Real {
    constructor(entry: string | URL, options?: WorkerOptions) {
      const source = `import "${entry}";
        import { brokenInvariant } from "${import.meta.resolve("../../storage/env/mod.ts")}";
        new BroadcastChannel("${channel.name}").onmessage = () => void brokenInvariant("planted");`;
      super(`data:text/javascript,${encodeURIComponent(source)}`, options);
    }

    override terminate(): void {
      super.terminate();
      terminated.resolve();
    }
  };
  return { terminated: terminated.promise, breakInvariant: () => channel.postMessage(null) };
}
