/**
 * Real processes under overload that depends on the runtime's HTTP/2.
 *
 * @module
 */
import { doesNotMatch, equal, match, ok } from "node:assert/strict";
import { until } from "../bench/ankylo_node.ts";
import { residentMebibytes } from "../bench/process_meter.ts";
import { withServers } from "../support/server_process.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { ClusterProcesses } from "./cluster_processes.ts";

Deno.test(
  "2,000 large commits of Deno KV at once all complete, each once",
  { ignore: !isSweep },
  async () => {
    const directory = Deno.makeTempDirSync({ prefix: "ankylo_overload_" });
    const cluster = await ClusterProcesses.start({
      directory,
      nodeCount: 3,
      shardCount: 4,
      isDirect: true,
    });
    try {
      Deno.env.set("DENO_KV_ACCESS_TOKEN", "none");
      using kv = await Deno.openKv(`http://127.0.0.1:${cluster.nodes[0].setting.apiPort}`);
      const results = await Promise.all(Array.from({ length: 2_000 }, (_, at) => {
        const commit = kv.atomic().check({ key: [at, 0], versionstamp: null });
        // Up to 64 KiB the response begins early and cannot be shed. Larger commits are retried by Deno.
        const value = new Uint8Array(at % 2 === 0 ? 10_000 : 20_000);
        for (let part = 0; part < 4; part++) commit.set([at, part], value);
        return commit.commit();
      }));
      ok(results.every(({ ok }) => ok));
    } finally {
      await cluster.remove();
    }
  },
);

/** Sends 200 gets of `/v1/kv/a` on one HTTP/2 connection, and reads nothing. */
async function leaveUnread(port: number): Promise<Deno.Conn> {
  const text = (value: string) => [...new TextEncoder().encode(value)];
  // HPACK: GET, http, and literals for :path and :authority.
  const fields = [0x82, 0x86, 4, 8, ...text("/v1/kv/a"), 1, 9, ...text("localhost")];
  const bytes = [...text("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), 0, 0, 0, 4, 0, 0, 0, 0, 0];
  for (let id = 1; id < 400; id += 2) {
    bytes.push(0, 0, fields.length, 1, 5, 0, 0, id >> 8, id & 255, ...fields);
  }
  const connection = await Deno.connect({ hostname: "127.0.0.1", port });
  await connection.write(Uint8Array.from(bytes)).catch(() => {});
  return connection;
}

const connectionCount = 14;

for (const [fronts, limitMebibytes] of [["0", 512], ["2", 768]] as const) {
  Deno.test(
    `unread HTTP/2 responses disturb no other connection (${fronts} fronts)`,
    { ignore: !(fronts === "0" ? isLongRun : isSweep) },
    () =>
      withServers(
        [
          "--memory-limit",
          `${limitMebibytes}MiB`,
          "--http-workers-always",
          "--http-workers",
          fronts,
        ],
        async (start) => {
          const server = await start();
          const url = `${server.url}/v1/kv/a`;
          await (await fetch(url, { method: "PUT", body: new Uint8Array(400_000) })).text();
          using connections = new DisposableStack();
          const watch = await fetch(`${server.url}/v1/watch?key=last`);
          // Together they ask for more than the limit.
          for (let count = 0; count < connectionCount; count++) {
            connections.use(await leaveUnread(server.port));
          }
          await until("a response to every request", async () => {
            const metrics = await (await fetch(`${server.url}/metrics`)).text();
            const counts = metrics.matchAll(/^ankylo_http_requests_total.*"getKey".* (\d+)$/gm);
            return counts.reduce((sum, [, count]) => sum + Number(count), 0) >=
              connectionCount * 200;
          }, 200);
          let sizeBytes = 0;
          await until("a response", async () => {
            const response = await fetch(url).catch(() => undefined);
            sizeBytes = (await response?.bytes().catch(() => undefined))?.length ?? 0;
            return response?.ok === true && sizeBytes > 0;
          });
          equal(sizeBytes, 400_000);
          await until("a write", async () => {
            const response = await fetch(`${server.url}/v1/kv/last`, { method: "PUT", body: "1" });
            return (await response.text(), response.ok);
          });
          let text = "";
          for await (const more of watch.body?.pipeThrough(new TextDecoderStream()) ?? []) {
            if ((text += more).includes('"last"')) break;
          }
          match(text, /"last"/);
          doesNotMatch(server.output, /connections_dropped/);
          if (Deno.build.os !== "linux") return;
          const peak = residentMebibytes(server.pid, "VmHWM");
          ok(peak < limitMebibytes, `${peak} MiB`);
        },
      ),
  );
}
