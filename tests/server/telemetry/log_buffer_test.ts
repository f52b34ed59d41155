import { deepEqual, equal, ok } from "node:assert/strict";
import { LogBuffer } from "../../../server/telemetry/log_buffer.ts";
import { until } from "../../cluster/cluster_life.ts";
import { freePorts } from "../../support/free_ports.ts";
import { launcherFlags } from "../../support/command_process.ts";

const reportOf = (count: number): string => `dropped ${count}\n`;

/** Returns a buffer whose asynchronous writes wait for `resume`. They are partial. */
function stalledBuffer(): { buffer: LogBuffer; resume(): void; lines(): string[] } {
  const { promise: resumed, resolve: resume } = Promise.withResolvers<void>();
  let text = "";
  const writeSync = (bytes: Uint8Array): number => {
    text += new TextDecoder().decode(bytes.subarray(0, 777));
    return Math.min(777, bytes.length);
  };
  const buffer = new LogBuffer({
    writeInTime(bytes): boolean {
      text += new TextDecoder().decode(bytes);
      return true;
    },
    write: (bytes) => resumed.then(() => writeSync(bytes)),
  });
  return { buffer, resume, lines: () => text.split("\n").slice(0, -1) };
}

Deno.test("LogBuffer keeps the first lines of a stall in order, and counts the others", async () => {
  const { buffer, resume, lines } = stalledBuffer();
  const given = Array.from({ length: 5_000 }, (_, at) => `${at}`.padEnd(1_000));
  for (const line of given) await buffer.add(`${line}\n`, reportOf);
  await buffer.drain(0);
  resume();
  await buffer.drain(60_000);
  const keptCount = lines().length - 1;
  ok(keptCount > 1_000 && keptCount < 2_200);
  deepEqual(lines(), [...given.slice(0, keptCount), `dropped ${given.length - keptCount}`]);
  equal(buffer.droppedCount, given.length - keptCount);
});

Deno.test("LogBuffer.flushSync() writes its line although the buffer is full", () => {
  const { buffer, lines } = stalledBuffer();
  buffer.add(`${"x".repeat(2_000_000)}\n`, reportOf);
  buffer.add("lost\n", reportOf);
  buffer.flushSync("fatal\n");
  deepEqual(lines().slice(1), ["dropped 1", "fatal"]);
});

/** Runs a test with a node that has logged more than a pipe holds. Nobody reads its stderr. */
async function withStalledNode(
  test: (child: Deno.ChildProcess, url: string, folder: string) => Promise<void>,
  { flags = [], count = 400 }: { readonly flags?: readonly string[]; readonly count?: number } = {},
): Promise<void> {
  const folder = Deno.makeTempDirSync({ prefix: "ankylo_log_" });
  const address = `127.0.0.1:${freePorts(1)[0]}`;
  const url = `http://${address}`;
  const preload =
    `data:text/javascript,Deno.addSignalListener("SIGUSR2",()=>{throw Error("planted")})`;
  const child = new Deno.Command(Deno.execPath(), {
    args: [
      ...["run", "-A", launcherFlags, "--preload", preload, "server/main.ts", "serve"],
      ...["--data-dir", folder, "--listen", address, "--log-segment-size", "32MiB"],
      ...["--slow-request", "0s", "--audit", "writes", ...flags],
    ],
    stdout: "null",
    stderr: "piped",
  }).spawn();
  const statusOf = (path: string, init?: RequestInit): Promise<number> =>
    fetch(url + path, init).then(async (response) => (await response.bytes(), response.status));
  try {
    await until("the node", async () => await statusOf("/readyz").catch(() => 0) === 200);
    await Promise.all(Array.from({ length: 20 }, async (_, first) => {
      for (let at = first; at < count; at += 20) {
        const init = { method: "PUT", body: "x", signal: AbortSignal.timeout(60_000) };
        equal(await statusOf(`/v1/kv/${"k".repeat(1_000)}/${at}`, init), 200);
      }
    }));
    await test(child, url, folder);
  } finally {
    await Promise.try(() => child.kill("SIGKILL")).catch(() => {});
    await child.status;
    if (!child.stderr.locked) await child.stderr.cancel();
    Deno.removeSync(folder, { recursive: true });
  }
}

// Guarantee: SEC-4
Deno.test("a node whose log nobody reads serves, counts dropped lines, audits and stops", () =>
  withStalledNode(async (child, url, folder) => {
    const metrics = await (await fetch(`${url}/metrics`)).text();
    ok(
      Number(/^ankylo_process_dropped_log_lines_total\S* (\d+)$/m.exec(metrics)?.[1]) > 0,
      `${metrics.match(/.*dropped_log.*/g)}`,
    );
    child.kill("SIGTERM");
    equal((await child.status).code, 0);
    const audit = [...Deno.readDirSync(`${folder}/audit`)]
      .map(({ name }) => Deno.readTextFileSync(`${folder}/audit/${name}`)).join("");
    equal(audit.split("\n").filter((line) => line.includes("kkkkkkkk")).length, 2_000);
  }, {
    flags: [
      "--access-log",
      "--log-level",
      "debug",
      "--http-workers-always",
      "--http-workers",
      "1",
      "--data-threads",
      "2",
      "--peer-listen",
      `127.0.0.1:${freePorts(3)[0]}`,
    ],
    count: 2_000,
  }));

Deno.test("a fatal error ends a node whose log nobody reads", () =>
  withStalledNode(async (child) => {
    child.kill("SIGUSR2");
    equal((await child.status).code, 70);
  }));

Deno.test("a fatal error is written after the buffered lines, once the log is read again", () =>
  withStalledNode(async (child, url) => {
    child.kill("SIGUSR2");
    await until("the failure", () =>
      fetch(`${url}/healthz`, { signal: AbortSignal.timeout(300) })
        .then((response) => response.bytes()).then(() => false, () => true));
    const log = await new Response(child.stderr).text();
    equal((await child.status).code, 70);
    ok(log.length > 65_536, "the lines fit into the pipe");
    equal(log.match(/"operation":"putKey"/g)?.length, 400);
    ok(log.endsWith("ankylo: fatal: planted\n"), log.slice(-500));
  }));
