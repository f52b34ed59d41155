import { deepEqual, equal, notEqual, ok, rejects, throws } from "node:assert/strict";
import { checkLogKeys } from "../../../consensus/log/recovery.ts";
import { segmentName } from "../../../consensus/log/segment.ts";
import { type Disk, KeyRing, secureRandom } from "../../../storage/env/mod.ts";
import { sealFrame } from "../../../storage/log/log_format.ts";
import { exampleBehind } from "../../support/storage/format_example.ts";
import {
  exampleRing,
  filesIn,
  forgedRing,
  keyOf,
  ringOf,
} from "../../support/storage/key_fixture.ts";
import { TestCluster } from "../cluster_fixture.ts";
import {
  copyOf,
  entryOf,
  FaultDisk,
  type OpenedLog,
  openLog,
  readAll,
  settle,
  textsOf,
  writeAll,
} from "../log_fixture.ts";

const first = `log/${segmentName(1)}`;
/** The first frame with records, in an encrypted segment. */
const start = 160;
const hardState = { term: 1, vote: 1, commit: 0 };

/** Makes a closed log with a hard state and entries. */
async function logUnder(keys: KeyRing | undefined, count: number): Promise<FaultDisk> {
  const disk = Object.assign(new FaultDisk(), { keys });
  const { log } = await openLog(disk);
  await log.append([{ kind: "hardState", groupId: 2, hardState }]);
  for (let index = 1; index <= count; index++) {
    await log.append([entryOf(index, "secret".repeat(9))]);
  }
  await log.close();
  return disk;
}

function copyUnder(disk: Disk, keys: KeyRing | undefined): Disk {
  return Object.assign(copyOf(disk, "log"), { keys });
}

function keyIdsOf({ log }: Pick<OpenedLog, "log">): string[] {
  return Object.keys(log.statistics().bytesByKeyId).sort();
}

Deno.test("FORMAT.md shows an encrypted segment byte by byte", async () => {
  const document = Deno.readTextFileSync(new URL("../../../storage/FORMAT.md", import.meta.url));
  const disk = Object.assign(new FaultDisk(), { keys: exampleRing() });
  const { log } = await openLog(disk);
  await log.append([entryOf(1, "hello")]);
  const shown = exampleBehind(document, "<!-- encrypted log example");
  equal(shown, readAll(disk, first).subarray(0, 256).toHex());
  await log.close();
});

Deno.test("an encrypted log holds the largest entry of a log without keys", async () => {
  const plain = await openLog(new FaultDisk());
  const text = "x".repeat(plain.log.payloadSizeBytesMax);
  await plain.log.close();
  const disk = await logUnder(ringOf("x".repeat(32)), 0);
  const { log } = await openLog(disk);
  await log.append([entryOf(1, text)]);
  // Frames of every size meet the end of a segment.
  for (let index = 2; index < 60; index++) {
    await log.append([entryOf(index, "y".repeat(7 * index))]);
  }
  await log.close();
  const again = await openLog(disk);
  deepEqual([textsOf(again.log)[0], textsOf(again.log).length], [`1:${text}`, 59]);
  await again.log.close();
});

Deno.test("an encrypted frame goes into the next segment if only its tag does not fit", async () => {
  const disk = Object.assign(new FaultDisk(), { keys: ringOf("a") });
  const { log } = await openLog(disk);
  await log.append([entryOf(1, "a".repeat(100))]);
  // 1,152 − 160 − 176 bytes are left: header 32 + record 7 + payload.
  await log.append([entryOf(2, "b".repeat(777))]);
  equal(readAll(disk, first).length, 1_152);
  await log.close();
});

Deno.test("a log that lacks its key is refused by the id, and nothing is cut off", async () => {
  const disk = await logUnder(ringOf("old"), 2);
  checkLogKeys({ disk, directory: "log" });
  for (const keys of [undefined, ringOf("new"), forgedRing("old")]) {
    const copy = copyUnder(disk, keys);
    const refusal = { code: "key_missing", message: /the key old,/ };
    throws(() => checkLogKeys({ disk: copy, directory: "log" }), refusal);
    await rejects(openLog(copy), refusal);
    deepEqual(filesIn(copy, "log"), filesIn(disk, "log"));
  }
});

Deno.test("every flipped byte of an encrypted segment is corruption, or changes nothing", async () => {
  const keys = ringOf("a");
  const disk = await logUnder(keys, 1);
  const bytes = readAll(disk, first);
  for (let at = 0; at < 400; at++) {
    const copy = copyUnder(disk, keys);
    writeAll(copy, first, bytes.with(at, bytes[at] ^ 1));
    checkLogKeys({ disk: copy, directory: "log" });
    const opened = await openLog(copy).catch((error) => void equal(error.code, "corruption"));
    if (opened === undefined) continue;
    deepEqual(textsOf(opened.log), [`1:${"secret".repeat(9)}`], `byte ${at}`);
    await opened.log.close();
  }
});

