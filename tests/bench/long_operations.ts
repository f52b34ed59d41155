/**
 * Measures the operations that process all data, and verifies their results:
 *
 * ```sh
 * deno run -A tests/bench/long_operations.ts [--size 1GB] [--only count,export] [--folder DIR]
 * ```
 *
 * The operations are count, export, index, vacuum, backup (with a restore), replace and delete. Each
 * runs with the default I/O limits on a fresh clone of the data, which stays in `--folder` for later
 * runs. Allow three times `--size` of disk space. Compare two sizes: time should grow at most
 * linearly, and peak memory hardly at all.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { comes } from "./ankylo_node.ts";
import {
  cloneFolder,
  documentKey,
  documentSizeBytes,
  groupCount,
  prepareFolder,
} from "./large_folder.ts";
import { type MeteredNode, MeteredProcesses } from "./metered_processes.ts";

/** The context of one operation. */
interface Trial {
  readonly keyCount: number;
  /** A scratch directory. */
  readonly directory: string;
  readonly processes: MeteredProcesses;
  /** Starts a node on a clone of the data. */
  start(...flags: string[]): Promise<MeteredNode>;
  measure(name: string, work: () => Promise<unknown>): Promise<void>;
}

const waitMsMax = 4 * 3_600_000;
const pollMs = 500;

const operations: Readonly<Record<string, (trial: Trial) => Promise<void>>> = {
  async count({ start, measure, processes, keyCount }) {
    const node = await start();
    await measure("count", async () => {
      equal((await processes.cli(["list", "k/", "--count", ...at(node)])).count, keyCount);
    });
    await measure("count over HTTP", async () => equal(await countOf(node), keyCount));
  },

  async export({ start, measure, processes, keyCount }) {
    const node = await start();
    await measure("export", async () => {
      const { lineCount, sizeBytes } = await processes.cli(["export", "k/", ...at(node)], sizeOf);
      equal(lineCount, keyCount);
      ok(sizeBytes > keyCount * documentSizeBytes);
    });
  },

  async index({ start, measure, processes, keyCount }) {
    const node = await start();
    const create = ["index", "create", "k/", "group", ...at(node)];
    await measure("index build", () => processes.cli(create));
    for (const group of [0, groupCount - 1]) {
      equal(await countOf(node, `&index=group&where=group=${group}`), keyCount / groupCount);
    }
  },

  /** Every thousandth key is deleted first, so every table must be rewritten. */
  async vacuum({ start, measure, processes, keyCount }) {
    const node = await start("--retention", "0s", "--autovacuum", "false");
    const deletes = Array.from(
      { length: keyCount / 1_000 },
      (_, index) => ({ op: "delete", key: documentKey(index * 1_000) }),
    );
    for (let index = 0; index < deletes.length; index += 1_000) {
      await node.api.batch(deletes.slice(index, index + 1_000));
    }
    await measure("vacuum", async () => {
      const { droppedBytes } = await processes.cli(["vacuum", ...at(node)]);
      ok(droppedBytes >= deletes.length * documentSizeBytes);
    });
    equal(await countOf(node), keyCount - deletes.length);
  },

  async backup({ start, measure, processes, keyCount, directory }) {
    const archive = `file://${directory}/archive`;
    // The first full backup starts by itself, and is then read back.
    const node = await start("--archive", archive);
    await measure("backup", () => logged(node, /archive_job_done.*"full"/));
    await measure("backup verification", () => logged(node, /archive_job_done.*"verify"/));
    await processes.stop();
    const target = `${directory}/restored`;
    const restore = ["restore", "--from", archive, "--to", "latest", "--data-dir", target];
    await measure("restore", () => processes.cli(restore));
    equal(await countOf(await processes.start(target)), keyCount);
  },

  /** A new node takes the place of the only one, while a client writes up to 4 MB a second. */
  async replace({ start, measure, processes, keyCount, directory }) {
    const old = await start();
    const flags = ["--name", "new", "--join", old.peerAddress];
    const node = processes.launch(`${directory}/new`, flags);
    const value = "x".repeat(10_000);
    const writes = Array.from({ length: 200 }, (_, key) => ({ op: "set", key: `w/${key}`, value }));
    await measure("replace a node", async () => {
      const isVoter = async () => {
        await old.api.batch(writes);
        const { members } = await old.api.json<{ members: Record<string, unknown>[] }>(
          "GET",
          "/v1/cluster",
        );
        return members.some(({ name, state }) => name === "new" && state === "voter");
      };
      ok(await comes(isVoter, waitMsMax, pollMs));
      equal((await node.api.send("GET", "/v1/kv/w/0")).body, value);
    });
    await processes.cli(["remove", "bench", ...at(node)]);
    equal(await countOf(node), keyCount);
  },

  async delete({ start, measure, processes, keyCount }) {
    const node = await start();
    await measure("prefix delete", async () => {
      const { deleted } = await processes.cli(["del", "--prefix", "k/", "--yes", ...at(node)]);
      equal(deleted, keyCount);
    });
    equal((await processes.cli(["list", "k/", "--count", ...at(node)])).count, 0);
  },
};

