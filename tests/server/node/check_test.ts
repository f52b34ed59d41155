import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { groupDirectory, metaGroupId } from "../../../sharding/cluster/directory/data_folder.ts";
import { checkDataFolder } from "../../../server/node/lifecycle.ts";
import { CheckDisk } from "../../../server/node/check.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { dataDirectory, TestNode, tinyOptions } from "../../support/sharding/test_node.ts";
import { filesOf } from "./folder_files.ts";

async function filledNode(): Promise<TestNode> {
  const test = await TestNode.open(tinyOptions);
  for (let round = 0; round < 5; round++) {
    await Promise.all(
      Array.from(
        { length: 50 },
        (_, index) => test.commit(putText(`k${index}`, `${round} ${"x".repeat(40)}`)),
      ),
    );
    if (round === 2) await test.node.flush();
  }
  return test;
}

function flip(disk: MemoryDisk, path: string, position: number): void {
  const file = disk.open(path, "modify");
  const byte = new Uint8Array(1);
  file.readSync(byte, position);
  byte[0] ^= 0x10;
  file.writeSync(byte, position);
  file.close();
}

Deno.test("Node.check() reads log and tables of a running node and finds them sound", async () => {
  await using test = await filledNode();
  const report = await test.node.check();
  deepEqual(report.problems, []);
  equal(report.isSound, true);
  equal(report.logEntryCount > 0 && report.tableCount > 0, true);
  equal(report.tableCheckedBytes > 0 && report.logEntryBytes > 0, true);
});

Deno.test("checkDataFolder() finds a closed folder sound and changes no byte of it", async () => {
  const test = await filledNode();
  await test.node.close();
  const { disk, clock } = test;
  const before = filesOf(disk, dataDirectory);
  const report = await checkDataFolder({ disk, clock, dataDirectory });
  deepEqual(report.problems, []);
  equal(report.logEntryCount > 0 && report.tableCount > 0, true);
  deepEqual(filesOf(disk, dataDirectory), before);
  equal(disk.openFileCount, 0);
});

Deno.test("checkDataFolder() names the file of a flipped byte, of every kind of file", async () => {
  const test = await filledNode();
  await test.node.close();
  const { disk, clock } = test;
  const files = [...filesOf(disk, dataDirectory)];
  const kinds = [/NODE$/, /\.sst$/, /MANIFEST-\d+$/, /CURRENT$/, /\.log$/];
  for (const kind of kinds) {
    const [path, bytes] = files.find(([name]) => kind.test(name)) ?? ["", new Uint8Array(1)];
    const at = 40 % bytes.length;
    flip(disk, path, at);
    const report = await checkDataFolder({ disk, clock, dataDirectory });
    equal(report.isSound, false, `A flip in ${path} is found`);
    flip(disk, path, at);
  }
  equal((await checkDataFolder({ disk, clock, dataDirectory })).isSound, true);
});

Deno.test("checkDataFolder() misses the newest segment of the log", async () => {
  const test = await filledNode();
  await test.node.close();
  const { disk, clock } = test;
  const last = disk.list(`${dataDirectory}/log`).at(-1)?.name ?? "";
  disk.remove(`${dataDirectory}/log/${last}`);
  const { problems } = await checkDataFolder({ disk, clock, dataDirectory });
  deepEqual(problems, [{
    file: "log",
    message: `Cannot read ${dataDirectory}/log: ${last} is missing`,
  }]);
});

Deno.test("checkDataFolder() reads the file of the meta group", async () => {
  const test = await filledNode();
  await test.node.close();
  const { disk, clock } = test;
  const file = disk.open(`${groupDirectory(dataDirectory, metaGroupId)}/STATE`, "create");
  file.writeSync(new TextEncoder().encode('{"format":1,"index":3}'), 0);
  file.close();
  const { problems } = await checkDataFolder({ disk, clock, dataDirectory });
  deepEqual(problems.map((problem) => problem.file), ["STATE"]);
});

Deno.test("checkDataFolder() refuses a folder that is open, and one that is not there", async () => {
  await using test = await filledNode();
  const { disk, clock } = test;
  await rejects(checkDataFolder({ disk, clock, dataDirectory }), { code: "io" });
  await rejects(checkDataFolder({ disk, clock, dataDirectory: "/no" }), { code: "not_found" });
});

Deno.test("CheckDisk reads what is there and changes nothing", async () => {
  const disk = new MemoryDisk();
  disk.createDirectory("/d");
  const made = disk.open("/d/f", "create");
  made.writeSync(Uint8Array.of(1, 2, 3), 0);
  made.close();
  const check = new CheckDisk(disk);
  const file = check.open("/d/f", "modify");
  file.writeSync(Uint8Array.of(9), 0);
  await file.write(Uint8Array.of(9), 5);
  await file.sync();
  await check.syncDirectory("/d");
  const bytes = new Uint8Array(3);
  deepEqual([file.readSync(bytes, 0), ...bytes, file.sizeBytes()], [3, 1, 2, 3, 3]);
  equal(file.path, "/d/f");
  file.close();
  check.remove("/d/f");
  equal(check.exists("/d/f"), true);
  deepEqual(check.list("/d").map(({ name }) => name), ["f"]);
  equal(check.freeSpaceBytes("/d"), undefined);
  check.createDirectory("/d");
  check.lock("/d/LOCK").release();
  equal(disk.openFileCount, 0);
});

Deno.test("CheckDisk refuses to make, rename and remove", () => {
  const check = new CheckDisk(new MemoryDisk());
  throws(() => check.open("/f", "create"), { code: "io" });
  throws(() => check.createDirectory("/new"), { code: "io" });
  throws(() => check.rename("/a", "/b"), { code: "io" });
  throws(() => check.removeDirectory("/a"), { code: "io" });
});
