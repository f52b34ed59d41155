/**
 * The messages of etcd's v3 API, in protobuf and in the gateway's JSON.
 *
 * Source: `rpc.proto`, `kv.proto`, `v3lock.proto` and `v3election.proto` of etcd 3.6, and gRPC's `health.proto`.
 *
 * @module
 */
import {
  create,
  type DescMessage,
  type FileRegistry,
  fromBinary,
  fromJson,
  type JsonValue,
  toJsonString,
} from "npm:@bufbuild/protobuf@2.17.0";
import { type Encoder, encoderOf } from "../../formats/protobuf_encoder.ts";
import { jsonNameOf, registryOf, schemaIn } from "../../formats/protobuf_schema.ts";

/** The values of each enumeration, numbered from 0. */
const enumerations = {
  SortOrder: "NONE ASCEND DESCEND",
  SortTarget: "KEY VERSION CREATE MOD VALUE",
  CompareResult: "EQUAL GREATER LESS NOT_EQUAL",
  CompareTarget: "VERSION CREATE MOD VALUE LEASE",
  EventType: "PUT DELETE",
  Filter: "NOPUT NODELETE",
  AlarmAction: "GET ACTIVATE DEACTIVATE",
};

const header = "header ResponseHeader";
const span = "key bytes, range_end bytes";

/** The fields of each message, as `name type [number]`. Without a number, a field follows the one before. */
const messages = {
  Empty: "",
  ResponseHeader: "cluster_id uint64, member_id uint64, revision int64, raft_term uint64",
  HeaderResponse: header,
  KeyValue:
    "key bytes, create_revision int64, mod_revision int64, version int64, value bytes, lease int64",
  RangeRequest:
    `${span}, limit int64, revision int64, sort_order SortOrder, sort_target SortTarget, ` +
    "serializable bool, keys_only bool, count_only bool, min_mod_revision int64, " +
    "max_mod_revision int64, min_create_revision int64, max_create_revision int64",
  RangeResponse: `${header}, kvs KeyValue[], more bool, count int64`,
  PutRequest:
    "key bytes, value bytes, lease int64, prev_kv bool, ignore_value bool, ignore_lease bool",
  PutResponse: `${header}, prev_kv KeyValue`,
  DeleteRangeRequest: `${span}, prev_kv bool`,
  DeleteRangeResponse: `${header}, deleted int64, prev_kvs KeyValue[]`,
  RequestOp: "request_range RangeRequest, request_put PutRequest, " +
    "request_delete_range DeleteRangeRequest, request_txn TxnRequest",
  ResponseOp: "response_range RangeResponse, response_put PutResponse, " +
    "response_delete_range DeleteRangeResponse, response_txn TxnResponse",
  Compare: "result CompareResult, target CompareTarget, key bytes, version int64, " +
    "create_revision int64, mod_revision int64, value bytes, lease int64, range_end bytes 64",
  TxnRequest: "compare Compare[], success RequestOp[], failure RequestOp[]",
  TxnResponse: `${header}, succeeded bool, responses ResponseOp[]`,
  CompactionRequest: "revision int64, physical bool",
  WatchRequest:
    "create_request WatchCreateRequest, cancel_request WatchCancelRequest, progress_request Empty",
  WatchCreateRequest: `${span}, start_revision int64, progress_notify bool, filters Filter[], ` +
    "prev_kv bool, watch_id int64, fragment bool",
  WatchCancelRequest: "watch_id int64",
  WatchResponse: `${header}, watch_id int64, created bool, canceled bool, ` +
    "compact_revision int64, cancel_reason string, fragment bool, events Event[] 11",
  Event: "type EventType, kv KeyValue, prev_kv KeyValue",
  LeaseGrantRequest: "TTL int64, ID int64",
  LeaseRequest: "ID int64",
  LeaseResponse: `${header}, ID int64, TTL int64`,
  LeaseTimeToLiveRequest: "ID int64, keys bool",
  LeaseTimeToLiveResponse: `${header}, ID int64, TTL int64, grantedTTL int64, keys bytes[]`,
  LeaseLeasesResponse: `${header}, leases LeaseRequest[]`,
  Member: "ID uint64, name string, peerURLs string[], clientURLs string[], isLearner bool",
  MemberListResponse: `${header}, members Member[]`,
  StatusResponse: `${header}, version string, dbSize int64, leader uint64, raftIndex uint64, ` +
    "raftTerm uint64, raftAppliedIndex uint64, errors string[], dbSizeInUse int64, " +
    "storageVersion string 11, dbSizeQuota int64, downgradeInfo Empty",
  AlarmRequest: "action AlarmAction",
  AuthStatusResponse: `${header}, enabled bool`,
  AuthenticateRequest: "name string, password string",
  AuthenticateResponse: `${header}, token string`,
  LockRequest: "name bytes, lease int64",
  LockResponse: `${header}, key bytes`,
  UnlockRequest: "key bytes",
  LeaderKey: "name bytes, key bytes, rev int64, lease int64",
  CampaignRequest: "name bytes, lease int64, value bytes",
  CampaignResponse: `${header}, leader LeaderKey`,
  ProclaimRequest: "leader LeaderKey, value bytes",
  ResignRequest: "leader LeaderKey",
  LeaderRequest: "name bytes",
  LeaderResponse: `${header}, kv KeyValue`,
  HealthCheckRequest: "service string",
  HealthCheckResponse: "status int32",
};

