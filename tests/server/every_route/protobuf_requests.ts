/**
 * Generates the requests of the etcd port and of KV Connect, whose routes declare only that their bodies are bytes.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { type DescField, type DescMessage, ScalarType } from "npm:@bufbuild/protobuf@2.17.0";
import { framed } from "../../../server/api/etcd/call.ts";
import {
  encodeMessage,
  messageJson,
  type MessageName,
  schemaOf,
} from "../../../server/api/etcd/messages.ts";
import type { RouteDescription } from "../../../server/requests/exchange/route.ts";
import { latin1Bytes } from "../../../storage/env/mod.ts";
import { message, textKey } from "../api/kv_connect/kv_client.ts";
import type { GeneratedRequest, Vocabulary } from "./vocabulary.ts";

/** The etcd ID of the lease that requests name most often. */
export const etcdLeaseId = 7n;

const etcdMethods: Readonly<Record<string, readonly [MessageName, gatewayPath?: string]>> = {
  "KV/Range": ["RangeRequest", "kv/range"],
  "KV/Put": ["PutRequest", "kv/put"],
  "KV/DeleteRange": ["DeleteRangeRequest", "kv/deleterange"],
  "KV/Txn": ["TxnRequest", "kv/txn"],
  // A compaction would remove the history that later requests read.
  "KV/Compact": ["Empty", "kv/compaction"],
  "Watch/Watch": ["WatchRequest", "watch"],
  "Lease/LeaseGrant": ["LeaseGrantRequest", "lease/grant"],
  "Lease/LeaseRevoke": ["LeaseRequest", "lease/revoke"],
  "Lease/LeaseTimeToLive": ["LeaseTimeToLiveRequest", "lease/timetolive"],
  "Lease/LeaseLeases": ["Empty", "lease/leases"],
  "Lease/LeaseKeepAlive": ["LeaseRequest", "lease/keepalive"],
  "Lock/Lock": ["LockRequest", "lock/lock"],
  "Lock/Unlock": ["UnlockRequest", "lock/unlock"],
  "Election/Campaign": ["CampaignRequest", "election/campaign"],
  "Election/Proclaim": ["ProclaimRequest", "election/proclaim"],
  "Election/Resign": ["ResignRequest", "election/resign"],
  "Election/Leader": ["LeaderRequest", "election/leader"],
  "Election/Observe": ["LeaderRequest", "election/observe"],
  "Cluster/MemberList": ["Empty", "cluster/member/list"],
  "Maintenance/Status": ["Empty", "maintenance/status"],
  "Maintenance/Alarm": ["AlarmRequest", "maintenance/alarm"],
  "Maintenance/Defragment": ["Empty", "maintenance/defragment"],
  "Auth/AuthStatus": ["Empty", "auth/status"],
  "Auth/Authenticate": ["AuthenticateRequest", "auth/authenticate"],
  "Health/Check": ["HealthCheckRequest"],
  "Health/Watch": ["HealthCheckRequest"],
};

/** Returns the request message of a method, and its path in the gateway. */
export function etcdMethodOf(
  { path }: RouteDescription,
): readonly [MessageName, gatewayPath?: string] {
  const method = etcdMethods[path.slice(path.lastIndexOf(".") + 1)];
  ok(method !== undefined, `Add ${path} to etcdMethods`);
  return method;
}

/** Returns random messages of a method, each for gRPC and for the JSON gateway. */
export function etcdRequests(route: RouteDescription, words: Vocabulary): GeneratedRequest[] {
  const [name, gatewayPath] = etcdMethodOf(route);
  const length = name === "Empty" ? 1 : /Range|Txn|Watch/.test(name) ? 60 : 12;
  return Array.from({ length }).flatMap((): GeneratedRequest[] => {
    const fields = drawMessage(schemaOf(name), words);
    const grpc = grpcRequest(route, fields);
    return gatewayPath === undefined ? [grpc] : [grpc, gatewayRequest(route, fields)];
  });
}

/** Returns a call of a method over gRPC. */
export function grpcRequest(route: RouteDescription, fields: object): GeneratedRequest {
  const headers = { "content-type": "application/grpc" };
  const body = framed([encodeMessage(etcdMethodOf(route)[0], fields)]);
  return { port: "grpc", method: "POST", target: route.path, headers, body };
}

/** Returns a call of a method through the JSON gateway. */
export function gatewayRequest(route: RouteDescription, fields: object): GeneratedRequest {
  const [name, path] = etcdMethodOf(route);
  const body = new TextEncoder().encode(messageJson(name, fields));
  return { port: "gateway", method: "POST", target: `/v3/${path}`, headers: {}, body };
}

/** Returns the requests of a call for each database. */
export function kvConnectRequests(route: RouteDescription, words: Vocabulary): GeneratedRequest[] {
  const key = textKey("k");
  const ranges = [[key, `${key}\0`], ["", "\xff"], [key, "\xff"], ["", key]];
  const operand = message([1, new Uint8Array(8)], [2, 2]);
  const bodies = {
    openKv: [new TextEncoder().encode('{"supportedVersions":[1,2,3]}')],
    readKv: ranges.flatMap(([start, end]) =>
      [0, 1].map((reverse) => message([1, message([1, start], [2, end], [3, 99], [4, reverse])]))
    ),
    writeKv: [
      message([1, message([1, key])]),
      ...[3, 4, 5, 1, 2].map((type) => message([2, message([1, key], [2, operand], [3, type])])),
    ],
    watchKv: [message([1, message([1, key])])],
  }[route.operation];
  ok(bodies !== undefined, `Add the messages of ${route.operation}`);
  const targets = words.valuesOf("name").map((name) => route.path.replace("{name}", `${name}`));
  return [...new Set(targets)].flatMap((target) =>
    bodies.map((body) => ({ port: "api", method: "POST", target, headers: {}, body } as const))
  );
}

function drawMessage({ name, fields }: DescMessage, words: Vocabulary): object {
  const isOneOf = name === "RequestOp" || name === "WatchRequest";
  const present = isOneOf
    ? [words.draw(fields)]
    : fields.filter((field) =>
      /^(key|name|leader|success|ID|TTL)$/.test(field.name) ||
      words.oneIn(field.name === "range_end" || fields.length < 7 ? 2 : 5)
    );
  return Object.fromEntries(present.map((field) => {
    const value = drawField(field, words);
    return [field.localName, field.fieldKind === "list" ? [value] : value];
  }));
}

function drawField(field: DescField, words: Vocabulary): unknown {
  const { name } = field;
  if (field.message !== undefined) return drawMessage(field.message, words);
  if (field.enum !== undefined) return words.random.below(field.enum.values.length);
  if (field.scalar === ScalarType.BOOL) return true;
  if (field.scalar === ScalarType.STRING) return "";
  if (field.scalar !== ScalarType.BYTES) {
    if (name.includes("rev")) return BigInt(words.known.revision);
    return name === "TTL" ? 3_600n : words.draw([etcdLeaseId, 1n]);
  }
  if (name === "value") return latin1Bytes(JSON.stringify(words.draw(words.valuesOf(name))));
  const texts = name === "range_end"
    ? ["db/b0", "\0", ...words.valuesOf("end")]
    : [...words.valuesOf("key"), "\0", "db", "db/b/"];
  return latin1Bytes(String(words.draw(texts)));
}
