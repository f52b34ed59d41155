import { deepEqual, equal, ok } from "node:assert/strict";
import { readRecords } from "../../../sharding/backup/record_reader.ts";
import { batchRecordKeyOf, encodeBatchRecord } from "../../../sharding/shard/model/batch_record.ts";
import { requestTreeKey } from "../../../sharding/shard/model/request_memory.ts";
import { ByteWriter, latin1Bytes, latin1Decode } from "../../../storage/env/mod.ts";
import { ReadTask, requestKeys, treeOptionsDefault } from "../../../storage/mod.ts";
import {
  applyEntry,
  memoryDisk,
  openEngine,
  type TestWrite,
} from "../../support/storage/engine_fixture.ts";

const id = "0123456789abcdef";

function record(key: string, fingerprint = "a client's hash."): TestWrite {
  return { key: requestTreeKey(key, { id: latin1Bytes(id) }), value: `\x01${fingerprint}result` };
}

Deno.test("readRecords() returns each client record of a span once, from memory and tables", async () => {
  const engine = await openEngine({ disk: memoryDisk() });
  for (let version = 1; version <= 300; version++) {
    const key = `${version * 37 % 101}`;
    const internal = [record(`d${key}`, "drawn by a node."), record(`i${key}`, id)];
    applyEntry(engine, [{ key: `k${key}`, value: "v" }, record(key), ...internal]);
    if (version % 90 === 0) await engine.flush();
  }
  for (const sizeBytesMax of [Infinity, 2_000, 1]) {
    using task = new ReadTask();
    const part = await readRecords(engine, {
      after: 50,
      through: 299,
      task,
      sizeBytesMax,
      isBacklog: false,
    });
    ok(part !== undefined && part.through > 50);
    equal(part.through === 299, sizeBytesMax === Infinity);
    deepEqual(
      part.records.map(({ version }) => version).sort((left, right) => left - right),
      Array.from({ length: part.through - 50 }, (_, at) => 51 + at),
    );
  }
  await engine.close();
});

Deno.test("readRecords() unpacks the part of a batch record that lies in its span", async () => {
  const engine = await openEngine({ disk: memoryDisk() });
  const result = { outcome: "condition_failed", current: undefined } as const;
  const operations = [1, 2, 3, 4].map((version) => (
    { version, firstKey: `${version}`, lastIdByte: id.charCodeAt(15), result }
  ));
  const out = new ByteWriter();
  encodeBatchRecord(out, { fingerprint: latin1Bytes("a client's hash."), version: 4, operations });
  for (const key of ["k1", "k2", "k3"]) applyEntry(engine, [{ key, value: "v" }]);
  const value = latin1Decode(out.buffer, 0, out.length);
  applyEntry(engine, [{ key: batchRecordKeyOf(record("").key), value }]);
  using task = new ReadTask();
  const span = { after: 1, through: 3, task, sizeBytesMax: Infinity, isBacklog: false };
  deepEqual(
    (await readRecords(engine, span))?.records.map(({ key, version }) => [key, version]),
    [[record("2").key, 2], [record("3").key, 3]],
  );
  await engine.close();
});

Deno.test("Engine.recentEntries() skips older data, and tolerates writes between its steps", async () => {
  const engine = await openEngine({ disk: memoryDisk(), options: treeOptionsDefault });
  const fill = (suffix: string): number =>
    applyEntry(engine, Array.from({ length: 6_000 }, (_, at) => record(at + suffix)));
  const through = fill("a");
  const keys: string[] = [];
  for (const entries of engine.recentEntries({ ...requestKeys, after: 0, through })) {
    if (keys.length === 0) fill("b");
    keys.push(...entries.map(({ key }) => key));
  }
  deepEqual([keys.length, new Set(keys).size], [6_000, 6_000]);
  await engine.flush();
  const after = fill("c");
  const span = { ...requestKeys, after, through: applyEntry(engine, [record("1d")]) };
  deepEqual([...engine.recentEntries(span)].map(({ length }) => length), [1]);
  await engine.close();
});

Deno.test("readRecords() bounds its work only in a backlog", async () => {
  const store = {
    *recentEntries() {
      for (let count = 0; count < 5_000; count++) yield [];
    },
  };
  using task = new ReadTask();
  const request = { after: 0, through: 1, task, sizeBytesMax: 1 };
  equal(await readRecords(store, { ...request, isBacklog: true }), undefined);
  deepEqual(await readRecords(store, { ...request, isBacklog: false }), {
    records: [],
    through: 1,
  });
});
