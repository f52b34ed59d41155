import { deepEqual, equal } from "node:assert/strict";
import { framed } from "../../../../server/api/etcd/call.ts";
import { encodeMessage, messageJson } from "../../../../server/api/etcd/messages.ts";
import { keyValueOf } from "../../../../server/api/etcd/snapshot.ts";
import { grpcResponse, jsonResponse } from "../../../../server/api/etcd/watch_events.ts";
import { leaseIdOfEtcd } from "../../../../server/node/mod.ts";
import { bytesOf } from "./grpc_calls.ts";

Deno.test("etcd: a response is the same whichever of its events other watches have encoded", () => {
  const [key, version] = ["k\xff\0", 1_798_700_000_000_001];
  const plain = { version, contentType: "text/plain", expiresAt: undefined };
  const counters = { createdAt: 7, writeCount: 300 };
  const values = [
    undefined,
    { ...plain, bytes: bytesOf("") },
    { ...plain, bytes: bytesOf("\xfe".repeat(20_000)), counters, lease: leaseIdOfEtcd(-5n) },
  ];
  const events = values.flatMap((value) =>
    values.map((
      previous,
    ) => ({ kind: value ? "set" : "delete", key, version, value, previous } as const))
  );
  const fields = { header: { memberId: 2n, revision: BigInt(version) }, watchId: 3n };
  const expected = {
    ...fields,
    events: events.map(({ value, previous }) => ({
      type: Number(value === undefined),
      kv: value ? keyValueOf(key, value) : { key: bytesOf(key), modRevision: BigInt(version) },
      prevKv: previous && keyValueOf(key, previous),
    })),
  };
  const parts = [
    encodeMessage("HeaderResponse", fields),
    encodeMessage("WatchResponse", { watchId: fields.watchId }),
  ];
  for (const count of [2, 5, events.length]) {
    const some = <Item>(all: Item[]): Item[] => all.filter((_, at) => at * 4 % all.length < count);
    const own = { ...expected, events: some(expected.events) };
    deepEqual(grpcResponse(parts, some(events)), framed([encodeMessage("WatchResponse", own)]));
    equal(
      new TextDecoder().decode(jsonResponse(fields, some(events))),
      `{"result":${messageJson("WatchResponse", own)}}\n`,
    );
  }
});
