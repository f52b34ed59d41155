import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import {
  checkFolderKeys,
  openFolderKeys,
} from "../../../../sharding/cluster/directory/folder_keys.ts";
import { isPlainFolder, writeText } from "../../../../sharding/cluster/directory/identity.ts";
import { checkDataFolder } from "../../../../server/node/lifecycle.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { filesOf } from "../../../compat/write_folder.ts";
import { forgedRing, ringOf } from "../../../support/storage/key_fixture.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { dataDirectory, TestNode } from "../../../support/sharding/test_node.ts";

const options = { log: { segmentSizeBytes: 65_536, logSizeBytesMax: 1_048_576 } };
const open = (disk: MemoryDisk) => TestNode.openOn(disk, { options });
/** Returns a disk with one table. */
async function written(...ids: string[]): Promise<MemoryDisk> {
  const disk = new MemoryDisk();
  if (ids.length > 0) disk.keys = ringOf(...ids);
  await using test = await open(disk);
  await test.commit(putText("secretKey", "secretValue"));
  await test.node.flush();
  return disk;
}

/** Opens the node with another first key, until the old segments of its log are gone. */
async function restart(disk: MemoryDisk, work?: (test: TestNode) => Promise<void>): Promise<void> {
  const log = `${dataDirectory}/log`;
  const segments = disk.list(log).filter(({ name }) => name.endsWith(".log"));
  await using test = await open(disk);
  while (segments.some(({ name }) => disk.exists(`${log}/${name}`))) await test.clock.sleep(5);
  await work?.(test);
}

Deno.test("openFolderKeys() marks a plain folder before it encrypts, and empties its scratch", async () => {
  const disk = await written();
  equal(isPlainFolder(disk, dataDirectory), true);
  disk.createDirectory(`${dataDirectory}/standby`);
  await writeText(disk, {
    directory: `${dataDirectory}/standby`,
    name: "000001.sst",
    text: "secretKey",
  });
  const created: string[] = [];
  const openFile = disk.open.bind(disk);
  disk.open = (path, mode) => {
    if (mode !== "read") created.push(path);
    return openFile(path, mode);
  };
  disk.keys = ringOf("old");
  await restart(disk, async (test) => {
    ok(test.node.encryption().bytesByKeyId.none > 0);
    await test.node.reencrypt({});
    deepEqual(Object.keys(test.node.encryption().bytesByKeyId), ["old"]);
    equal(await test.text("secretKey"), "secretValue");
  });
  deepEqual([created[0], isPlainFolder(disk, dataDirectory)], [`${dataDirectory}/NODE.new`, false]);
  const files = Object.entries(filesOf(disk, dataDirectory));
  deepEqual(files.filter(([, text]) => atob(text).includes("secret")), []);
});

Deno.test("openFolderKeys() refuses a missing or wrong key by its id, and changes nothing", async () => {
  const disk = await written("old");
  disk.keys = ringOf("new", "old");
  // Now only the table has the old key.
  await restart(disk);
  const before = filesOf(disk, dataDirectory);
  const cases = [
    [ringOf("third", "new"), "old"],
    [forgedRing("new"), "new"],
    [undefined, "new"],
  ] as const;
  for (const [keys, id] of cases) {
    disk.keys = keys;
    const refusal = { code: "key_missing", message: new RegExp(`with the key ${id},`) };
    await rejects(open(disk), refusal);
    await rejects(checkDataFolder({ disk, clock: new SystemClock(), dataDirectory }), refusal);
    deepEqual(filesOf(disk, dataDirectory), before);
  }
  // A member would put a folder with such damage aside.
  await writeText(disk, { directory: dataDirectory, name: "NODE", text: "damaged" });
  await rejects(open(disk), { code: "key_missing" });
  disk.keys = ringOf("new", "old");
  checkFolderKeys({ disk, dataDirectory });
});

Deno.test("openFolderKeys() removes the plain tables of a backup that was broken off, and no later ones", async () => {
  const disk = await written();
  disk.keys = ringOf("old");
  const directory =
    `${dataDirectory}/archives/0a1b2c3d/backup/shop-3f2a91c4/backup/20231114T221320.000000-0-7c1d`;
  for (const isKept of [false, true]) {
    disk.createDirectory(directory);
    await writeText(disk, { directory, name: "0-000001.sst", text: "secretKey" });
    await openFolderKeys({ disk, dataDirectory });
    equal(disk.exists(directory), isKept);
  }
});

Deno.test("Node.encryption() tells two keys with one id apart", async () => {
  const fingerprints: unknown[] = [];
  for (const keys of [ringOf("new"), ringOf("new", "old"), forgedRing("new")]) {
    await using test = await open(Object.assign(new MemoryDisk(), { keys }));
    fingerprints.push(test.node.encryption().fingerprint);
  }
  deepEqual(fingerprints.map((one) => one === fingerprints[0]), [true, true, false]);
});
