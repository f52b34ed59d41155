/**
 * Folders of older versions are opened by this one, which finds everything in them and writes on. Those of a later
 * version are refused, and not taken for damaged.
 *
 * @module
 */
import { deepEqual, equal, fail, rejects } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { ConsensusError } from "../../consensus/mod.ts";
import { Node, recoverQuorum } from "../../server/node/lifecycle.ts";
import type { WatchEvent } from "../../server/node/mod.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../storage/env/mod.ts";
import { InlineCompactionExecutor } from "../../storage/mod.ts";
import { MemoryHub } from "../consensus/memory_transport.ts";
import { putText, transaction } from "../support/sharding/entry_building.ts";
import { dataDirectory, TestNode } from "../support/sharding/test_node.ts";
import type { MemoryDisk } from "../support/storage/memory_disk.ts";
import {
  briefMicros,
  diskWith,
  filesOf,
  joinLinked,
  type KeptFolder,
  request,
  requested,
  togetherKeys,
  token,
  writeFolder,
} from "./write_folder.ts";

async function readKept(name: string): Promise<KeptFolder> {
  const packed = await Deno.readFile(new URL(`folders/${name}`, import.meta.url));
  const text = new Blob([packed]).stream().pipeThrough(new DecompressionStream("gzip"));
  return await new Response(text).json();
}

function diskOf({ files, key }: KeptFolder): MemoryDisk {
  const disk = diskWith(key);
  for (const [path, text] of Object.entries(files)) write(disk, path, Uint8Array.fromBase64(text));
  return disk;
}

function write(disk: MemoryDisk, path: string, bytes: Uint8Array): void {
  disk.createDirectory(path.slice(0, path.lastIndexOf("/")));
  const file = disk.open(path, "create");
  file.writeSync(bytes, 0);
  file.close();
}

const open = (kept: KeptFolder) =>
  TestNode.openOn(diskOf(kept), { wallMicros: kept.writtenAtMicros + 1 });

/** Compares histories, old versions and what watches are told with what was written. */
async function findsAll(test: TestNode, { histories }: KeptFolder): Promise<void> {
  for (const [key, told] of Object.entries(histories)) {
    const { versions } = await test.database.history(key, { ...test.soon, limit: 100 });
    const found = versions.filter(({ kind }) => kind !== "expire").map(({ version, value }) => ({
      version,
      text: value && new TextDecoder().decode(value.bytes),
    }));
    const contentType = key === "brief" || key === "hour" ? "x/of-its-own" : "text/plain";
    for (const { value = { contentType } } of versions) equal(value.contentType, contentType, key);
    deepEqual(found, told.map(({ version, text }) => ({ version, text })), key);
    for (const { version, text } of told) equal(await test.textAt(key, version), text, key);
    equal(await test.text(key), key === "brief" ? undefined : told[0].text, key);
  }
}

/** Returns what a watch is told of everything after a version. */
async function changesAfter(test: TestNode, from: number, count: number): Promise<string[]> {
  const events: WatchEvent[] = [];
  const watch = test.database.watch({ range: {}, withPrevious: false, owner: "test", from });
  while (events.length < count) {
    const batch = await watch.next();
    if (batch?.kind !== "events") equal(batch?.kind, "progress");
    else events.push(...batch.events.filter(({ key }) => !key.startsWith("linked/")));
  }
  watch.close();
  return events.map(({ version, key, kind }) => `${version} ${key} ${kind}`).sort();
}

