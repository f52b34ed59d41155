import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { crc32 } from "node:zlib";
import {
  openClaim,
  openIdentity,
  readIdentity,
  readRemoval,
  writeIdentity,
  writeRemoval,
} from "../../../../sharding/cluster/directory/identity.ts";
import { SeededRandom, silentLogger } from "../../../../storage/env/mod.ts";
import { StorageError } from "../../../../storage/mod.ts";
import { crashed } from "../../../sim/disk/disk_damage.ts";
import { DiskImage } from "../../../sim/disk/disk_image.ts";
import { SimDisk } from "../../../sim/disk/sim_disk.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";

const directory = "/data";

function emptyDisk(): MemoryDisk {
  const disk = new MemoryDisk();
  disk.createDirectory(directory);
  return disk;
}

function open(disk: MemoryDisk, nodeName: string, events: string[] = []) {
  const logger = { log: (_level: string, event: string) => void events.push(event) };
  return openIdentity({ disk, random: new SeededRandom(7), logger, directory, nodeName });
}

function readBytes(disk: MemoryDisk): Uint8Array {
  const file = disk.open(`${directory}/NODE`, "read");
  const bytes = new Uint8Array(file.sizeBytes());
  file.readSync(bytes, 0);
  file.close();
  return bytes;
}

function writeBytes(disk: MemoryDisk, bytes: Uint8Array): void {
  const file = disk.open(`${directory}/NODE`, "create");
  file.writeSync(bytes, 0);
  file.close();
}

Deno.test("openIdentity() makes an identity once and finds it again", async () => {
  const disk = emptyDisk();
  const events: string[] = [];
  const made = await open(disk, "node1", events);
  equal(/^[0-9a-f]{32}$/.test(made.clusterId), true);
  deepEqual(await open(disk, "node1", events), made);
  deepEqual(events, ["node_created"]);
  deepEqual(disk.list(directory).map(({ name }) => name), ["NODE"]);
  equal(disk.openFileCount, 0);
});

Deno.test("openIdentity() lets a node take another name, and says so", async () => {
  const disk = emptyDisk();
  const events: string[] = [];
  const made = await open(disk, "node1", events);
  const [founder] = made.founders;
  const renamed = { ...made, nodeName: "other", founders: [{ ...founder, name: "other" }] };
  deepEqual(await open(disk, "other", events), renamed);
  deepEqual(readIdentity(disk, directory), renamed);
  deepEqual(events, ["node_created", "node_renamed"]);
});

Deno.test("openIdentity() refuses another name in a cluster of several", async () => {
  const disk = emptyDisk();
  const made = await open(disk, "node1");
  const [founder] = made.founders;
  const founders = [founder, { ...founder, nodeId: 2, name: "node2" }];
  await writeIdentity(disk, directory, { ...made, founders });
  await rejects(open(disk, "other"), { code: "io" });
  deepEqual((await open(disk, "node1")).founders, founders);
});

Deno.test("readIdentity() takes a folder of format 1 for a lone node's", () => {
  const disk = emptyDisk();
  const clusterId = "0123456789abcdef".repeat(2);
  const checksum = crc32(JSON.stringify([1, clusterId, "node1"])).toString(16).padStart(8, "0");
  const text = JSON.stringify({ format: 1, clusterId, nodeName: "node1", checksum });
  writeBytes(disk, new TextEncoder().encode(text));
  const identity = readIdentity(disk, directory);
  equal(identity?.clusterId, clusterId);
  deepEqual([identity.nodeId, identity.role, identity.isFounder], [1, "data", true]);
  deepEqual(identity.founders.map(({ name, nonce }) => [name, nonce]), [["node1", clusterId]]);
});

