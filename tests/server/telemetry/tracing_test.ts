/**
 * Runs traced nodes with the permissions of each launcher. Every key, value and secret contains `private`.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, ok } from "node:assert/strict";
import { cpSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { copyProgram } from "../../deploy/bundled_program.ts";
import { authority, issue, mount } from "../../support/certificate_authority.ts";
import { commandFlags } from "../../support/command_process.ts";
import { freePorts } from "../../support/free_ports.ts";
import { untilPasses } from "../../support/installed_programs.ts";
import { codeOf } from "../../support/manual_code.ts";
import { RunningProcess } from "../../support/running_process.ts";
import { ServerProcess } from "../../support/server_process.ts";
import { isLongRun, isSweep } from "../../support/share.ts";
import { withFolder } from "../../support/temporary_folder.ts";
import { printed } from "../cli/printed_command.ts";
import { environment as bucketEnvironment, MockBucket } from "../object_stores/mock_bucket.ts";
import { Collector, type ExportedSpan } from "./collector.ts";

type Environment = Record<string, string>;

const root = fileURLToPath(new URL("../../../", import.meta.url));
const token = "private-token-0123456789abcdefghijklm";
const withWorkers = ["--http-workers", "2", "--http-workers-always"];
const documented: Environment = Object.fromEntries(
  codeOf("reference/tracing.md", "sh").trim().split("\n").map((line) => line.split("=")),
);

Deno.test(
  "the manual's configuration traces only sampled requests, in HTTP workers and through a router",
  { ignore: !isLongRun },
  () =>
    withFolder(async (folder) => {
      await using collector = new Collector();
      const environment = { ...documented, ...collector.environment };
      const [api, peer, etcd, routerApi, routerPeer] = freePorts(5)
        .map((port) => `127.0.0.1:${port}`);
      Deno.writeTextFileSync(`${folder}/secret`, `${token}-of-peers`, { mode: 0o600 });
      const common = ["--cluster-secret-file", `${folder}/secret`];
      await using node = await startPrinted(
        environment,
        [...[...common, "--data-dir", `${folder}/a`, "--listen", api, "--peer-listen", peer], ...[
          "--etcd-listen",
          etcd,
          ...withWorkers,
        ]],
        [routerPeer],
      );
      await using router = await startPrinted(environment, [
        ...[
          ...common,
          "--data-dir",
          `${folder}/b`,
          "--listen",
          routerApi,
          "--peer-listen",
          routerPeer,
        ],
        ...["--name", "router", "--role", "router", "--join", peer],
      ]);
      const direct = new Caller(collector, (await ServerProcess.whenReady(node)).url);
      const routed = new Caller(collector, (await ServerProcess.whenReady(router)).url);
      await direct.untilWorkersServe();
      await untilPasses(async () => equal(await routed.send("PUT /v1/kv/private", {}), 200));
      const unsampled = `00-${"1".repeat(32)}-${"1".repeat(16)}-00`;
      equal(await routed.send("GET /v1/kv/private", undefined, unsampled), 200);

      await checkOperations(direct);
      const forwarded = "putKey(admission putKey(admission commit))";
      await routed.expect("PUT /v1/kv/private", { body: {}, tree: forwarded });
      await new Caller(collector, `http://${etcd}`).expect("POST /v3/kv/put", {
        body: { key: btoa("private") },
        tree: "etcdPut(admission commit)",
      });
      await Promise.all([node[Symbol.asyncDispose](), router[Symbol.asyncDispose]()]);
      deepEqual(collector.spans.filter(({ traceId }) => !traceId.startsWith("abcd")), []);
      checkPrivacy(collector);
    }),
);

Deno.test(
  "with the default sampler, no span of a node, its archive or a command has a URL",
  { ignore: !isLongRun },
  () =>
    withFolder(async (folder) => {
      await using collector = new Collector();
      await using bucket = new MockBucket();
      const environment = { OTEL_DENO: "true", ...collector.environment, ...bucketEnvironment };
      await using node = await startPrinted(environment, [
        ...["--listen", "127.0.0.1:0", "--data-dir", folder, "--http-workers", "0"],
        ...["--peer-listen", "127.0.0.1:0", "--archive", bucket.url("Writer")],
      ]);
      const { url } = await ServerProcess.whenReady(node);
      const caller = new Caller(collector, url);
      await checkOperations(caller);
      const isFetch = ({ attributes }: ExportedSpan): boolean => "url.scheme" in attributes;
      await collector.find((span) => isFetch(span) && span.name === "PUT");

      equal(await caller.send("GET /v1/kv/private/missing", undefined, "private"), 404);
      const missing = await collector.find((span) =>
        span.name === "getKey" && span.parentSpanId === ""
      );
      deepEqual(
        [missing.status.code, missing.attributes["ankylo.error.code"]],
        [0, "key_not_found"],
      );

      const command = ["run", "-A", "--no-check", ...commandFlags, "server/main.ts"];
      await using deletion = new RunningProcess([...command, "del", "private", "--url", url], {
        environment: { ...environment, ANKYLO_TOKEN: token },
      });
      equal(await deletion.ended, 0, deletion.lines.join("\n"));
      await collector.find((span) => span.name === "deleteKey" && span.parentSpanId !== "");
      await node[Symbol.asyncDispose]();
      checkPrivacy(collector);
      doesNotMatch(collector.bodies.join(), /PREFIX|"url\.(full|path|query)"/);
    }),
);

Deno.test("a failed fetch exports no URL in its error", { ignore: !isLongRun }, async () => {
  await using collector = new Collector();
  await using program = runProgram(
    collector,
    `tracing.restrictRuntimeSpans();
    const server = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    server.accept().then((connection) => connection.close());
    const url = "http://127.0.0.1:" + server.addr.port + "/private";
    await fetch(url).catch(() => {});
    await fetch(url, { signal: AbortSignal.abort(new Error(url)) }).catch(() => {});
    server.close();`,
  );
  equal(await program.ended, 0, program.lines.join("\n"));
  deepEqual(collector.spans.map(({ status }) => status.code), [2, 2]);
  checkPrivacy(collector);
});

Deno.test("a failed step has its code, and no message", { ignore: !isLongRun }, async () => {
  await using collector = new Collector();
  await using program = runProgram(
    collector,
    `const route = { operation: "putKey", path: "/v1/kv/{key}" };
    const trace = tracing.startRequest(route, new Request("http://127.0.0.1/private"), "a");
    const failed = Promise.reject(Object.assign(new Error("private"), { code: "no_leader" }));
    trace.step("commit", failed);
    await failed.catch(() => trace.end(503, "no_leader"));`,
  );
  equal(await program.ended, 0, program.lines.join("\n"));
  deepEqual(
    collector.spans.map(({ name, status, attributes }) => [
      name,
      status.code,
      attributes["error.type"],
    ]),
    [["commit", 2, "no_leader"], ["putKey", 2, "no_leader"]],
  );
  checkPrivacy(collector);
});

Deno.test(
  "an embedded node exports no key, and leaves its program's spans alone",
  { ignore: !isLongRun },
  () =>
    withFolder(async (folder) => {
      await using collector = new Collector();
      await using program = runProgram(
        collector,
        `const { createServer, readConfig } = await import("./server/mod.ts");
        const dataDir = ${JSON.stringify(folder)};
        const flags = { dataDir, listen: "127.0.0.1:0", peerListen: "127.0.0.1:0" };
        const server = createServer({ config: readConfig({ flags }) });
        await server.start();
        await (await fetch(server.url + "/v1/kv/private")).text();
        await server.stop();`,
      );
      equal(await program.ended, 0, program.lines.join("\n"));
      const [own, ...others] = collector.spans.filter((one) => /private/.test(JSON.stringify(one)));
      deepEqual([own.name, own.parentSpanId, others], ["GET", "", []]);
      equal(collector.treeBelow(own.spanId), "getKey(admission)");
    }),
);

for (const launcher of ["deploy/ankylo", "deploy/npm/ankylo"]) {
  Deno.test(
    `${launcher} traces the bundled node, with TLS and HTTP workers`,
    { ignore: !isSweep },
    () =>
      withFolder(async (folder) => {
        await using collector = new Collector();
        await installLauncher(launcher, folder);
        const certificates = await issue("node", { issuer: await authority("tracing") });
        mount(`${folder}/etc`, certificates);
        await using node = new RunningProcess([
          ...[`${folder}/bin/ankylo`, "serve", "--data-dir", `${folder}/data`, ...withWorkers],
          ...["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0", "--access-token", token],
          ...["--tls-cert", `${folder}/etc/cert`, "--tls-key", `${folder}/etc/key`],
        ], {
          program: "sh",
          environment: {
            ...documented,
            ...collector.environment,
            PATH: `${folder}/bin:${Deno.env.get("PATH")}`,
            package_deno: Deno.execPath(),
          },
        });
        using client = Deno.createHttpClient({ caCerts: [certificates.ca] });
        const caller = new Caller(collector, (await ServerProcess.whenReady(node)).url, client);
        await caller.untilWorkersServe();
        await checkOperations(caller);
        await node[Symbol.asyncDispose]();
        checkPrivacy(collector);
      }),
  );
}

/** Sends requests to one port, and compares their traces. */
class Caller {
  constructor(
    readonly collector: Collector,
    readonly url: string,
    readonly client?: Deno.HttpClient,
  ) {}

