import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { encodeCommand, footprint } from "../../../../sharding/shard/commands/command.ts";
import { probeInSlices } from "../../../../sharding/shard/commands/footprint.ts";
import type { Mutation } from "../../../../sharding/shard/commands/mutation.ts";
import { cutTransaction } from "../../../../sharding/shard/commands/part.ts";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";
import { BlockCache, EntryKind, StorageError, VersionClock } from "../../../../storage/mod.ts";
import { memoryDisk, openEngine, tinyOptions } from "../../../support/storage/engine_fixture.ts";
import { SetClock } from "../../../support/sharding/driven_replica.ts";
import {
  buildEntry,
  createIndex,
  identity,
  putJson,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import { SlowReads } from "../../../support/sharding/slow_reads.ts";
import { setLinks, settingsOf } from "../conflicts/fixture.ts";

type Draft = Parameters<typeof buildEntry>[1][number];
type AnyCommand = Draft["command"];
type Cold = Awaited<ReturnType<typeof coldReplica>>;

const keys = Array.from({ length: 60 }, (_, at) => `k${100 + at}`);
const json = (value: unknown) => ({
  bytes: new TextEncoder().encode(JSON.stringify(value)),
  contentType: "application/json",
});
const onAll = (of: (key: string) => Mutation) => transaction({ mutations: keys.map(of) });
const setAll = (suffix = "") =>
  onAll((key) => ({ op: "set", key, value: json({ v: key + suffix }) }));
const addAll = onAll((key) => ({ op: "add", key, operand: 1 }));
const deletion = { kind: "delete", key: keys[30] } as const;
const attempt = { name: "a".repeat(16), requestId: identity(1, 1).id, firstKey: keys[0] };
const settle = (version: number) => ({ kind: "settle", name: attempt.name, version } as const);

function partOf(command: AnyCommand) {
  const out = new ByteWriter();
  encodeCommand(out, command, { valueSizeBytesMax: 100 });
  const [{ bytes, places }] = cutTransaction(new ByteReader(out.view(), 2), () => 0).values();
  return { attempt, part: bytes, places };
}

const prepare = (of: AnyCommand) => ({ kind: "prepare", isPatient: false, ...partOf(of) } as const);

/** Opens a replica without a block cache, applies some commands and flushes them. */
async function coldReplica(setup: readonly AnyCommand[]) {
  const [disk, clock] = [memoryDisk(), new SetClock()];
  const reads = new SlowReads(() => clock.yield());
  reads.cover(disk, ".sst");
  const options = {
    ...tinyOptions,
    memtableSizeBytesMax: 262_144,
    level0FileCountCompact: 8,
    tableSizeBytesTarget: 262_144,
  };
  const engine = await openEngine({ disk, clock, options, blockCache: new BlockCache(0) });
  engine.readPolicy.mode = "async";
  const replica = new Replica({ engine, versions: new VersionClock(clock), retentionMs: 60_000 });
  replica.lead(true);
  let index = 0;
  const seal = (...drafts: Draft[]) => {
    const payload = buildEntry({ base: 0 }, drafts);
    clock.micros += 1_000;
    replica.sealHeader(payload, 0, drafts.length);
    return { index: ++index, term: 1, payload };
  };
  for (const [at, command] of setup.entries()) {
    replica.apply(seal({ command, request: command === addAll ? identity(at, 0) : undefined }));
  }
  await engine.flush();
  reads.reset();
  return {
    ...{ engine, replica, clock, reads, seal },
    /** Starts the prefetch of an entry. Returns a function that applies it. */
    start(...drafts: Draft[]) {
      const entry = seal(...drafts);
      const prefetch = replica.prefetch(entry, clock);
      return async () => {
        for (let wait; (wait = prefetch.whenReady()) !== undefined;) await wait;
        const results = replica.apply(entry);
        prefetch.release();
        return results;
      };
    },
    [Symbol.asyncDispose]: () => engine.close(),
  };
}

const [index, unique] = [createIndex("k", "v"), createIndex("k", "v", true)];
const linked = setLinks(settingsOf(1, { kind: "merge" }));
const cases: Record<string, [setup: AnyCommand[], AnyCommand | ((cold: Cold) => Draft)]> = {
  "a conditional put": [[setAll()], {
    kind: "put",
    key: keys[9],
    value: json(1),
    condition: { kind: "exists" },
  }],
  "a delete": [[setAll()], deletion],
  "a range delete": [[index, setAll()], { kind: "delete_range", range: {}, keyCountMax: 100 }],
  "additions": [[addAll], addAll],
  "appends": [[setAll()], onAll((key) => ({ op: "append", key, value: json(1) }))],
  "a new time to live": [[setAll()], onAll((key) => ({ op: "touch", key, ttlMicros: 1e6 }))],
  "checks": [[setAll()], transaction({ checks: keys.map((key) => ({ key, version: null })) })],
  "a repeated request": [[addAll], () => ({ command: addAll, request: identity(0, 0) })],
  "a revert": [[setAll(), setAll("new")], ({ replica }) => ({
    command: { kind: "revert", key: keys[9], toVersion: replica.lastVersion - 1 },
  })],
  "indexed sets": [[index, setAll()], setAll("new")],
  "a claim with another owner": [
    [unique, setAll(), setAll("new")],
    putJson(keys[0], { v: keys[50] }),
  ],
  "an index build": [[setAll(), index], ({ replica }) => {
    const [{ version: indexVersion, position }] = replica.catalog.indexes;
    const step = { position, start: position, end: "kl", keyCountMax: 40, sizeBytesMax: 1e6 };
    return { command: { kind: "build", indexVersion, ...step } };
  }],
  "linked documents": [[linked, setAll()], setAll("new")],
  "linked counters": [[linked, addAll], addAll],
  "a prepare": [[addAll], prepare(addAll)],
  "a decision": [[addAll], () => ({
    command: { kind: "decide", validUntil: Infinity, others: [], ...partOf(addAll) },
    request: identity(1, 1),
  })],
  "a settle": [[index, setAll(), prepare(setAll("new"))], ({ replica }) => ({
    command: settle(replica.lastVersion + 1),
  })],
  "an import": [[importOf(1)], importOf(2)],
};

function importOf(number: number): AnyCommand {
  const value = Uint8Array.of(0);
  const writes = keys.map((key) => ({ key, version: number, kind: EntryKind.tombstone, value }));
  return { kind: "import", worker: 1, number, from: number - 1, to: number, end: "step", writes };
}

for (const [name, [setup, given]] of Object.entries(cases)) {
  Deno.test(`Probing and applying ${name} reads no table synchronously`, async () => {
    await using control = await coldReplica(setup);
    const draft = typeof given === "function" ? given(control) : { command: given };
    const expected = control.replica.apply(control.seal(draft));
    ok(control.reads.syncCount > 0);
    await using cold = await coldReplica(setup);
    await probeInSlices(footprint(draft.command), { ...cold, request: draft.request });
    deepEqual(await cold.start(draft)(), expected);
    equal(cold.reads.syncCount, 0);
  });
}

Deno.test("Plain sets read no table, with or without a link", async () => {
  for (const setup of [[setAll()], [setLinks(settingsOf(1)), setAll()]]) {
    await using cold = await coldReplica(setup);
    await probeInSlices(footprint(setAll()), { ...cold, request: undefined });
    await cold.start({ command: setAll() }, { command: putJson(keys[0], 1) })();
    equal(cold.reads.syncCount + cold.reads.asyncCount, 0);
  }
});

Deno.test("A prefetch loads the blocks of all commands together, and frees them", async () => {
  await using cold = await coldReplica([setAll()]);
  const { reads, replica } = cold;
  const version = replica.lastVersion;
  cold.clock.monotonicMs = () => 0;
  await cold.start(...keys.map((key) => ({ command: { ...deletion, key } })))();
  ok(reads.asyncCount > 3);
  equal(reads.parallelCount, reads.asyncCount);
  replica.store.get(`k${keys[0]}`, version);
  equal(reads.syncCount, 1);
});

Deno.test("A prefetch keeps a block that an earlier entry has loaded", async () => {
  await using cold = await coldReplica([setAll()]);
  const command = transaction({ reads: [keys[9]] });
  const first = cold.start({ command });
  await probeInSlices(footprint(command), { ...cold, request: undefined });
  for (const apply of [first, cold.start({ command })]) await apply();
  deepEqual([cold.reads.syncCount, cold.reads.asyncCount], [0, 1]);
});

Deno.test("A prefetch is repeated after an earlier entry adds an index or takes locks", async () => {
  await using cold = await coldReplica([setAll()]);
  const indexed = [index, putJson(keys[0], 1)].map((command) => cold.start({ command }));
  for (const apply of indexed) await apply();
  const first = cold.start({ command: prepare(setAll("new")) });
  const second = cold.start({ command: settle(cold.clock.micros + 500) });
  await first();
  await second();
  equal(cold.reads.syncCount, 0);
});

Deno.test("A read error fails the probe and the apply, but not the prefetch", async () => {
  await using cold = await coldReplica([setAll()]);
  const { replica, engine, clock } = cold;
  const probing = probeInSlices(footprint(deletion), { ...cold, request: undefined });
  const entry = cold.seal({ command: deletion });
  const prefetch = replica.prefetch(entry, clock);
  engine.get = () => {
    throw new StorageError("io", "Cannot read: planned");
  };
  await rejects(async () => await probing, { code: "io" });
  await prefetch.whenReady();
  throws(() => replica.apply(entry), { code: "corruption" });
  prefetch.release();
});

Deno.test("A prefetch ends when it is released or its tree closes", async () => {
  for (const isReleased of [true, false]) {
    await using cold = await coldReplica([unique, setAll()]);
    const entry = cold.seal({ command: putJson(keys[0], { v: keys[50] }) });
    cold.clock.monotonicMs = () => 0;
    const prefetch = cold.replica.prefetch(entry, cold.clock);
    await Promise.all([
      prefetch.whenReady(),
      isReleased ? prefetch.release() : cold.engine.close(),
    ]);
    deepEqual([cold.reads.syncCount, cold.reads.asyncCount], [0, 1]);
  }
});

Deno.test("The prefetch and the probe of a range end when their tree closes", async () => {
  await using cold = await coldReplica([setAll()]);
  const command = { kind: "delete_range", range: {}, keyCountMax: 100 } as const;
  const probing = probeInSlices(footprint(command), { ...cold, request: undefined });
  const prefetch = cold.replica.prefetch(cold.seal({ command }), cold.clock);
  prefetch.release();
  const probed = Promise.resolve(probing).catch((error) => equal(error.code, "closed"));
  await Promise.all([probed, prefetch.whenReady(), cold.engine.close()]);
  equal(cold.reads.syncCount, 0);
});

Deno.test("A leader prefetches a step of an index build only on a slow disk", async () => {
  await using cold = await coldReplica([setAll(), index]);
  const { replica, engine, clock, reads } = cold;
  const [{ version: indexVersion, position }] = replica.catalog.indexes;
  const step = { position, start: position, end: "kl", keyCountMax: 40, sizeBytesMax: 1e6 };
  const entry = cold.seal({ command: { kind: "build", indexVersion, ...step } });
  const hasRead: boolean[] = [];
  for (const [isLeading, mode] of [[true, "sync"], [true, "async"], [false, "sync"]] as const) {
    if (!isLeading) replica.lead(false);
    engine.readPolicy.mode = mode;
    reads.reset();
    const prefetch = replica.prefetch(entry, clock);
    await prefetch.whenReady();
    prefetch.release();
    hasRead.push(reads.syncCount + reads.asyncCount > 0);
  }
  deepEqual(hasRead, [false, true, true]);
});

Deno.test("A step of an index build pauses among deleted keys, which do not count", async () => {
  const dead = Array.from({ length: 600 }, (_, at) => `k0${at}`);
  const changes = [
    transaction({ mutations: dead.map((key) => ({ op: "set", key, value: json(1) })) }),
    transaction({ mutations: dead.map((key) => ({ op: "delete", key })) }),
  ];
  await using cold = await coldReplica([setAll(), ...changes, index]);
  const { replica } = cold;
  const [{ version: indexVersion, position }] = replica.catalog.indexes;
  const step = { position, start: position, end: "kl", keyCountMax: 1, sizeBytesMax: 1e6 };
  const entry = cold.seal({ command: { kind: "build", indexVersion, ...step } });
  ok(
    [...replica.applyInSlices(entry, { isSliceOver: () => true, wantsResults: true })].length >= 3,
  );
  equal(replica.catalog.indexes[0].position, `k${keys[1]}`);
});