Deno.test("openClaim() keeps a nonce, through a loss of power that finds its name not durable", async () => {
  const disk = new SimDisk();
  disk.createDirectory(directory);
  await disk.syncDirectory("/");
  const config = {
    disk,
    random: new SeededRandom(7),
    logger: silentLogger,
    directory,
    nodeName: "node1",
  };
  const nonce = await openClaim(config);
  equal(/^[0-9a-f]{32}$/.test(nonce), true);
  const lost = {
    damage: { bytes: "dropped", names: "dropped" },
    random: new SeededRandom(1),
  } as const;
  // A process killed behind the renaming: the next one is told the nonce, and then power is lost.
  const follower = new DiskImage();
  const kept = new SimDisk(new DiskImage(), { keepChanges: true });
  kept.createDirectory(directory);
  await kept.syncDirectory("/");
  await openClaim({ ...config, disk: kept });
  for (const change of kept.changes) {
    follower.apply(change);
    if (change.kind === "rename") break;
  }
  const next = new SimDisk(follower.fork());
  const told = await openClaim({ ...config, disk: next });
  const after = new SimDisk(crashed(next.image, lost));
  equal(await openClaim({ ...config, disk: after }), told);
});

Deno.test("readRemoval() finds what was written of this identity, and of no other", async () => {
  const disk = emptyDisk();
  const identity = await open(disk, "a");
  equal(readRemoval(disk, directory, identity), undefined);
  await writeRemoval({ disk, directory }, identity, "gone");
  equal(readRemoval(disk, directory, identity), "gone");
  // The folder was made a cluster of its own since.
  equal(readRemoval(disk, directory, { ...identity, clusterId: "other" }), undefined);
});

Deno.test("readIdentity() finds none in a new folder, and misses a lost one", () => {
  const disk = emptyDisk();
  equal(readIdentity(disk, directory), undefined);
  disk.createDirectory(`${directory}/log`);
  throws(() => readIdentity(disk, directory), { code: "corruption" });
});

Deno.test("writeIdentity() takes the format of several shards only for them", async () => {
  const disk = emptyDisk();
  const plain = await open(disk, "node1");
  const text = () => new TextDecoder().decode(readBytes(disk));
  equal(text().startsWith('{"format":3,') && !text().includes("shardCount"), true);
  const identity = { ...plain, shardCount: 4, partition: { kind: "segments", count: 2 } } as const;
  await writeIdentity(disk, directory, identity);
  equal(text().startsWith('{"format":4,'), true);
  deepEqual(readIdentity(disk, directory), identity);
  writeBytes(disk, new TextEncoder().encode(text().replace('"shardCount":4', '"shardCount":5')));
  throws(() => readIdentity(disk, directory), { code: "corruption" });
});

Deno.test("readIdentity() refuses another format", async () => {
  const disk = emptyDisk();
  await open(disk, "node1");
  const text = new TextDecoder().decode(readBytes(disk)).replace('"format":3', '"format":8');
  writeBytes(disk, new TextEncoder().encode(text));
  throws(() => readIdentity(disk, directory), { code: "unsupported_format" });
});

Deno.test("readIdentity() detects every flipped bit and every cut, or finds it harmless", async () => {
  const disk = emptyDisk();
  const identity = await open(disk, "node1");
  const bytes = readBytes(disk);
  const refusesOrReads = (damaged: Uint8Array) => {
    writeBytes(disk, damaged);
    try {
      deepEqual(readIdentity(disk, directory), identity);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
    }
  };
  for (let at = 0; at < bytes.length; at++) {
    refusesOrReads(bytes.slice(0, at));
    for (let bit = 0; bit < 8; bit++) {
      const damaged = bytes.slice();
      damaged[at] ^= 1 << bit;
      refusesOrReads(damaged);
    }
  }
});

Deno.test("writeIdentity() takes format 6 only for a folder with placed shards", async () => {
  const disk = emptyDisk();
  const plain = await open(disk, "node1");
  const nodes = Array.from({ length: 100 }, (_, at) => at + 1);
  const placement = { nodes, holders: nodes, before: nodes, revision: 1 };
  const all = nodes.slice(0, 64).map((groupId) => ({ groupId, start: 0, end: 1, placement }));
  const held = { epoch: 1, serving: all, coming: [] };
  for (const [shards, format] of [[held, 5], [{ ...held, placed: all }, 6]] as const) {
    await writeIdentity(disk, directory, { ...plain, shards });
    equal(JSON.parse(new TextDecoder().decode(readBytes(disk))).format, format);
    deepEqual(readIdentity(disk, directory), { ...plain, shards });
  }
});
