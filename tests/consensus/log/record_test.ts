import { deepEqual, equal, throws } from "node:assert/strict";
import { ByteWriter, MalformedBytesError } from "../../../storage/env/mod.ts";
import type { LogRecord } from "../../../consensus/log/record.ts";
import {
  readRecords,
  readSegmentHeader,
  recordSizeBytesMax,
  writeEntry,
  writeRecord,
  writeSegmentHeader,
} from "../../../consensus/log/record.ts";
import { encodeMembership } from "../../../consensus/raft/membership.ts";
import { frameHeaderSizeBytes, startFrame } from "../../../storage/log/mod.ts";
import { placedEntry } from "../log_fixture.ts";
import * as fc from "../../support/fast_check.ts";

const nodes = fc.uniqueArray(fc.integer({ min: 1, max: 300 }), { maxLength: 9 })
  .map((ids) => ids.sort((left, right) => left - right));
const number = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER });
const membership = fc.record(
  { voters: nodes, votersOutgoing: nodes, learners: nodes, witnesses: nodes },
  { noNullPrototype: true },
);
const entry = { kind: fc.constant("entry" as const), groupId: number, term: number, index: number };
const record: fc.Arbitrary<LogRecord> = fc.oneof(
  fc.record({
    ...entry,
    entryKind: fc.constantFrom("command" as const, "noop" as const),
    payload: fc.uint8Array({ maxLength: 50 }),
  }),
  fc.record({
    ...entry,
    entryKind: fc.constant("membership" as const),
    payload: membership.map(encodeMembership),
  }),
  fc.record(
    {
      kind: fc.constant("hardState" as const),
      groupId: number,
      hardState: fc.record(
        { term: number, vote: number, commit: number },
        { noNullPrototype: true },
      ),
    },
    { noNullPrototype: true },
  ),
  fc.record(
    {
      kind: fc.constant("base" as const),
      groupId: number,
      term: number,
      index: number,
      membership,
    },
    { noNullPrototype: true },
  ),
  fc.record({ kind: fc.constant("removal" as const), groupId: number }, { noNullPrototype: true }),
  fc.record(
    { kind: fc.constant("beginning" as const), segment: number },
    { noNullPrototype: true },
  ),
);

/** Returns the body of a frame with these records. The term before an entry is its index. */
function write(records: readonly LogRecord[]): Uint8Array {
  const out = new ByteWriter();
  startFrame(out);
  for (const record of records) {
    const start = out.length;
    if (record.kind === "entry") {
      const placed = writeEntry(out, record, record.index);
      const body = out.view().subarray(frameHeaderSizeBytes);
      deepEqual(body.subarray(placed.start, placed.end), record.payload);
      deepEqual([...readRecords(body)].at(-1), placed);
    } else {
      writeRecord(out, record);
    }
    equal(out.length - start <= recordSizeBytesMax(record), true);
  }
  return out.copy().subarray(frameHeaderSizeBytes);
}

function read(body: Uint8Array): LogRecord[] {
  return [...readRecords(body)].map((record) => {
    if (record.kind !== "entry") return record;
    const { kind, groupId, entryKind, term, index, start, end } = record;
    return { kind, groupId, entryKind, term, index, payload: body.slice(start, end) };
  });
}

Deno.test("readRecords() returns the written records in order", async () => {
  await fc.assert(fc.property(fc.array(record, { maxLength: 8 }), (records) => {
    deepEqual(read(write(records)), records.map((each) => ({ ...each })));
  }));
});

Deno.test("readRecords() refuses a body that is cut short", () => {
  const payload = new Uint8Array([1, 2, 3]);
  const body = write([{ kind: "entry", groupId: 300, term: 1, index: 9, payload }]);
  for (let sizeBytes = 1; sizeBytes < body.length; sizeBytes++) {
    throws(() => read(body.slice(0, sizeBytes)), MalformedBytesError);
  }
  throws(() => read(new Uint8Array([10])), MalformedBytesError);
});

Deno.test("readRecords() reads an entry of format 1: a command without a previous term", () => {
  const out = new ByteWriter();
  out.u8(3);
  for (const each of [7, 2, 5, 2]) out.varint(each);
  out.bytes(new Uint8Array([8, 9]));
  const [entry] = readRecords(out.view());
  deepEqual(entry, placedEntry({ groupId: 7, term: 2, index: 5, start: 5, end: 7 }));
});

Deno.test("readRecords() throws only MalformedBytesError on random bytes", async () => {
  await fc.assert(fc.property(fc.uint8Array({ maxLength: 60 }), (bytes) => {
    try {
      for (const record of readRecords(bytes)) void record;
    } catch (error) {
      equal(error instanceof MalformedBytesError, true);
    }
  }));
});

Deno.test("readSegmentHeader() returns the written header, and refuses an entry", () => {
  const out = new ByteWriter();
  const header = { formatVersion: 1, number: 2 ** 40, sizeBytes: 1_024 };
  writeSegmentHeader(out, header);
  equal(out.length, 21);
  deepEqual(readSegmentHeader(out.view()), header);
  const entry = { kind: "entry", groupId: 1, term: 1, index: 1, payload: out.copy() } as const;
  throws(() => readSegmentHeader(write([entry])), MalformedBytesError);
});
