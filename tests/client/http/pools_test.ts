/**
 * The client's connections over HTTPS, on each runtime that is installed.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createConnection, createServer, type Socket } from "node:net";
import process from "node:process";
import { promisify } from "node:util";
import { type Certificates, certificates, hasOpenssl } from "../../support/certificates.ts";
import { findProgram } from "../../support/programs.ts";
import { isLongRun, isSweep } from "../../support/share.ts";
import { withFolder } from "../../support/temporary_folder.ts";
import { transpileClient } from "../../support/transpiled_client.ts";

const progress = `event: progress\nid: ${"0".repeat(20)}\ndata: {}\n\n`;

/** Reports progress as a node does. Otherwise the client would reconnect. */
function idleWatch(timers: DisposableStack): Response {
  let timer: ReturnType<typeof setInterval> | undefined;
  return new Response(
    new ReadableStream({
      start(controller) {
        const report = (): void => controller.enqueue(new TextEncoder().encode(progress));
        report();
        timer = timers.adopt(setInterval(report, 5_000), clearInterval);
      },
      cancel: () => clearInterval(timer),
    }),
  );
}

/** Starts a mock node behind a TCP balancer. The prefix of a count is a command. */
async function startServer(
  { cert, key }: Certificates,
): Promise<AsyncDisposable & { url: string }> {
  const fronts: Socket[] = [];
  const backs: Socket[] = [];
  const gathered: (() => void)[] = [];
  const timers = new DisposableStack();
  let pollCount = 0;
  const ending = Promise.withResolvers<void>();
  const options = { hostname: "127.0.0.1", port: 0, cert, key, onListen() {} };
  const node = Deno.serve(options, async (request) => {
    const { pathname: path, searchParams } = new URL(request.url);
    const command = searchParams.get("prefix");
    if (request.headers.get("authorization") !== "Bearer secret") {
      return new Response(null, { status: 401 });
    }
    if (path === "/v1/watch") return idleWatch(timers);
    if (path === "/v1/batch") {
      const value = request.headers.has("host") ? "value" : "a body was sent over HTTP/2";
      return Response.json({ results: [{ status: 200, value }] });
    }
    if (command === "moved") return new Response(null, { status: 307, headers: { location: "/" } });
    if (path.endsWith("/take")) {
      pollCount++;
      await ending.promise;
    } else if (command === "silence") {
      // This response still passes.
      for (const front of fronts) front.unpipe().resume();
      gathered.length = 0;
    } else if (command === "gather") {
      await new Promise<void>((resolve) => {
        if (gathered.push(resolve) >= 20) { for (const respond of gathered) respond(); }
      });
    }
    return Response.json({ count: pollCount });
  });
  const balancer = createServer({ noDelay: true }, (front) => {
    const back = createConnection(node.addr.port, "127.0.0.1").setNoDelay();
    fronts.push(front.on("error", () => {}));
    backs.push(back.on("error", () => {}));
    front.pipe(back).pipe(front);
  });
  await once(balancer.listen(0, "127.0.0.1"), "listening");
  return {
    url: `https://127.0.0.1:${(balancer.address() as AddressInfo).port}`,
    async [Symbol.asyncDispose]() {
      timers.dispose();
      ending.resolve();
      for (const socket of [...fronts, ...backs]) socket.destroy();
      await Promise.all([once(balancer.close(), "close"), node.shutdown()]);
    },
  };
}

const runtimes: Record<string, readonly [string | undefined, ...string[]]> = {
  Deno: [Deno.execPath(), "run", "-A"],
  Node: [findProgram("node")],
  Bun: [findProgram("bun")],
};
const behaviors = {
  silence: "calls recover when all open connections fall silent",
  held: "hundreds of watches and long polls block no call",
};

for (const [runtime, [program, ...flags]] of Object.entries(runtimes)) {
  for (const [name, behavior] of Object.entries(behaviors)) {
    const isSlow = runtime === "Node" && name === "held";
    Deno.test(
      `on ${runtime}, ${behavior}`,
      { ignore: !(isSlow ? isSweep : isLongRun) || !hasOpenssl || !program },
      () =>
        withFolder(async (cwd) => {
          ok(program);
          await transpileClient(cwd, { files: ["tests/client/pool_cases.ts"] });
          const tls = await certificates("node", "IP:127.0.0.1");
          await Deno.writeTextFile(`${cwd}/ca.pem`, tls.ca);
          await using server = await startServer(tls);
          const args = [...flags, "tests/client/pool_cases.js", name, server.url];
          const env = { ...process.env, ANKYLO_TLS_CA: "ca.pem" };
          const { stdout } = await promisify(execFile)(program, args, {
            cwd,
            env,
            timeout: 180_000,
          });
          equal(stdout, "ok\n");
        }),
    );
  }
}