function at({ api }: MeteredNode): string[] {
  return ["--url", api.url];
}

async function countOf({ api }: MeteredNode, query = ""): Promise<number> {
  return (await api.json<{ count: number }>("GET", `/v1/kv?prefix=k/&count_only${query}`)).count;
}

/** Waits for a log line of an archive job. */
async function logged({ process: { lines } }: MeteredNode, pattern: RegExp): Promise<void> {
  const endMs = performance.now() + waitMsMax;
  while (!lines.some((line) => pattern.test(line))) {
    ok(performance.now() < endMs && !lines.some((line) => line.includes("backup_failed")));
    await sleep(pollMs);
  }
}

async function sizeOf(
  output: ReadableStream<Uint8Array>,
): Promise<{ lineCount: number; sizeBytes: number }> {
  let [lineCount, sizeBytes] = [0, 0];
  for await (const chunk of output) {
    sizeBytes += chunk.length;
    for (let at = chunk.indexOf(10); at >= 0; at = chunk.indexOf(10, at + 1)) lineCount++;
  }
  return { lineCount, sizeBytes };
}

function print(text: string): void {
  Deno.stdout.writeSync(new TextEncoder().encode(`${text}\n`));
}

/** Runs one operation, and prints a line for each measurement. */
async function runOperation(
  operation: string,
  { prepared, keyCount }: { readonly prepared: string; readonly keyCount: number },
): Promise<void> {
  const directory = Deno.makeTempDirSync({ dir: resolve(prepared, ".."), prefix: "trial_" });
  const processes = new MeteredProcesses();
  try {
    await operations[operation]({
      ...{ keyCount, directory, processes },
      start(...flags) {
        cloneFolder(prepared, `${directory}/data`);
        return processes.start(`${directory}/data`, ["--name", "bench", ...flags]);
      },
      async measure(name, work) {
        const figures = Object.entries(await processes.measure(work));
        print(
          `${name}: ${figures.map(([unit, value]) => `${value.toFixed(1)} ${unit}`).join(", ")}`,
        );
      },
    });
  } catch (error) {
    print(`${operation} failed: ${error}\n${processes.logs}`);
    Deno.exitCode = 1;
  } finally {
    await processes.stop();
    Deno.removeSync(directory, { recursive: true });
  }
}

if (import.meta.main) {
  const names = Object.keys(operations);
  const { size, only, folder } = parseArgs({
    args: Deno.args,
    options: {
      size: { type: "string", default: "1GB" },
      only: { type: "string", default: names.join() },
      folder: { type: "string", default: ".tmp/long_operations" },
    },
  }).values;
  const [, amount, unit] = /^([1-9]\d*)([MG])B$/.exec(size) ?? [];
  ok(amount, "--size must be a whole number of MB or GB, such as 10GB");
  const chosen = only.split(",");
  ok(chosen.every((name) => names.includes(name)), `--only accepts ${names.join(", ")}`);
  const keyCount = Number(amount) * (unit === "G" ? 1e9 : 1e6) / documentSizeBytes;
  const prepared = resolve(folder, size);
  Deno.mkdirSync(folder, { recursive: true });
  await prepareFolder(prepared, keyCount);
  print(`${keyCount} keys in ${prepared}`);
  for (const operation of chosen) await runOperation(operation, { prepared, keyCount });
}