const kept = [...Deno.readDirSync(new URL("folders", import.meta.url))].map(({ name }) => name);
const cases = [
  ...kept.map((name) => ({ name, read: () => readKept(name) })),
  ...[1, 4].map((count) => ({
    name: `of now with ${count} shards`,
    read: () => writeFolder(count, count > 1),
  })),
];
for (const { name, read } of cases) {
  // Guarantee: DUR-7
  Deno.test(`Node.open() finds everything in the folder ${name}, and writes on`, async () => {
    const folder = await read();
    await using test = await open(folder);
    await findsAll(test, folder);
    const told = Object.entries(folder.histories).flatMap(([key, versions]) =>
      versions.map(({ version, text }) => ({
        key,
        version,
        kind: text === undefined ? "delete" : "set",
      }))
    );
    const first = Math.min(...told.map(({ version }) => version));
    const brief = folder.histories.brief[0].version + briefMicros;
    const wanted = [...told.filter(({ version }) => version > first), {
      key: "brief",
      version: brief,
      kind: "expire",
    }]
      .map(({ key, version, kind }) => `${version} ${key} ${kind}`).sort();
    deepEqual(await changesAfter(test, first, wanted.length), wanted);

    const again = await test.run(requested, request);
    equal(again.outcome === "committed" && again.version, folder.requestVersion);
    const last = Math.max(...told.map(({ version }) => version));
    const version = await test.commit(putText("key/0", "third"));
    equal(version > last, true);
    const value = { bytes: new TextEncoder().encode("three"), contentType: "text/plain" };
    const mutations = togetherKeys.map((key) => ({ op: "set", key, value }) as const);
    await test.commit(transaction({ mutations }));
    await test.node.flush();
    await test.restart();
    for (const key of togetherKeys) equal(await test.text(key), "three");
    equal(await test.text("key/0"), "third");
    equal(await test.textAt("key/0", last), undefined);
    equal(await test.text("key/2"), "second 2");
    await test.passAnHour();
    equal(await test.text("hour"), undefined);
    await test.node.vacuum();
    equal(await test.text("key/2"), "second 2");
    if (folder.links === undefined) return;
    const { settingsVersion, stateVersion: before } = folder.links;
    equal(await test.text("linked/sum"), "22");
    await joinLinked(test, { settingsVersion, version: 3, before });
    equal(await test.text("linked/sum"), "33");
  });
}

const group = (id: number) => `${dataDirectory}/groups/000000000000000${id}`;
const tree = "ankylo-tree 5 MANIFEST-000001";
const later = [
  { path: `${dataDirectory}/NODE`, text: '{"format":8}' },
  { path: `${group(1)}/STATE`, text: '{"format":4}' },
  { path: `${group(3)}/CURRENT`, text: `${tree} ${crc32(tree).toString(16).padStart(8, "0")}\n` },
];
for (const { path, text } of later) {
  // Guarantee: DUR-7
  Deno.test(`Node.open() refuses a later format of ${path}`, async () => {
    const folder = await readKept("four_shards.json.gz");
    equal(path in folder.files, true);
    const files = { ...folder.files, [path]: new TextEncoder().encode(text).toBase64() };
    const disk = diskOf({ ...folder, files });
    await rejects(TestNode.openOn(disk, {}), { code: "unsupported_format" });
    equal(disk.openFileCount, 0);
    const left = filesOf(disk, dataDirectory);
    equal(left[path], files[path]);
    // It is read first. So who raises it keeps older versions from all the rest.
    if (path.endsWith("/NODE")) deepEqual(left, files);
  });
}

Deno.test("every format of NODE has a stored folder", async () => {
  const folders = await Promise.all(kept.map(readKept));
  const formats = folders.map(({ files }) =>
    JSON.parse(atob(files[`${dataDirectory}/NODE`])).format
  );
  // Format 8 is refused above, so a new format fails one of these tests.
  deepEqual(new Set(formats), new Set([1, 2, 3, 4, 5, 6, 7]));
});

Deno.test("Node.open() refuses tree format 1, which no release has written", async () => {
  const folder = await readKept("../unsupported/tree_format_1_1b68ddb2.json.gz");
  await rejects(open(folder), { code: "unsupported_format" });
});