  /** Returns the status. */
  async send(line: string, body?: unknown, traceparent?: string): Promise<number> {
    const response = await this.#fetch(line, body, traceparent);
    await response.bytes();
    return response.status;
  }

  /** Sends a sampled request, and waits for its spans. @returns The first span of the node. */
  async expect(
    line: string,
    { body, tree }: { readonly body?: unknown; readonly tree: string },
  ): Promise<ExportedSpan> {
    const parent = `abcd${crypto.getRandomValues(new Uint8Array(6)).toHex()}`;
    await this.send(line, body, `00-${parent}${parent}-${parent}-01`);
    await untilPasses(() => equal(this.collector.treeBelow(parent), tree));
    return await this.collector.find((span) => span.parentSpanId === parent);
  }

  /** Waits until an HTTP worker has served a request of this caller's connection. */
  untilWorkersServe(): Promise<void> {
    return untilPasses(async () => {
      await this.send("GET /v1/kv/private");
      const metrics = await (await this.#fetch("GET /metrics")).text();
      ok(/^ankylo_thread_requests_total\{thread="front\d"\} [1-9]/m.test(metrics));
    });
  }

  #fetch(line: string, body?: unknown, traceparent?: string): Promise<Response> {
    const [method, path] = line.split(" ");
    return fetch(this.url + path, {
      method,
      client: this.client,
      body: JSON.stringify(body),
      headers: {
        authorization: `Bearer ${token}`,
        "x-request-id": "private",
        baggage: "user=private",
        ...body !== undefined && { "content-type": "application/json" },
        ...traceparent !== undefined && { traceparent },
      },
    });
  }
}

