import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { encodeMessage, readMessage } from "../../../consensus/peers/message_codec.ts";
import type { Message } from "../../../consensus/raft/message.ts";
import type { Entry, EntryKind } from "../../../consensus/raft/types.ts";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../../storage/env/mod.ts";
import * as fc from "../../support/fast_check.ts";

const number = fc.oneof(fc.nat(300), fc.maxSafeNat());
const entry: fc.Arbitrary<Entry> = fc.record({
  kind: fc.constantFrom<EntryKind>("command", "membership", "noop"),
  index: number,
  term: number,
  payload: fc.uint8Array({ maxLength: 300 }),
});
const ids = fc.uniqueArray(fc.integer({ min: 1, max: 50 }), { maxLength: 5 })
  .map((list) => list.toSorted((a, b) => a - b));
const head = { from: number, to: number, term: number };
/** Every kind, so that a new one fails the type check here. */
const messages: Record<Exclude<Message["kind"], "stored">, fc.Arbitrary<Message>> = {
  preVote: voteRequest("preVote"),
  vote: voteRequest("vote"),
  preVoteResponse: voteResponse("preVoteResponse"),
  voteResponse: voteResponse("voteResponse"),
  append: fc.record({
    kind: fc.constant("append" as const),
    ...head,
    previousIndex: number,
    previousTerm: number,
    entries: fc.array(entry, { maxLength: 5 }),
    commitIndex: number,
    safeIndex: number,
  }),
  appendResponse: fc.record({
    kind: fc.constant("appendResponse" as const),
    ...head,
    isAccepted: fc.boolean(),
    matchIndex: number,
    hintTerm: number,
    previousIndex: number,
    durableIndex: number,
    isFull: fc.boolean(),
  }),
  heartbeat: fc.record({
    kind: fc.constant("heartbeat" as const),
    ...head,
    commitIndex: number,
    safeIndex: number,
    round: number,
    isQuiet: fc.boolean(),
    note: number,
    noteIndex: number,
  }),
  heartbeatResponse: fc.record({
    kind: fc.constant("heartbeatResponse" as const),
    ...head,
    round: number,
    durableIndex: number,
    note: number,
  }),
  snapshot: fc.record({
    kind: fc.constant("snapshot" as const),
    ...head,
    index: number,
    indexTerm: number,
    membership: fc.record({ voters: ids, votersOutgoing: ids, learners: ids, witnesses: ids }),
  }),
  timeoutNow: fc.record({ kind: fc.constant("timeoutNow" as const), ...head }),
};
const anyMessage = fc.oneof(...Object.values(messages));

function voteRequest(kind: "preVote" | "vote"): fc.Arbitrary<Message> {
  return fc.record({
    kind: fc.constant(kind),
    ...head,
    lastIndex: number,
    lastTerm: number,
    isForced: fc.boolean(),
  });
}

function voteResponse(kind: "preVoteResponse" | "voteResponse"): fc.Arbitrary<Message> {
  return fc.record({ kind: fc.constant(kind), ...head, isGranted: fc.boolean() });
}

function encoded(message: Message): Uint8Array {
  const out = new ByteWriter();
  encodeMessage(out, message);
  return out.copy();
}

for (const [kind, arbitrary] of Object.entries(messages)) {
  Deno.test(`readMessage() reads every ${kind} as it was written`, async () => {
    await fc.assert(fc.property(arbitrary, (message) => {
      deepEqual(decodeMessage(encoded(message)), { ...message });
    }));
  });
}

Deno.test("a vote carries its handover note, if it has one", () => {
  const vote = { kind: "voteResponse", from: 1, to: 2, term: 3, isGranted: true } as const;
  const noted = { ...vote, handoverNote: 1_790_000_000_000_000 };
  deepEqual(decodeMessage(encoded(noted)), noted);
  deepEqual(decodeMessage(encoded(vote)), vote);
});

Deno.test("readMessage() of any other bytes throws, and nothing worse", async () => {
  let refusedCount = 0;
  await fc.assert(
    fc.property(anyMessage, fc.iterator(fc.nat(), { minLength: Infinity }), (message, chances) => {
      const bytes = encoded(message);
      for (let round = 0; round < 10; round++) {
        const mutated = mutate(bytes, () => chances.next().value as number);
        try {
          decodeMessage(mutated);
        } catch (error) {
          ok(error instanceof MalformedBytesError, String(error));
          refusedCount++;
        }
      }
    }),
    { numRuns: 2_500 },
  );
  ok(refusedCount > 1_000, `${refusedCount}`);
});

Deno.test("readMessage() refuses every message that was cut short", async () => {
  await fc.assert(
    fc.property(anyMessage, (message) => {
      const bytes = encoded(message);
      for (let length = 0; length < bytes.length; length++) {
        throws(() => decodeMessage(bytes.subarray(0, length)), MalformedBytesError);
      }
    }),
    { numRuns: 200 },
  );
});

Deno.test("readMessage() copies payloads", () => {
  const message: Message = {
    kind: "append",
    from: 1,
    to: 2,
    term: 3,
    previousIndex: 4,
    previousTerm: 3,
    entries: [{ kind: "command", index: 5, term: 3, payload: Uint8Array.of(9) }],
    commitIndex: 4,
    safeIndex: 0,
  };
  const bytes = encoded(message);
  const found = decodeMessage(bytes);
  bytes.fill(0);
  equal(found.kind === "append" && found.entries[0].payload[0], 9);
});

Deno.test("encodeMessage() refuses a message for its own node", () => {
  const stored: Message = { kind: "stored", from: 1, to: 1, term: 1, index: 1, indexTerm: 1 };
  throws(() => encodeMessage(new ByteWriter(), stored), TypeError);
});

function mutate(bytes: Uint8Array, chance: () => number): Uint8Array {
  const target = bytes.slice();
  for (let count = 1 + chance() % 4; count > 0; count--) {
    target[chance() % target.length] = chance();
  }
  return target.subarray(0, chance() % 4 === 0 ? chance() % (target.length + 1) : target.length);
}

function decodeMessage(bytes: Uint8Array) {
  return readMessage(new ByteReader(bytes));
}
