/**
 * A process in which somebody else takes all file descriptors that it can get.
 *
 * @module
 */
import * as fs from "node:fs";
import { deepEqual, equal, throws } from "node:assert/strict";
import { DenoDisk, DescriptorReserve, hasRoomForThread } from "../../../storage/env/mod.ts";

const root = Deno.makeTempDirSync();
const taken: number[] = [];

function takeAll(): void {
  try {
    for (;;) taken.push(fs.openSync("/", "r"));
  } catch {
    // No more are left.
  }
}

// Without a listener, the runtime sets up signal handling after half a second, and panics if no descriptor is free.
Deno.addSignalListener("SIGHUP", () => {});

const reserve = new DescriptorReserve(8);
equal(reserve.fill(`${root}/none`), true, "a missing folder is no shortage");
equal(reserve.fill(root), true);
equal(hasRoomForThread(root), true);
takeAll();
equal(reserve.fill(root), false);
equal(hasRoomForThread(root), false);

throws(() => new DenoDisk().open(`${root}/a`, "create"), { code: "io" });
const disk = new DenoDisk(reserve);
const files = ["a", "b", "c"].map((name) => {
  const file = disk.open(`${root}/${name}`, "create");
  takeAll();
  return file;
});
let robberyCount = 2;
const giveOne = reserve.giveOne.bind(reserve);
reserve.giveOne = () => {
  const isGiven = giveOne();
  // Another thread is faster.
  if (robberyCount-- > 0) takeAll();
  return isGiven;
};
files.push(disk.open(`${root}/d`, "create"));
equal(reserve.release(), true, "each file has taken one");
for (const file of files) file.close();

takeAll();
const order: string[] = [];
const syncing = disk.syncDirectory(root).then(() => order.push("synced"));
await new Promise((resolve) => setTimeout(resolve, 50));
order.push("freed");
for (const descriptor of taken) fs.closeSync(descriptor);
await syncing;
deepEqual(order, ["freed", "synced"]);
equal(reserve.fill(root), true);
reserve.release();
Deno.removeSync(root, { recursive: true });
