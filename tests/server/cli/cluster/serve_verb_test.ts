import { deepEqual, equal, match, ok } from "node:assert/strict";
import { configFields } from "../../../../server/config/fields.ts";
import { readServeConfig, runServer } from "../../../../server/cli/cluster/serve_run.ts";
import { StopPatience } from "../../../../server/cli/support/signals.ts";
import { readConfig } from "../../../../server/config/config.ts";
import type { CliIo } from "../../../../server/cli/cli_io.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { cli, fakeIo, smallNode } from "../harness.ts";
import { spawnServe } from "../../../support/server_process.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

Deno.test("serve --print-config shows each field's value and source, and no secret", async () => {
  await withFolder(async (folder) => {
    const path = `${folder}/a.json`;
    await Deno.writeTextFile(path, '{"retention":"1h","compression":"zstd","accessLog":true}');
    const environment = {
      ANKYLO_CONFIG: path,
      ANKYLO_COMPRESSION: "deflate",
      ANKYLO_ACCESS_TOKEN: "geheim",
    };
    const args = ["serve", "--print-config", "--name", "n2", "--metrics-auth"];
    const json = await cli([...args, "-o", "json"], { environment });
    equal(json.exitCode, 0);
    const { settings } = JSON.parse(json.stdout) as { settings: Record<string, unknown>[] };
    equal(settings.length, configFields.length);
    const found = (name: string) => settings.find((setting) => setting.name === name);
    deepEqual(found("retention"), { name: "retention", value: "1h", source: `file ${path}` });
    equal(found("compression")?.source, "environment ANKYLO_COMPRESSION");
    deepEqual(found("name"), { name: "name", value: "n2", source: "flag --name" });
    equal(found("metricsAuth")?.value, "true");
    equal(found("accessLog")?.value, "true");
    equal(found("accessToken")?.value, "***");
    const table = await cli(args, { environment });
    equal(`${table.stdout}${json.stdout}`.includes("geheim"), false);
  });
});

const refused = [
  { args: ["--listen", "0.0.0.0:1"], want: /non-loopback address/, code: "invalid_config" },
  { args: ["--replicas", "0"], want: /replicas/, code: "invalid_config" },
  { args: ["--cluster", "a=b:1"], want: /node1, is not among the members/, code: "invalid_config" },
  { args: ["--archive", "a:"], want: /expected file:\/\/\/PATH/, code: "invalid_config" },
  { args: ["--config", "/nowhere.json"], want: /--config/, code: "invalid_config" },
  { args: ["--wrong"], want: /--wrong/, code: "invalid_usage" },
];
for (const { args, want, code } of refused) {
  Deno.test(`serve ${args.join(" ")} exits 2 in one line`, async () => {
    const { exitCode, stdout, stderr } = await cli(["serve", ...args]);
    deepEqual([exitCode, stdout], [2, ""], stderr);
    match(stderr, new RegExp(`^ankylo: ${code}: [^\\n]+\\n$`));
    match(stderr, want);
  });
}

Deno.test("help config names every field by flag and environment", async () => {
  const { stdout } = await cli(["help", "config"]);
  for (
    const name of ["--data-dir, ANKYLO_DATA_DIR, dataDir", "ANKYLO_LOG_LEVEL", "10m", "1B to 16MiB"]
  ) {
    ok(stdout.includes(name), name);
  }
});

Deno.test("readServeConfig() takes no option of the verb itself for a field", () => {
  const config = readServeConfig({ output: "json", printConfig: true, zone: "z" }, fakeIo().io);
  equal(config.text("zone"), "z");
});

Deno.test("runServer() says in one line why it cannot start", async () => {
  await withFolder(async (folder) => {
    await Deno.writeTextFile(`${folder}/file`, "");
    const config = readConfig({
      flags: { dataDir: `${folder}/file`, listen: "127.0.0.1:0", logLevel: "error" },
    });
    const { io } = fakeIo();
    const failure = await runServer({ config, io }).catch((error: unknown) => error);
    match(String(failure), /^CliError: [^\n]+$/);
  });
});

Deno.test("StopPatience.lasts() takes a second signal within a second for the first", () => {
  const patience = new StopPatience();
  deepEqual([5, 6, 1_005, 1_006].map((nowMs) => patience.lasts(nowMs)), [true, true, true, false]);
});

Deno.test("runServer() trims the allocator once ready, and stops at SIGHUP if its terminal is gone", async () => {
  await withFolder(async (folder) => {
    const flags = { dataDir: `${folder}/data`, listen: "127.0.0.1:0", ...smallNode };
    const config = readConfig({ flags });
    const { io } = fakeIo();
    let isThere = true;
    const steps: string[] = [];
    const scheduled = Promise.withResolvers<() => void>();
    const setTimer = (_delayMs: number, fire: () => void) => {
      steps.push("scheduled");
      scheduled.resolve(fire);
      return { cancel: () => void steps.push("cancelled") };
    };
    const trim = { clock: { setTimer }, run: () => void steps.push("trimmed") };
    const terminal: CliIo = {
      ...io,
      get isInputTerminal() {
        return isThere;
      },
      write: () => Promise.resolve(void steps.push("ready")),
    };
    // A real signal would reach the tests that run beside this one, and end their `ankylo lock`.
    const listeners = new Map<Deno.Signal, () => void>();
    const { addSignalListener, removeSignalListener } = Deno;
    using undo = new DisposableStack();
    undo.defer(() => Object.assign(Deno, { addSignalListener, removeSignalListener }));
    Object.assign(Deno, {
      addSignalListener: listeners.set.bind(listeners),
      removeSignalListener: listeners.delete.bind(listeners),
    });
    const running = runServer({ config, io: terminal, parts: { logger: silentLogger }, trim });
    const fire = await scheduled.promise;
    fire();
    isThere = false;
    const onHangUp = listeners.get("SIGHUP");
    ok(onHangUp);
    onHangUp();
    equal(await running, 0);
    deepEqual(steps, ["ready", "scheduled", "trimmed", "cancelled"]);
  });
});

Deno.test("a node stops with 0 though a client reads nothing of its stream and its page", async () => {
  await withFolder(async (folder) => {
    const server = await spawnServe(folder, ["--stop-timeout", "200ms"]);
    const { url } = server;
    const operations = Array.from({ length: 150 }, (_, index) => ({
      op: "set",
      key: `k${index}`,
      value: "x".repeat(100_000),
    }));
    const headers = { "content-type": "application/json" };
    const body = JSON.stringify({ operations });
    const filled = await fetch(`${url}/v1/batch`, { method: "POST", headers, body });
    await filled.body?.cancel();
    const connections: Deno.Conn[] = [];
    for (const accept of ["application/x-ndjson", "application/json"]) {
      const connection = await Deno.connect({ port: Number(new URL(url).port) });
      connections.push(connection);
      const request =
        `GET /v1/kv?limit=1000 HTTP/1.1\r\nHost: localhost\r\nAccept: ${accept}\r\n\r\n`;
      await connection.write(new TextEncoder().encode(request));
      equal(await connection.read(new Uint8Array(1)), 1);
    }
    const code = await server.stop();
    for (const connection of connections) connection.close();
    equal(code, 0, server.output);
    match(server.output, /"requests_cut_off".*\n.*"server_stopped"/);
  });
});
