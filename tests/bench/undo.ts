/**
 * Measures the time and the peak memory of `ankylo undo` after a large range delete. It needs Linux.
 *
 * `deno run -A --no-check --lock=deno.lock tests/bench/undo.ts [KEYS] [retained|archive]`
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { stdout } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { commandFlags, runCommand } from "../support/command_process.ts";
import { ServerProcess } from "../support/server_process.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { cpuSeconds, residentMebibytes } from "./process_meter.ts";

const [countText = "1000000", source = "retained"] = Deno.args;
const keyCount = Number(countText);
const keysPerTransaction = 5_000;

await withFolder(async (folder) => {
  const flags = source === "archive"
    ? ["--archive", `file://${folder}/archive`, "--retention", "1s"]
    : ["--retention", "1h"];
  const server = await ServerProcess.start({
    dataDirectory: `${folder}/data`,
    arguments: flags,
    denoFlags: ["-A"],
  });
  try {
    while (source === "archive" && !server.output.includes('"protected"')) await sleep(100);
    const since = await fill(server.url);
    await runCommand("del", "--prefix", "user/", "--yes", "--url", server.url);
    while (source === "archive" && await isRetained(server.url, since)) await sleep(1_000);
    await measure(["undo", "--prefix", "user/", "--since", since, "--yes", "--url", server.url]);
    const counted = await runCommand("list", "user/", "--count", "-o", "json", "--url", server.url);
    equal(JSON.parse(counted).count, keyCount);
  } finally {
    await server.stop();
  }
});

/** Returns the versionstamp of the last write. */
async function fill(url: string): Promise<string> {
  let versionstamp = "";
  for (let start = 0; start < keyCount; start += keysPerTransaction) {
    const mutations = Array.from(
      { length: Math.min(keysPerTransaction, keyCount - start) },
      (_, at) => ({ op: "set", key: `user/${start + at}`, value: `${at}`.padEnd(100, "x") }),
    );
    const response = await fetch(`${url}/v1/txn`, {
      method: "POST",
      headers: { "content-type": "application/json", "ankylo-timeout": "60s" },
      body: JSON.stringify({ mutations }),
    });
    equal(response.status, 200);
    ({ versionstamp } = await response.json());
  }
  return versionstamp;
}

async function isRetained(url: string, versionstamp: string): Promise<boolean> {
  return (await fetch(`${url}/v1/kv/user/0?at=${versionstamp}`, { method: "HEAD" })).ok;
}

async function measure(words: readonly string[]): Promise<void> {
  const args = ["run", ...commandFlags, "--no-check", "-A", "server/main.ts", ...words];
  const startMs = performance.now();
  const child = new Deno.Command(Deno.execPath(), { args, stdin: "null" }).spawn();
  let [peakMebibytes, seconds] = [0, 0];
  while (await Promise.race([child.status, sleep(100)]) === undefined) {
    try {
      peakMebibytes = residentMebibytes(child.pid, "VmHWM") || peakMebibytes;
      seconds = cpuSeconds(child.pid);
    } catch {
      // The process has just ended.
    }
  }
  equal((await child.status).code, 0);
  const took = ((performance.now() - startMs) / 1_000).toFixed(1);
  stdout.write(
    `${keyCount} keys: ${took} s, ${seconds} s of CPU, peak ${peakMebibytes.toFixed(0)} MiB\n`,
  );
}
