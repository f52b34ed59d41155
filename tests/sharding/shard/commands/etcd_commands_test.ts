import { deepEqual, equal, ok } from "node:assert/strict";
import { onLease } from "../../../../sharding/shard/commands/lease_mutation.ts";
import type { Mutation } from "../../../../sharding/shard/commands/mutation.ts";
import { treeKeyOf } from "../../../../sharding/shard/model/key_codec.ts";
import {
  etcdIdOf,
  isEtcdLease,
  leaseIdOf,
  leaseIdOfEtcd,
  recordEntryOf,
} from "../../../../sharding/shard/model/lease.ts";
import {
  decodeValue,
  encodeHead,
  withoutCounters,
  writeCountersOf,
} from "../../../../sharding/shard/model/value.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import { buildEntry, transaction } from "../../../support/sharding/entry_building.ts";

const value = { bytes: Uint8Array.of(49), contentType: "text/plain" };
const counted: Mutation = { op: "set_counted", key: "k", value };
const lease = leaseIdOfEtcd(7n);

function open() {
  const clock = new SetClock();
  const driven = new DrivenReplica(clock, undefined, { retentionMs: 60_000 });
  const run = (...mutations: Mutation[]) => {
    const payload = buildEntry({ base: 0 }, [{ command: transaction({ mutations }) }]);
    clock.micros += 1_000;
    driven.replica.sealHeader(payload, 0, 1);
    return driven.replica.apply({ index: ++driven.index, term: 1, payload })[0];
  };
  const stored = (entry: string) => driven.engine.get(entry, driven.replica.lastVersion);
  return { run, stored, last: () => driven.replica.lastVersion };
}

Deno.test("The stored forms of counters and of etcd's lease IDs never change", () => {
  const head = { contentType: "text/plain", writer: "w", expiry: 9, lease: "ab" };
  const encoded = (fields: object) => {
    const out = new ByteWriter();
    encodeHead(out, { ...head, ...fields });
    return out.copy();
  };
  const counters = { createdAt: 5, writeCount: 2 };
  equal(encoded({ counters }).toHex(), "ff090000000000000001774305000000000000000202616203");
  deepEqual(withoutCounters(encoded({ counters })), encoded({}));
  const { lease: none, counters: found } = decodeValue(encoded({ counters, lease: undefined }), 1);
  deepEqual([none, found], [undefined, counters]);
  equal(lease, "3c64fec70000000000000007");
  for (const id of [1n, -1n, 2n ** 63n - 1n]) equal(etcdIdOf(leaseIdOfEtcd(id)), id);
  deepEqual([lease, leaseIdOf("00000000", 7), "00000000"].map(isEtcdLease), [true, false, false]);
});

Deno.test("set_counted continues the counters of a key, and any other write restarts them", () => {
  const { run, stored, last } = open();
  const counters = () => {
    const found = stored(treeKeyOf("k"));
    return found && writeCountersOf(decodeValue(found.bytes, found.version));
  };
  run({ op: "set", key: "k", value });
  const createdAt = last();
  run(counted);
  run(counted, counted);
  deepEqual(counters(), { createdAt, writeCount: 4 });
  for (const before of [{ op: "delete", key: "k" }, { op: "set", key: "k", value }] as const) {
    run(before, counted);
    deepEqual(counters(), { createdAt: last(), writeCount: 1 });
    run(counted);
  }
  run({ op: "append", key: "k", value });
  deepEqual(counters(), { createdAt: last(), writeCount: 1 });
});

Deno.test("A delayed removal leaves a lease alone that was granted again", () => {
  const { run, stored } = open();
  const grant = onLease({ action: "grant_id", lease, ttlMs: 1_000 });
  const close = onLease({ action: "close", lease });
  run(grant);
  run(close);
  deepEqual(run(grant), { outcome: "refused", reason: "lease_exists", key: "", lease });
  const versions = [stored(recordEntryOf(lease))?.version ?? 0];
  const removal: Mutation[] = [
    onLease({ action: "expect", lease, condition: { kind: "version", versions } }),
    onLease({ action: "end", lease }),
    { op: "lease", action: "release", key: "k", lease },
  ];
  equal(run(...removal).outcome, "committed");
  equal(run(grant).outcome, "committed");
  run(onLease({ action: "attach", lease, keys: ["k"] }), {
    ...counted,
    value: { ...value, lease },
  });
  equal(run(...removal).outcome, "refused");
  run(close);
  equal(run(...removal).outcome, "refused");
  ok(stored(recordEntryOf(lease)) && stored(treeKeyOf("k")));
});
