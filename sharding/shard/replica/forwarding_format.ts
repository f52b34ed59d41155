/**
 * The wire format of forwarded commands.
 *
 * ```
 * run            command as the log has it      answer: result (command_result.ts)
 * run_sequence   (varint length, command)*      answer: (u8 0 result | 1 failure as JSON, varint length, body)*
 * ```
 *
 * The `run` calls of one event-loop iteration travel as one `run_many` (`consensus/peers/many.ts`).
 *
 * @module
 */
import { PeerCallError } from "../../../consensus/mod.ts";
import { ByteReader, writePooled } from "../../../storage/env/mod.ts";
import { type AppliedResult, decodeResult, encodeResult } from "../model/command_result.ts";
import { type CallKind, packBody, unpackBody } from "../rpc/group_calls.ts";

/** The result or failure of one command of a sequence. */
export type Outcome = AppliedResult | PeerCallError;

/** Answer to a request whose identity came with another command. Results begin with another byte. */
const mismatch = 0;

export const runKind: CallKind<Uint8Array, AppliedResult> = {
  name: "run",
  isGathered: true,
  question: { encode: (command) => command, decode: (bytes) => bytes },
  answer: {
    encode: (result) =>
      writePooled((out) => {
        if (result.outcome === "request_mismatch") out.u8(mismatch);
        else encodeResult(out, result);
      }),
    decode: (bytes) =>
      bytes.length === 1 && bytes[0] === mismatch
        ? { outcome: "request_mismatch" }
        : decodeResult(new ByteReader(bytes)),
  },
};

export const sequenceKind: CallKind<readonly Uint8Array[], readonly Outcome[]> = {
  name: "run_sequence",
  question: {
    encode: (commands) => writePooled((out) => commands.forEach((one) => out.bytesPrefixed(one))),
    decode: (bytes) => readAll(bytes, (reader) => reader.bytesPrefixed()),
  },
  answer: { encode: encodeOutcomes, decode: (bytes) => readAll(bytes, readOutcome) },
};

function encodeOutcomes(outcomes: readonly Outcome[]): Uint8Array {
  const bodies = outcomes.map((one) =>
    one instanceof PeerCallError
      ? packBody([one.code, one.message, one.details])
      : runKind.answer.encode(one)
  );
  return writePooled((out) =>
    bodies.forEach((body, at) => {
      out.u8(outcomes[at] instanceof PeerCallError ? 1 : 0);
      out.bytesPrefixed(body);
    })
  );
}

function readOutcome(reader: ByteReader): Outcome {
  const isFailure = reader.u8() === 1;
  const body = reader.bytesPrefixed();
  return isFailure
    ? new PeerCallError(...unpackBody<ConstructorParameters<typeof PeerCallError>>(body))
    : runKind.answer.decode(body);
}

function readAll<Item>(bytes: Uint8Array, read: (reader: ByteReader) => Item): Item[] {
  const reader = new ByteReader(bytes);
  const items: Item[] = [];
  while (reader.remaining > 0) items.push(read(reader));
  return items;
}
