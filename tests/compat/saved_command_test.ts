/**
 * Operators save the output of `serve --print-command` in service files, so the permissions and flags that the previous
 * release printed must start the current code. `commands/` holds such output, with shell variables in place of paths and
 * ports. Only a release replaces those files: a failure means that the code needs a permission that deployed commands do not grant.
 *
 * @module
 */
import { doesNotMatch, equal, match, ok } from "node:assert/strict";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { until, untilHolds } from "../cluster/cluster_life.ts";
import { freePorts } from "../support/free_ports.ts";
import { cli } from "../server/cli/harness.ts";
import { Gateway } from "../server/api/etcd/gateway_client.ts";
import { RunningProcess } from "../support/running_process.ts";
import { ServerProcess } from "../support/server_process.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { isLongRun } from "../support/share.ts";

const checkout: string = resolve(fileURLToPath(import.meta.url), "../../..");

/** Runs a saved command outside the checkout, and checks a put, a get and a clean shutdown. */
function withSavedCommand(
  name: string,
  check: (url: string, etcdUrl: string) => Promise<void>,
): Promise<void> {
  return withFolder(async (folder) => {
    const command = Deno.readTextFileSync(`${checkout}/tests/compat/commands/${name}.txt`);
    const [port, peerPort, threadPort, etcdPort] = freePorts(4).map(String);
    const [data, archive] = [`${folder}/data`, `${folder}/archive`];
    for (const path of [data, archive]) Deno.mkdirSync(path, { mode: 0o700 });
    const searchPath = `${dirname(Deno.execPath())}:${Deno.env.get("PATH")}`;
    const server = await ServerProcess.whenReady(
      new RunningProcess(["-uc", `exec ${command}`], {
        program: "sh",
        environment: {
          PATH: searchPath,
          ANKYLO_HTTP_WORKERS_ALWAYS: "true",
          checkout,
          data,
          archive,
          port,
          peerPort,
          threadPort,
          etcdPort,
        },
        directory: folder,
        lineCountMax: Infinity,
      }),
    );
    const { url } = server;
    try {
      await request(`${url}/v1/kv/greeting`, { method: "PUT", body: "hello" });
      equal(await request(`${url}/v1/kv/greeting`), "hello");
      await check(url, `http://127.0.0.1:${etcdPort}`);
    } finally {
      const code = await server.stop();
      equal(code, 0, server.output);
      doesNotMatch(server.output, /Requires \w+ access|front_ended/);
    }
  });
}

async function request(url: string, init?: RequestInit): Promise<string> {
  const response = await fetch(url, init);
  const body = await response.text();
  ok(response.ok, body);
  return body;
}

Deno.test("a saved command serves through an HTTP worker", () =>
  withSavedCommand("http_worker", async (url) => {
    await untilHolds(async () =>
      match(await request(`${url}/metrics`), /^ankylo_thread_requests_total\{.*front.*\} [1-9]/m)
    );
  }));

Deno.test(
  "a saved command runs data threads and writes a backup",
  { ignore: !isLongRun },
  () =>
    withSavedCommand("data_threads", async (url) => {
      const output = async (...args: string[]) =>
        (await cli([...args, "--url", url, "-o", "json"])).stdout;
      await until("the second thread", async () => /"node1\.2"/.test(await output("members")));
      await until("a full backup", async () => /"full"/.test(await output("backup", "list")));
    }),
);

Deno.test(
  "a saved command serves etcd's API",
  { ignore: !isLongRun },
  () =>
    withSavedCommand("etcd", async (_, etcdUrl) => {
      const { kvs } = await new Gateway(etcdUrl).call("kv/range", { key: "greeting" });
      equal(kvs[0].value, "hello");
    }),
);
