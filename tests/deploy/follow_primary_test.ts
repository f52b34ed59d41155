/**
 * Follows a switchover between real nodes with the CLI, with etcdctl and through HAProxy.
 *
 * @module
 */
import { equal, match } from "node:assert/strict";
import { until } from "../cluster/cluster_life.ts";
import { cli, smallNode } from "../server/cli/harness.ts";
import { createServer, readConfig } from "../../server/mod.ts";
import { freePorts } from "../support/free_ports.ts";
import { canUse, startListening, untilPasses } from "../support/installed_programs.ts";
import { isLongRun } from "../support/share.ts";

async function ankylo(url: string, ...args: string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await cli([...args, "--url", url]);
  equal(exitCode, 0, stderr);
  return stdout;
}

async function etcdctl(ports: readonly number[], ...args: string[]): Promise<string> {
  const endpoints = ports.map((port) => `127.0.0.1:${port}`).join();
  const { stdout, stderr, success } = await new Deno.Command("etcdctl", {
    args: ["--endpoints", endpoints, "--command-timeout", "60s", "--dial-timeout", "60s", ...args],
  }).output();
  return new TextDecoder().decode(success ? stdout : stderr).trim();
}

// Guarantee: CON-11
Deno.test("the CLI, etcdctl and HAProxy follow the primary, with HTTP workers", {
  ignore: !isLongRun || !canUse("haproxy") || !canUse("etcdctl"),
  sanitizeOps: false,
  sanitizeResources: false,
}, async () => {
  await using stack = new AsyncDisposableStack();
  const folder = Deno.makeTempDirSync({ prefix: "ankylo_primary_" });
  stack.defer(() => Deno.removeSync(folder, { recursive: true }));
  const archive = `file://${folder}/archive`;
  const [proxyPort, proxyEtcdPort, ...etcdPorts] = freePorts(4);
  const start = async (at: number, more: object): Promise<string> => {
    const addresses = { listen: "127.0.0.1:0", etcdListen: `127.0.0.1:${etcdPorts[at]}` };
    const flags = {
      ...smallNode,
      ...addresses,
      dataDir: `${folder}/${at}`,
      httpWorkersAlways: true,
      httpWorkers: "2",
      logLevel: "error",
      ...more,
    };
    const server = createServer({ config: readConfig({ flags }) });
    stack.defer(() => server.stop());
    await server.start();
    return server.url;
  };
  const east = await start(0, { archive });
  await ankylo(east, "put", "k", "first");
  await ankylo(east, "backup", "full");
  const west = await start(1, { follow: archive });
  await until(
    "the standby",
    async () => (await cli(["get", "k", "--max-staleness", "any", "--url", west])).exitCode === 0,
  );
  const listening = [
    "--listen",
    `127.0.0.1:${proxyPort}`,
    "--etcd-listen",
    `127.0.0.1:${proxyEtcdPort}`,
  ];
  await untilPasses(async () => {
    const file = await ankylo(`${east},${west}`, "gen", "haproxy", ...listening);
    for (const port of etcdPorts) match(file, new RegExp(`:${port} `));
    Deno.writeTextFileSync(`${folder}/cfg`, file);
  });
  stack.use(await startListening(["haproxy", "-db", "-f", `${folder}/cfg`], proxyPort));

  const check = async (primary: string, other: string, round: string): Promise<void> => {
    const [both, proxy] = [`${other},${primary}`, `http://127.0.0.1:${proxyPort}`];
    await untilPasses(async () => void await ankylo(proxy, "put", "k", "proxied"));
    await ankylo(both, "put", "k", round);
    for (const url of [both, proxy, proxy]) equal((await ankylo(url, "get", "k")).trim(), round);
    await ankylo(both, "quota", "set", `${round}/`, "1MiB");
    match(await ankylo(primary, "quota"), new RegExp(round));
    // A lock takes a lease, a transaction and a delete, which go to the endpoints in turn.
    equal(await etcdctl(etcdPorts, "lock", "l", "echo", "held"), "held");
    equal(await etcdctl(etcdPorts, "get", "k", "--print-value-only"), round);
    await untilPasses(async () =>
      equal(await etcdctl([proxyEtcdPort], "get", "k", "--print-value-only"), round)
    );
    await Promise.all(Array.from({ length: 12 }, async () => {
      const response = await fetch(`${other}/v1/kv/k?consistency=eventual`);
      await response.bytes();
      equal(response.headers.get("ankylo-role"), "standby");
      equal(response.status, 200);
    }));
  };
  await ankylo(west, "standby", "pause");
  await check(east, west, "before");
  equal((await ankylo(`${west},${west}`, "get", "k", "--max-staleness", "any")).trim(), "first");
  await ankylo(west, "standby", "resume");
  const written = await fetch(`${east}/v1/kv/k`, { method: "PUT", body: "session" });
  const headers = {
    "ankylo-session": (await written.json()).versionstamp,
    "ankylo-timeout": "60s",
  };
  for (
    const response of await Promise.all(
      [1, 2, 3, 4].map(() => fetch(`${west}/v1/kv/k?consistency=eventual`, { headers })),
    )
  ) {
    equal(await response.text(), "session");
  }
  await ankylo(east, "switchover", "--to", west, "--yes");
  await check(west, east, "after");

  // HAProxy's probes lag only briefly. This proxy always sends the first requests to the former primary.
  let requestCount = 0;
  const lagging = stack.use(
    Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
      const { pathname, search } = new URL(request.url);
      const headers = [...request.headers, ["prefer", "role=primary"]];
      return fetch((++requestCount <= 3 ? east : west) + pathname + search, { headers });
    }),
  );
  equal(
    (await ankylo(`http://127.0.0.1:${lagging.addr.port}`, "get", "k")).trim(),
    "after",
  );
});
