/**
 * Faults of the clock, the disk and the fronts of a real node, loaded before it by `deno run --preload`.
 *
 * They stand in a file beside the data folder, so they outlast the process. The thread of compactions has none.
 *
 * @module
 */
import { DenoDisk, DiskError, type DiskFile } from "../../storage/env/mod.ts";
import type { HostFaults } from "./node_process.ts";

const lookMs = 50;
const dataDirectory = Deno.args[Deno.args.indexOf("--data-dir") + 1];
let faults: HostFaults = {};

function look(): void {
  faults = JSON.parse(Deno.readTextFileSync(`${dataDirectory}.faults`));
}

/** Lets no file grow on a full disk. */
function checkRoom(file: DiskFile, end: number): void {
  if (!faults.isDiskFull || end <= file.sizeBytes()) return;
  throw new DiskError("disk_full", `Cannot write ${file.path}: there is no room`);
}

look();
Deno.unrefTimer(setInterval(look, lookMs));

const { now } = Date;
Date.now = () => now() + (faults.clockOffsetMs ?? 0);

const { open, freeSpaceBytes } = DenoDisk.prototype;
DenoDisk.prototype.freeSpaceBytes = function (directory) {
  return faults.isDiskFull ? 0 : freeSpaceBytes.call(this, directory);
};
DenoDisk.prototype.open = function (path, mode) {
  const file = open.call(this, path, mode);
  if (!path.startsWith(`${dataDirectory}/`)) return file;
  const { write, writeSync, sync } = file;
  file.writeSync = (source, position) => {
    checkRoom(file, position + source.length);
    writeSync.call(file, source, position);
  };
  file.write = async (source, position) => {
    checkRoom(file, position + source.length);
    await write.call(file, source, position);
  };
  file.sync = async () => {
    await sync.call(file);
    if (faults.syncMs) await new Promise((resolve) => setTimeout(resolve, faults.syncMs));
  };
  return file;
};

const fronts: Worker[] = [];
let endedAtMs = -Infinity;
globalThis.Worker = class extends Worker {
  constructor(module: string | URL, options?: WorkerOptions) {
    const isData = String(module).endsWith("/data_worker.ts");
    super(isData ? new URL("shimmed_data_worker.ts", import.meta.url) : module, options);
    if (options?.name?.startsWith("front")) fronts.push(this);
  }
};
Deno.unrefTimer(setInterval(() => {
  const { frontLifeMs } = faults;
  if (frontLifeMs === undefined || performance.now() - endedAtMs < frontLifeMs) return;
  endedAtMs = performance.now();
  const front = fronts.shift();
  front?.terminate();
  front?.dispatchEvent(new ErrorEvent("error", { message: "a test has ended it" }));
}, lookMs));