/** The name of a message. */
export type MessageName = keyof typeof messages;

/** The JSON fields that hold values of enumerations. */
const enumeratedFields: ReadonlyMap<string, string> = new Map([
  ["sort_order", enumerations.SortOrder],
  ["sortOrder", enumerations.SortOrder],
  ["sort_target", enumerations.SortTarget],
  ["sortTarget", enumerations.SortTarget],
  ["result", enumerations.CompareResult],
  ["target", enumerations.CompareTarget],
  ["filters", enumerations.Filter],
  ["action", enumerations.AlarmAction],
]);

/** The JSON fields that hold 64-bit integers. */
const integerFields: ReadonlySet<string> = new Set(
  Object.values(messages).join().match(/\w+(?= u?int64)/g)
    ?.flatMap((name) => [name, jsonNameOf(name)]),
);
/** A valid integer has at most 20 characters. Converting millions of digits would block the thread for seconds. */
const integerLengthMax = 64;

/** The descriptors of all messages and enumerations. */
export const registry: FileRegistry = registryOf(messages, enumerations);

const encoders = Object.fromEntries(
  Object.keys(messages).map((name) => [name, encoderOf(schemaIn(registry, name))]),
) as Readonly<Record<MessageName, Encoder>>;

/** Decodes a message. Its bytes are views, and its 64-bit numbers are bigints. @throws if it is malformed. */
export function decodeMessage<Message>(
  name: MessageName,
  bytes: Uint8Array,
  isJson: boolean,
): Message {
  const schema = schemaOf(name);
  if (!isJson) return fromBinary(schema, bytes, { readUnknownFields: false }) as Message;
  const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes).trim() || "{}";
  const json: JsonValue = JSON.parse(text, revive);
  return fromJson(schema, json, { ignoreUnknownFields: true }) as Message;
}

/** Encodes a message. Fields may be left out. Two encodings in a row decode as one message with the fields of both. */
export function encodeMessage(
  name: MessageName,
  fields: object,
  prefix?: Uint8Array,
): Uint8Array<ArrayBuffer> {
  return encoders[name](fields, prefix);
}

/** Returns a message as the gateway's JSON. */
export function messageJson(name: MessageName, fields: object): string {
  const schema = schemaOf(name);
  return toJsonString(schema, create(schema, { ...fields }), { useProtoFieldName: true });
}

/** Returns the descriptor of a message. */
export function schemaOf(name: MessageName): DescMessage {
  return schemaIn(registry, name);
}

/** Keeps large integers exact. Rejects overlong ones, and the misspelled enumeration values that the library would skip. */
function revive(name: string, value: unknown, context?: { readonly source?: string }): unknown {
  if (typeof value === "number" && !Number.isSafeInteger(value)) value = context?.source ?? value;
  if (typeof value === "string" && value.length > integerLengthMax && integerFields.has(name)) {
    throw new SyntaxError(`${name} is too long for a 64-bit integer`);
  }
  const known = enumeratedFields.get(name)?.split(" ");
  if (known === undefined) return value;
  for (const one of [value].flat()) {
    if (typeof one !== "string" || known.includes(one)) continue;
    throw new SyntaxError(`${name} must be one of ${known.join(", ")}`);
  }
  return value;
}
