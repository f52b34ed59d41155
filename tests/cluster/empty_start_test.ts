/**
 * Single nodes that start without their data directory, as real processes.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { createServer, readConfig } from "../../server/mod.ts";
import { silentLogger } from "../../storage/env/mod.ts";
import { cli } from "../server/cli/harness.ts";
import { freePorts } from "../support/free_ports.ts";
import { untilPasses } from "../support/installed_programs.ts";
import type { RunningProcess } from "../support/running_process.ts";
import { launchServer, ServerProcess } from "../support/server_process.ts";
import { isLongRun } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";

const long = { ignore: !isLongRun };

/** Starts nodes, and kills those that remain. */
class Nodes implements AsyncDisposable {
  readonly #processes: RunningProcess[] = [];

  launch(dataDirectory: string, port: number, flags: readonly string[]): RunningProcess {
    const listen = `127.0.0.1:${port}`;
    const denoFlags = ["-A", "--no-check"];
    const process = launchServer({ dataDirectory, listen, denoFlags, arguments: flags });
    this.#processes.push(process);
    return process;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#processes.map((process) => stop(process, "SIGKILL")));
  }
}

function stop(process: RunningProcess, signal: Deno.Signal = "SIGTERM"): Promise<number> {
  process.signal(signal);
  return process.ended;
}

async function call(port: number, path: string, body?: string): Promise<[number, string]> {
  const method = body === undefined ? "GET" : "PUT";
  const response = await fetch(`http://127.0.0.1:${port}${path}`, { method, body });
  return [response.status, await response.text()];
}

/** Checks that a node is alive, serves nothing, and gives a reason. */
async function assertWaits(port: number, reason: RegExp): Promise<void> {
  await untilPasses(async () => match((await call(port, "/readyz"))[1], reason));
  const calls = [["/livez"], ["/readyz"], ["/v1/kv/k"], ["/v1/kv/k", "lost"]];
  const responses = await Promise.all(calls.map(([path, body]) => call(port, path, body)));
  deepEqual(responses.map(([status]) => status), [200, 503, 503, 503]);
}

// Guarantee: AVL-6
Deno.test(
  "A single node without its volumes waits until its data is back",
  long,
  () =>
    withFolder(async (folder) => {
      await using nodes = new Nodes();
      const [port, peerPort] = freePorts(2);
      const flags = ["--peer-listen", `127.0.0.1:${peerPort}`, "--archive", `${folder}/mount/shop`];
      const launch = (...more: string[]) =>
        nodes.launch(`${folder}/data`, port, [...flags, ...more]);
      Deno.mkdirSync(`${folder}/mount`);
      const first = launch();
      await untilPasses(() => match(first.lines.join(), /"protected"/));
      await untilPasses(async () => equal((await call(port, "/v1/kv/k", "kept"))[0], 200));
      await stop(first);

      Deno.renameSync(`${folder}/data`, `${folder}/data-away`);
      Deno.renameSync(`${folder}/mount`, `${folder}/mount-away`);
      const empty = launch();
      await assertWaits(port, /is the volume mounted.*--first-start/);
      Deno.renameSync(`${folder}/mount-away`, `${folder}/mount`);
      await assertWaits(port, /ankylo restore.*--replace-cluster [0-9a-f]{32}/);
      equal(await stop(empty), 0);
      deepEqual([...Deno.readDirSync(`${folder}/data`)].map(({ name }) => name), ["LOCK"]);

      const declared = launch("--first-start");
      await assertWaits(port, /ankylo restore/);
      await stop(declared);

      // A node with data needs no archive to start.
      Deno.removeSync(`${folder}/data`, { recursive: true });
      Deno.renameSync(`${folder}/data-away`, `${folder}/data`);
      Deno.renameSync(`${folder}/mount`, `${folder}/mount-away`);
      launch();
      await untilPasses(async () => deepEqual(await call(port, "/v1/kv/k"), [200, "kept"]));
    }),
);

// Guarantee: AVL-6
Deno.test(
  "The first node of a grown cluster waits after the loss of its disk",
  long,
  () =>
    withFolder(async (folder) => {
      await using nodes = new Nodes();
      const ports = freePorts(6);
      const peer = (at: number): string => `127.0.0.1:${ports[3 + at]}`;
      const launch = (at: number, ...more: string[]) =>
        nodes.launch(`${folder}/${at}`, ports[at], [
          ...["--name", `node${at}`, "--peer-listen", peer(at), ...more],
        ]);
      const first = launch(0);
      await ServerProcess.whenReady(first);
      await Promise.all([1, 2].map((at) => ServerProcess.whenReady(launch(at, "--join", peer(0)))));
      await untilPasses(async () =>
        equal(
          (await cli(["members", "--url", `127.0.0.1:${ports[0]}`])).stdout.match(/voter/g)?.length,
          3,
        )
      );
      await untilPasses(async () => equal((await call(ports[0], "/v1/kv/k", "kept"))[0], 200));
      await stop(first, "SIGKILL");
      Deno.removeSync(`${folder}/0`, { recursive: true });
      await untilPasses(async () => equal((await call(ports[1], "/v1/kv/other", ""))[0], 200));

      // The default wait is too short for an overloaded machine.
      const empty = launch(0, "--bootstrap-wait", "20s");
      await assertWaits(ports[0], /--join 127\.0\.0\.1.*--replace-cluster/);
      equal(await stop(empty), 0);
      launch(0, "--join", peer(1));
      await untilPasses(async () => deepEqual(await call(ports[0], "/v1/kv/k"), [200, "kept"]));
    }),
);

Deno.test("A node without ports waits for its archive too, until it is stopped", () =>
  withFolder(async (folder) => {
    const flags = { dataDir: `${folder}/data`, archive: `${folder}/mount/shop` };
    const { promise: reason, resolve: onWaiting } = Promise.withResolvers<string>();
    const options = { isAlone: true, parts: { logger: silentLogger }, onWaiting };
    const waiting = createServer({ ...options, config: readConfig({ flags }) });
    const starting = waiting.start().catch(({ code }) => code);
    match(await reason, /--first-start/);
    await waiting.stop();
    equal(await starting, "stopped");

    const config = readConfig({ flags: { ...flags, firstStart: true } });
    const declared = createServer({ ...options, config });
    await declared.start();
    await declared.stop();
  }));
