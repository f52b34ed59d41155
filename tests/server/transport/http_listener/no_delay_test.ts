/**
 * HTTPS connections have `TCP_NODELAY`, in real processes with narrow permissions.
 *
 * @module
 */
import { doesNotMatch, equal, notEqual, ok } from "node:assert/strict";
import { until } from "../../../cluster/cluster_life.ts";
import { certificates, hasOpenssl } from "../../../support/certificates.ts";
import { folderPermissions, launcherFlags } from "../../../support/command_process.ts";
import { RunningProcess } from "../../../support/running_process.ts";
import { isLongRun } from "../../../support/share.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

interface Report {
  sockets: { port: number; hasNoDelay: boolean }[];
  ffi: string;
}

const ignore = !isLongRun || !hasOpenssl || Deno.build.os !== "linux";

for (const workers of [0, 2]) {
  const name = `HTTPS has TCP_NODELAY with ${workers} workers, also after a certificate's renewal`;
  Deno.test({ name, ignore }, () =>
    withFolder(async (folder) => {
      const ca = await issue(folder, "old");
      const preload = ["--preload", "./tests/server/transport/http_listener/socket_report.ts"];
      await using node = start(folder, workers, ["--allow-ffi", ...preload]);
      await untilNoDelay(node, ca);
      const renewed = await issue(folder, "new");
      node.signal("SIGHUP");
      await untilLogged(node, /"tls":true/);
      await untilNoDelay(node, renewed);
      notEqual((await reportOf(node)).ffi, "granted");
      doesNotMatch(node.lines.join(), /tls_responses_delayed/);
    }));
}

Deno.test(
  { name: "a node without --allow-ffi serves HTTPS, and warns", ignore },
  () =>
    withFolder(async (folder) => {
      using client = Deno.createHttpClient({ caCerts: [await issue(folder, "old")] });
      await using node = start(folder, 0, []);
      equal(await statusOf(node, client), 404);
      await untilLogged(node, /tls_responses_delayed.*--allow-ffi/);
    }),
);

function start(folder: string, workers: number, denoFlags: string[]) {
  return new RunningProcess([
    ...["run", launcherFlags, "--no-prompt", ...folderPermissions(folder), ...denoFlags],
    ...[
      "server/main.ts",
      "serve",
      "--data-dir",
      `${folder}/data`,
      `--http-workers=${workers}`,
      "--http-workers-always",
    ],
    ...["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"],
    ...["--tls-cert", `${folder}/cert`, "--tls-key", `${folder}/key`],
  ]);
}

async function issue(folder: string, name: string) {
  const { cert, key, ca } = await certificates(name, "IP:127.0.0.1");
  Deno.writeTextFileSync(`${folder}/cert`, cert);
  Deno.writeTextFileSync(`${folder}/key`, key, { mode: 0o600 });
  return ca;
}

async function urlOf(node: RunningProcess) {
  const line = await node.ready;
  ok(line !== undefined, node.lines.join("\n"));
  return new URL("/v1/kv/absent", line.slice("ready ".length));
}

async function statusOf(node: RunningProcess, client: Deno.HttpClient) {
  const response = await fetch(await urlOf(node), { client });
  await response.bytes();
  return response.status;
}

function untilLogged(node: RunningProcess, pattern: RegExp) {
  return until(pattern.source, () => Promise.resolve(pattern.test(node.lines.join("\n"))));
}

async function reportOf(node: RunningProcess): Promise<Report> {
  const { length } = node.lines;
  const find = () => node.lines.slice(length).find((line) => line.startsWith('{"sockets"'));
  node.signal("SIGUSR2");
  await until("the report", () => Promise.resolve(find() !== undefined));
  return JSON.parse(find() ?? "");
}

/** Connects, and waits until the connection and all listening sockets of the port have the option. */
async function untilNoDelay(node: RunningProcess, ca: string) {
  const port = Number((await urlOf(node)).port);
  using client = Deno.createHttpClient({ caCerts: [ca] });
  await until("a response", async () => await statusOf(node, client).catch(() => 0) === 404);
  await until("TCP_NODELAY", async () => {
    const sockets = (await reportOf(node)).sockets.filter((socket) => socket.port === port);
    return sockets.length >= 2 && sockets.every(({ hasNoDelay }) => hasNoDelay);
  });
}
