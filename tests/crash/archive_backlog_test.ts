/**
 * Much log, and little memory: real processes ship a backlog, and restore a week.
 *
 * The backlog has 8 GiB. That takes minutes, and three times as much disk, so only the sweep runs it.
 * `ANKYLO_TEST_BACKLOG_MIB=1024` runs both tests at once, with that size, and prints the figures.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { randomFillSync } from "node:crypto";
import { crc32 } from "node:zlib";
import { DenoDisk } from "../../storage/env/mod.ts";
import { RunningProcess } from "../support/running_process.ts";
import { ServerProcess } from "../support/server_process.ts";
import { HandArchive, write } from "../server/backup/hand_archive.ts";
import { isSweep, isWholeRun } from "../support/share.ts";

const mebibyte = 1_048_576;
const backlogMib = Number(Deno.env.get("ANKYLO_TEST_BACKLOG_MIB") ?? 0);
const valueSizeBytes = mebibyte / 4;
/** The runtime, the default memtables and block cache, a few objects on their way, and their garbage. */
const residentMibMax = 768;

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Returns the most memory that a process has had resident, in MiB; 0 once it is gone. */
function peakMib(pid: number): number {
  try {
    const status = Deno.readTextFileSync(`/proc/${pid}/status`);
    return Number(/^VmHWM:\s+(\d+) kB$/m.exec(status)?.[1] ?? 0) / 1_024;
  } catch {
    return 0;
  }
}

/** Sends a request until the node has room for it. */
async function send(
  server: ServerProcess,
  path: string,
  init: RequestInit = {},
): Promise<Uint8Array> {
  for (;;) {
    const response = await fetch(server.url + path, init);
    const bytes = await response.bytes();
    if (response.ok) return bytes;
    const isPassing = [404, 409, 422, 429, 503, 504].includes(response.status) &&
      init.method !== undefined;
    ok(isPassing, `${path}: ${response.status} ${new TextDecoder().decode(bytes)}`);
    await sleep(100);
  }
}

/** A folder with an archive, and with the data folders of nodes. */
class Site implements AsyncDisposable {
  readonly base = Deno.makeTempDirSync({ prefix: "ankylo_backlog_" });
  readonly archive = `${this.base}/archive`;
  #server: ServerProcess | undefined;

  /** Starts a node, in place of the one before. */
  async start(name: string, ...more: string[]): Promise<ServerProcess> {
    await this.#server?.kill();
    const flags = ["--data-dir", `${this.base}/${name}`, ...more];
    return this.#server = await ServerProcess.start({ dataDirectory: this.base, arguments: flags });
  }

  /** Restores a moment, and starts a node on it. Returns the node, and the memory that the restore took. */
  async restore(to: string): Promise<{ server: ServerProcess; residentMib: number }> {
    const flags = [
      "--from",
      `file://${this.archive}`,
      "--to",
      to,
      "--data-dir",
      `${this.base}/restored`,
    ];
    const restore = new RunningProcess([
      "run",
      "-A",
      "--no-check",
      "server/main.ts",
      "restore",
      ...flags,
    ]);
    let residentMib = 0;
    const timer = setInterval(() => residentMib = Math.max(residentMib, peakMib(restore.pid)), 20);
    const code = await restore.ended;
    clearInterval(timer);
    equal(code, 0, restore.lines.join("\n"));
    return { server: await this.start("restored"), residentMib };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server?.kill();
    Deno.removeSync(this.base, { recursive: true });
  }
}

function checkMemory(what: string, residentMib: number): void {
  const figure = `${what}: ${Math.round(residentMib)} MiB\n`;
  if (backlogMib > 0) Deno.stdout.writeSync(new TextEncoder().encode(figure));
  ok(residentMib > 0 && residentMib < residentMibMax, `${what} took ${residentMib} MiB`);
}

Deno.test("a backlog that is larger than the node's memory is shipped and restored", {
  ignore: !isWholeRun && backlogMib === 0,
}, async () => {
  await using site = new Site();
  const sizeMib = backlogMib || 8_192;
  // The test counts backups, and the default schedule would add one to a run that spans 03:00.
  const archive = `file://${site.archive}?full=never&incremental=never`;
  const flags = ["--archive", archive, "--archive-backlog", `${sizeMib + 512}MiB`];
  const server = await site.start("first", ...flags);
  await send(server, "/v1/admin/restore-points?name=before", { method: "POST" });
  // As a disk that is not mounted.
  Deno.renameSync(site.archive, `${site.archive}-away`);
  const checksums = new Map<string, number>();
  const body = new Uint8Array(valueSizeBytes);
  for (let count = 0; count < sizeMib * mebibyte / valueSizeBytes; count++) {
    const path = `/v1/kv/${String(count).padStart(8, "0")}`;
    await send(server, path, { method: "PUT", body: randomFillSync(body) });
    checksums.set(path, crc32(body));
  }
  Deno.renameSync(`${site.archive}-away`, site.archive);
  await send(server, "/v1/admin/restore-points?name=after", { method: "POST" });
  checkMemory("the node", peakMib(server.pid));
  const [past] = [...Deno.readDirSync(site.archive)].filter(({ name }) => /^\d{8}T/.test(name));
  equal([...Deno.readDirSync(`${site.archive}/${past.name}/backup`)].length, 1, "all came as log");
  await server.kill();
  Deno.removeSync(`${site.base}/first`, { recursive: true });

  const restored = await site.restore("after");
  checkMemory("the restore", restored.residentMib);
  for (const [path, checksum] of checksums) {
    equal(crc32(await send(restored.server, path)), checksum, path);
  }
});

Deno.test("a week of log, in a piece for each minute, is restored in little memory", {
  ignore: !isSweep && backlogMib === 0,
}, async () => {
  await using site = new Site();
  const minute = 60_000_000;
  const minuteCount = 7 * 24 * 60;
  const start = Date.now() * 1_000 - minuteCount * minute;
  const archive = new HandArchive({ disk: new DenoDisk(), directory: site.base });
  await archive.full([], start);
  const texts = new Map<string, string>();
  for (let at = 0; at < minuteCount; at++) {
    const from = start + at * minute;
    const writes = Array.from({ length: 10 }, (_, place) => {
      const key = `k${(at * 10 + place) * 7 % 1_000}`;
      texts.set(key, `${at} ${place}`);
      return write(key, from + 1 + place, texts.get(key));
    });
    await archive.log(writes, from, from + minute);
  }
  const { server, residentMib } = await site.restore("latest");
  checkMemory("the restore of a week", residentMib);
  const { entries } = JSON.parse(new TextDecoder().decode(await send(server, "/v1/kv?limit=1000")));
  deepEqual(new Map(entries.map(({ key, value }: Record<string, string>) => [key, value])), texts);
});
