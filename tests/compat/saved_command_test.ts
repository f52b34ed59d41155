/**
 * Operators save the output of `serve --print-command` in service files, so the permissions and flags that a release
 * printed must start the current code. `commands/` holds such output, with shell variables in place of paths and ports.
 * Never edit those files: a failure means that the code needs a permission that deployed commands do not grant.
 *
 * @module
 */
import { doesNotMatch, equal, match, ok } from "node:assert/strict";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { until, untilHolds } from "../cluster/cluster_life.ts";
import { freePorts } from "../support/free_ports.ts";
import { cli } from "../server/cli/harness.ts";
import { Gateway } from "../server/etcd/gateway_client.ts";
import { RunningProcess } from "../support/running_process.ts";
import { ServerProcess } from "../support/server_process.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { isLongRun, isSweep } from "../support/share.ts";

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

for (const release of ["ca9cb042", "bf0fbaca", "1197e045", "9159f226", "d7ca4cf5", "cbd86c57"]) {
  Deno.test(`a command printed by ${release} serves through an HTTP worker`, {
    // Later permissions include those of bf0fbaca.
    ignore: !isSweep && !["ca9cb042", "bf0fbaca"].includes(release),
  }, () =>
    withSavedCommand(`${release}_http_worker`, async (url) => {
      await untilHolds(async () =>
        match(await request(`${url}/metrics`), /^ankylo_thread_requests_total\{.*front.*\} [1-9]/m)
      );
    }));

  Deno.test({
    name: `a command printed by ${release} runs data threads and writes a backup`,
    ignore: !(release === "ca9cb042" ? isLongRun : isSweep),
    fn: () =>
      withSavedCommand(`${release}_data_threads`, async (url) => {
        const output = async (...args: string[]) =>
          (await cli([...args, "--url", url, "-o", "json"])).stdout;
        await until("the second thread", async () => /"node1\.2"/.test(await output("members")));
        await until("a full backup", async () => /"full"/.test(await output("backup", "list")));
      }),
  });
}

for (const release of ["9159f226", "d7ca4cf5", "cbd86c57"]) {
  Deno.test(
    `a command printed by ${release} serves etcd's API`,
    { ignore: !isLongRun },
    () =>
      withSavedCommand(`${release}_etcd`, async (_, etcdUrl) => {
        const { kvs } = await new Gateway(etcdUrl).call("kv/range", { key: "greeting" });
        equal(kvs[0].value, "hello");
      }),
  );
}