async function checkOperations(caller: Caller): Promise<void> {
  const set = { op: "set", key: "private", value: "private" };
  const put = await caller.expect("PUT /v1/kv/private", {
    body: { email: "private" },
    tree: "putKey(admission commit)",
  });
  deepEqual(put.attributes, {
    "http.request.method": "PUT",
    "http.route": "/v1/kv/{key}",
    "http.response.status_code": "200",
    "ankylo.node": "node1",
  });
  const cases: readonly (readonly [line: string, tree: string, body?: unknown])[] = [
    ["GET /v1/kv/private", "getKey(admission)"],
    ["GET /v1/kv?prefix=private&where=email=private", "listKeys(admission)"],
    ["GET /v1/kv/a?private=1", "getKey(admission)"],
    ["PUT /v1/kv/private", "putKey(admission admission commit)", "private".repeat(50_000)],
    ["POST /v1/txn", "runTransaction(admission commit)", { mutations: [set] }],
    ["POST /v1/batch", "runBatch(admission commit)", { operations: [set] }],
    // An HTTP worker passes these to the main thread.
    ["POST /v1/queue/private", "putItem(admission commit)", "private"],
    ["GET /private", "unknown"],
  ];
  for (const [line, tree, body] of cases) await caller.expect(line, { body, tree });
}

function checkPrivacy({ bodies }: Collector): void {
  ok(bodies.length > 0);
  for (const body of bodies) doesNotMatch(body, /private|cHJpdmF0Z/);
}

/** Starts the command of `serve --print-command`, which may also reach `peers`, but not the collector. */
async function startPrinted(
  environment: Environment,
  flags: string[],
  peers: string[] = [],
): Promise<RunningProcess> {
  const command = (await printed(flags, bucketEnvironment)).command
    .replace(/--allow-net=\S+/, (flag) => [flag, ...peers].join());
  return new RunningProcess(["-c", `exec "$0" ${command.slice("deno ".length)}`, Deno.execPath()], {
    program: "sh",
    environment: { ...environment, ANKYLO_ACCESS_TOKEN: token },
  });
}

/** Runs a traced program, which has imported `tracing`. */
function runProgram(collector: Collector, code: string): RunningProcess {
  const program = `import { tracing } from "./server/telemetry/tracing.ts";\n${code}`;
  return new RunningProcess(["eval", "--config", "server/deno.jsonc", program], {
    environment: { OTEL_DENO: "true", ...collector.environment },
  });
}

/** Lays out the bundle and a launcher, with the image's directories moved into a folder. */
async function installLauncher(launcher: string, folder: string): Promise<void> {
  for (const name of ["bin", "data", "backup", "etc", "tmp"]) Deno.mkdirSync(`${folder}/${name}`);
  await copyProgram(folder);
  cpSync(`${root}deploy/with_cgroup_limits.sh`, `${folder}/lib/with_cgroup_limits.sh`);
  Deno.symlinkSync(Deno.execPath(), `${folder}/bin/deno`);
  const script = Deno.readTextFileSync(root + launcher).replaceAll(
    /\/etc\/ankylo|\/ankylo\/(?:lib)?|\/(?:data|backup|tmp)\b/g,
    (path) => path === "/ankylo/" ? root : folder + path.replace("/ankylo", ""),
  );
  Deno.writeTextFileSync(`${folder}/bin/ankylo`, script);
}