Deno.test("Node.open() leaves a folder unchanged while a peer speaks protocol 2", async () => {
  const folder = await readKept("format_2_8d20e89a.json.gz");
  // A new encryption key would cause the earliest write.
  const disk = diskOf({ ...folder, key: "1a".repeat(32) });
  const clock = new SystemClock();
  const transport = new MemoryHub(clock).transport("new");
  const refusal = "Cannot connect to old: the peer refused: versions 3 to 14 are not spoken here";
  transport.ask = () => Promise.reject(new ConsensusError("refused", refusal));
  const introduction = () => ({ role: "data", zone: "", peerAddress: "new", apiUrl: "" }) as const;
  const opening = Node.open({
    disk,
    clock,
    dataDirectory,
    nodeName: "renamed",
    random: new SeededRandom(1),
    logger: silentLogger,
    executor: new InlineCompactionExecutor({ disk, clock }),
    cluster: { transport, join: "old", introduction },
    onFatal: (error) => fail(String(error)),
  });
  await rejects(opening, { code: "refused", message: /no rolling upgrade .* stop all nodes/ });
  deepEqual(filesOf(disk, dataDirectory), folder.files);
});

Deno.test("a failed start and a preview of a recovery leave STATE to the old release", async () => {
  const folder = await readKept("token_ca9cb042.json.gz");
  const path = `${group(1)}/STATE`;
  const withoutLog = diskOf(folder);
  for (const name of Object.keys(folder.files)) if (name.includes("/log/")) withoutLog.remove(name);
  await rejects(TestNode.openOn(withoutLog, {}), { code: "corruption" });
  // Opening the meta group with a new key would rewrite its file.
  const withKey = diskOf({ ...folder, key: "1a".repeat(32) });
  const host = { clock: new SystemClock(), random: new SeededRandom(1), logger: silentLogger };
  await recoverQuorum({ ...host, disk: withKey, dataDirectory, isConfirmed: false });
  for (const disk of [withoutLog, withKey]) {
    equal(filesOf(disk, dataDirectory)[path], folder.files[path]);
  }
});

Deno.test("Node.open() keeps the tokens of STATE in format 2", async () => {
  const folder = await readKept("token_ca9cb042.json.gz");
  equal(JSON.parse(atob(folder.files[`${group(1)}/STATE`])).format, 2);
  await using test = await open(folder);
  const [{ id, digest, rights }] = test.node.cluster.access.tokens.all;
  deepEqual([id, digest, rights], [token.id, token.digest, token.rights]);
});

Deno.test("a log of bf0fbaca replays with exact numbers, and keeps its exact index", async () => {
  await using test = await open(await readKept("../numbers/bf0fbaca.json.gz"));
  equal(await test.text("counter"), "9007199254740994");
  equal(await test.text("sum"), "0.3");
  equal(await test.text("u/neighbor"), '{"id":1234567890123456788}');
  equal((await test.database.catalog(test.soon)).indexes[0].legacyRules, undefined);
  for (const id of ["7", "8", "1234567890123456789", "1234567890123456788", "9"]) {
    const bytes = new TextEncoder().encode(`{"id":${id}}`);
    const value = { bytes, contentType: "application/json" };
    const { outcome } = await test.run({ kind: "put", key: "u/new", value });
    equal(outcome, id === "9" ? "committed" : "not_unique");
  }
  deepEqual((await test.node.checkIndexes()).faults, []);
});

Deno.test("a log of ca9cb042 replays with its rounding, and its index is then upgraded", async () => {
  await using test = await open(await readKept("../numbers/ca9cb042.json.gz"));
  equal(await test.text("counter"), "9007199254740992");
  equal(await test.text("sum"), "0.30000000000000004");
  equal(await test.text("u/neighbor"), undefined);
  const { soon } = test;
  while ((await test.database.catalog(soon)).indexes[0].legacyRules) await test.clock.sleep(20);
  await test.node.flush();
  await test.restart();
  for (const id of ["7", "8", "1234567890123456789", "1234567890123456788"]) {
    const value = {
      bytes: new TextEncoder().encode(`{"id":${id}}`),
      contentType: "application/json",
    };
    const { outcome } = await test.run({ kind: "put", key: "u/new", value });
    equal(outcome, id.endsWith("88") ? "committed" : "not_unique");
  }
  deepEqual((await test.node.checkIndexes()).faults, []);
});
