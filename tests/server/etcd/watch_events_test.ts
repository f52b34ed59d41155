import { deepEqual, equal } from "node:assert/strict";
import { framed } from "../../../server/etcd/call.ts";
import { encodeMessage, messageJson } from "../../../server/etcd/messages.ts";
import { keyValueOf } from "../../../server/etcd/snapshot.ts";
import { encodeGrpcResponse, encodeResponse } from "../../../server/etcd/watch_events.ts";
import { leaseIdOfEtcd } from "../../../server/node/mod.ts";
import { bytesOf } from "./grpc_calls.ts";

Deno.test("etcd: events are encoded as the protobuf library encodes them", () => {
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
  deepEqual(
    encodeResponse(fields, events, false),
    framed([encodeMessage("WatchResponse", expected)]),
  );
  deepEqual(
    encodeGrpcResponse(encodeMessage("ResponseHeader", { memberId: 2n }), 3, events),
    encodeResponse(fields, events, false),
  );
  equal(
    new TextDecoder().decode(encodeResponse(fields, events, true)),
    `{"result":${messageJson("WatchResponse", expected)}}\n`,
  );
});
