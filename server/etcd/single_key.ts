/**
 * Shortcuts for the two most frequent gRPC calls: a Range of one key's newest value, and a plain Put.
 *
 * They give the same results as a transaction of one operation, with half of its CPU time. Each returns undefined
 * for a request that it does not cover, including every invalid one.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { ByteWriter, finishSteps, ignoring } from "../../storage/env/mod.ts";
import { type GetResult, type StoredValue, writeCountersOf } from "../node/mod.ts";
import { ShortageError } from "../middleware/request_memory.ts";
import { runCommand } from "../routes/keys/commands.ts";
import { jsonStepSizeBytes } from "../wire/json_validity.ts";
import { keySizeBytesMax } from "../wire/limits.ts";
import { type Call, frameHeadSizeBytes } from "./call.ts";
import { encodeInSteps } from "./large_response.ts";
import { answerInPieces, smallResultBytesMax } from "./request_store.ts";
import type { KeyValue, PutRequest, RangeRequest, RequestOp } from "./requests.ts";
import { compactionKey, currentRevision, keyOf, keyValueOf } from "./snapshot.ts";
import { contentTypeOf } from "./txn.ts";
import { writeBytes, writeInteger } from "./watch_events.ts";

/** Tags of the fields that are written here: their number, and 0 for a varint or 2 for bytes. */
const tags = {
  header: 1 << 3 | 2,
  kvs: 2 << 3 | 2,
  count: 4 << 3,
  revision: 3 << 3,
  key: 1 << 3 | 2,
  createRevision: 2 << 3,
  modRevision: 3 << 3,
  version: 4 << 3,
  value: 5 << 3 | 2,
} as const;

/** A larger value would leave the writers large. */
const reusedSizeBytesMax = 16_384;
const out = new ByteWriter(1_024);
const nested = new ByteWriter(1_024);

/** Answers a Range of one key. @param runAlone Takes over if a large value has to wait for memory. */
export function readOneKey(
  call: Call,
  request: RangeRequest,
  runAlone: (call: Call, operation: RequestOp) => Promise<Response>,
): Response | Promise<Response> | undefined {
  const { exchange } = call;
  const isPlain = request.rangeEnd.length === 0 && !request.countOnly && !request.keysOnly &&
    request.sortOrder === 0 && request.sortTarget === 0 && request.revision === 0n &&
    request.minModRevision === 0n && request.maxModRevision === 0n &&
    request.minCreateRevision === 0n && request.maxCreateRevision === 0n;
  const key = isPlain ? plainKeyOf(call, request.key) : undefined;
  if (key === undefined) return undefined;
  const { context: { database, cluster }, deadlineMs } = exchange;
  exchange.touched = [key];
  if (request.serializable) exchange.stalenessMsMax = Infinity;
  exchange.caller.rights.checkKey("read", key);
  const answer = ({ value, version }: GetResult): Response | Promise<Response> => {
    exchange.sawVersion(version, key);
    if (value !== undefined && value.bytes.length > smallResultBytesMax) {
      const kvs = [keyValueOf(key, value)];
      const fields = { header: call.headers.of(version), kvs, count: 1n };
      return answerLarge(call, fields) ?? runAlone(call, { requestRange: request });
    }
    return answerValue(call, { key, keyBytes: request.key, value, revision: version });
  };
  // With several shards, the version of a key's shard is not the cluster's revision.
  const found = cluster.shardMap.count === 1 ? database.getNow(key) : undefined;
  if (found !== undefined && found.version > 0) return answer(found);
  if (request.serializable) return undefined;
  return Promise.resolve(currentRevision({ database, deadlineMs })).then(async (at) => {
    const { value } = await database.get(key, { at, deadlineMs });
    return answer({ value, version: at });
  });
}

/** Answers a Put of a small value without options. */
export function putOneKey(call: Call, request: PutRequest): Promise<Response> | undefined {
  const { value: bytes } = request;
  const isPlain = !request.prevKv && !request.ignoreValue && !request.ignoreLease &&
    request.lease === 0n && bytes.length <= jsonStepSizeBytes;
  const key = isPlain ? plainKeyOf(call, request.key) : undefined;
  if (key === undefined) return undefined;
  const value = { bytes, contentType: finishSteps(contentTypeOf(bytes)) };
  const mutations = [{ op: "set_counted", key, value }] as const;
  return runCommand(call.exchange, { kind: "transaction", checks: [], mutations, reads: [] })
    .then(({ version }) => {
      beginResponse(call, version);
      return endResponse(call);
    });
}

function plainKeyOf({ isJson }: Call, bytes: Uint8Array): string | undefined {
  if (isJson || bytes.length === 0 || bytes.length > keySizeBytesMax) return undefined;
  const key = keyOf(bytes);
  return key === compactionKey ? undefined : key;
}

/** Returns undefined if there is no memory for the value now. */
function answerLarge(call: Call, fields: { readonly kvs: KeyValue[] }): Response | undefined {
  const pieces = finishSteps(encodeInSteps("RangeResponse", fields, false));
  return ignoring(ShortageError, () => answerInPieces(call, pieces, fields.kvs[0].value.length));
}

function answerValue(
  call: Call,
  { key, keyBytes, value, revision }: {
    readonly key: string;
    readonly keyBytes: Uint8Array;
    readonly value: StoredValue | undefined;
    readonly revision: number;
  },
): Response {
  if (
    value !== undefined && (value.lease !== undefined || value.bytes.length > reusedSizeBytesMax)
  ) {
    const kvs = [keyValueOf(key, value)];
    return call.answer("RangeResponse", { header: call.headers.of(revision), kvs, count: 1n });
  }
  beginResponse(call, revision);
  if (value === undefined) return endResponse(call);
  const { createdAt, writeCount } = writeCountersOf(value);
  nested.clear();
  writeBytes(nested, tags.key, keyBytes);
  writeInteger(nested, tags.createRevision, createdAt);
  writeInteger(nested, tags.modRevision, value.version);
  writeInteger(nested, tags.version, writeCount);
  writeBytes(nested, tags.value, value.bytes);
  writeBytes(out, tags.kvs, nested.view());
  writeInteger(out, tags.count, 1);
  return endResponse(call);
}

/** Starts a frame with the header of a response. */
function beginResponse({ headers }: Call, revision: number): void {
  nested.clear();
  nested.bytes(headers.encodedFor(revision));
  writeInteger(nested, tags.revision, revision);
  out.clear();
  for (let count = 0; count < frameHeadSizeBytes; count++) out.u8(0);
  writeBytes(out, tags.header, nested.view());
}

function endResponse({ exchange, contentType }: Call): Response {
  // Small buffers come from a pool, which is much cheaper than an array with its own memory.
  const frame = Buffer.from(out.view());
  frame.writeUInt32BE(frame.length - frameHeadSizeBytes, 1);
  return exchange.answer(200, contentType, frame);
}