Deno.test("a changed last frame with mended checksums is corruption, not a torn write", async () => {
  const disk = Object.assign(new FaultDisk(), { keys: ringOf("a") });
  const { log } = await openLog(disk);
  await log.append([entryOf(1, "hello")]);
  const bytes = readAll(disk, first);
  bytes[start + 40] ^= 1;
  const place = { fileNumber: 1, position: start };
  sealFrame(bytes.subarray(start, start + 32 + 11 + 24), place, place);
  const copy = copyUnder(disk, disk.keys);
  writeAll(copy, first, bytes);
  await rejects(openLog(copy), { code: "corruption", message: /tag/ });
  const file = disk.open(first, "modify");
  file.writeSync(bytes, 0);
  file.close();
  throws(() => textsOf(log), { code: "corruption" });
  await log.close();
});

Deno.test("no nonce comes twice where a tail is torn at any byte, or a folder is copied back", async () => {
  const ring = () => new KeyRing([keyOf("a")], { random: secureRandom });
  const disk = Object.assign(new FaultDisk(), { keys: ring() });
  const { log } = await openLog(disk);
  await log.append([entryOf(1, "hello")]);
  const bytes = readAll(disk, first);
  await log.close();
  // The same record at the same place: equal nonces would give equal ciphertexts.
  const ciphertextOf = (segment: Uint8Array) => segment.subarray(start + 32, start + 43).toHex();
  const seen = new Set([ciphertextOf(bytes)]);
  for (let tornAt = start; tornAt < start + 60; tornAt++) {
    const copy = copyUnder(disk, ring());
    writeAll(copy, first, bytes.slice().fill(0, tornAt));
    const again = await openLog(copy);
    deepEqual(textsOf(again.log), []);
    await again.log.append([entryOf(1, "hello")]);
    seen.add(ciphertextOf(readAll(copy, first)));
    await again.log.close();
  }
  equal(seen.size, 61);
});

for (const before of ["none", "old"]) {
  Deno.test(`an idle log gets rid of its segments of the key ${before}`, async () => {
    const old = await logUnder(before === "none" ? undefined : ringOf(before), 14);
    const showsSecret = (disk: Disk) =>
      Object.values(filesIn(disk, "log")).join().includes("secret");
    equal(showsSecret(old), before === "none");
    const disk = copyUnder(old, ringOf("new", "old"));
    const opened = await openLog(disk);
    const { log, clock } = opened;
    log.adoptBase(2, { index: 0, term: 0 });
    // The machine gets further each time that it is asked.
    let durableIndex = 0;
    log.onPinned(2, () => Promise.resolve(log.truncate(2, durableIndex += 7)));
    const pass = async () => {
      clock.jump(4_000);
      await settle();
      return keyIdsOf(opened);
    };
    deepEqual(keyIdsOf(opened), [before]);
    deepEqual(await pass(), ["new", before]);
    equal(textsOf(log).length, 7);
    deepEqual(await pass(), ["new"]);
    // The last ones are those of the mark.
    await pass();
    await pass();
    equal(clock.timerCount, 0);
    await log.close();
    equal(showsSecret(disk), false);
    const again = await openLog(copyUnder(disk, ringOf("new")));
    again.log.adoptBase(2, { index: 14, term: 1 });
    const stored = again.log.storedLog(2);
    deepEqual([stored.hardState?.vote, stored.base.index], [1, 14]);
    await again.log.close();
  });
}

Deno.test("a log that goes back to its old key leaves a spare segment of the other behind", async () => {
  const disk = copyUnder(await logUnder(ringOf("old"), 1), ringOf("new", "old"));
  const rotated = await openLog(disk);
  await rotated.log.close();
  // As after a crash between the making of the segment and its first frame.
  const second = `log/${segmentName(2)}`;
  writeAll(disk, second, readAll(disk, second).fill(0, start));
  const opened = await openLog(copyUnder(disk, ringOf("old", "new")));
  opened.log.truncate(2, 1);
  opened.clock.jump(4_000);
  await settle();
  deepEqual(keyIdsOf(opened), ["old"]);
  await opened.log.close();
});

Deno.test("the logs of a cluster with a witness come under a new key, restarted node by node", () => {
  let keys = ringOf("old");
  return TestCluster.run({ count: 3, witnesses: [3], keys: () => keys }, async (cluster) => {
    notEqual(await cluster.propose("before"), undefined);
    keys = ringOf("new", "old");
    for (const nodeId of [1, 2, 3]) {
      await cluster.stop(nodeId);
      await cluster.start(nodeId);
      await cluster.propose(`after ${nodeId}`);
      await cluster.settled();
      await cluster.pass(1_000);
    }
    // A witness keeps what the others have not flushed.
    for (const { machine } of cluster.running) await machine.flush();
    const isRenewed = () =>
      cluster.running.every(({ running }) => running && keyIdsOf(running).join() === "new");
    await cluster.until(isRenewed, "all logs have the new key");
    keys = ringOf("new");
    for (const nodeId of [1, 2, 3]) await cluster.stop(nodeId);
    for (const nodeId of [1, 2, 3]) await cluster.start(nodeId);
    ok((await cluster.settled()).includes("before"));
  });
});
