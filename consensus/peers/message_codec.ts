/**
 * Codec of raft messages between nodes.
 *
 * ```
 * u8 kind | varint from | varint to | varint term | fields of the kind, in the order of message.ts
 * ```
 *
 * Numbers are varints, booleans one byte.
 *
 * @module
 */
import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../storage/env/mod.ts";
import { decodeMembership, encodeMembership } from "../raft/membership.ts";
import type { Message, MessageHead } from "../raft/message.ts";
import type { Entry, EntryKind } from "../raft/types.ts";
import { Slab } from "./slab.ts";

// On the wire since version 1: never renumber. `stored` is not among them: a node sends it to itself only.
const kinds = [
  "preVote",
  "vote",
  "preVoteResponse",
  "voteResponse",
  "append",
  "appendResponse",
  "heartbeat",
  "heartbeatResponse",
  "snapshot",
  "timeoutNow",
] as const satisfies readonly Message["kind"][];
const entryKinds: readonly EntryKind[] = ["command", "membership", "noop"];

// An entry takes at least four bytes, so a wrong count ends where the bytes do.
const membershipSizeBytesMax = 65_536;
const payloads = new Slab();

/** Encodes a message. */
export function encodeMessage(out: ByteWriter, message: Message): void {
  if (message.kind === "stored") {
    throw new TypeError("Cannot send a message of kind stored to another node");
  }
  out.u8(kinds.indexOf(message.kind));
  out.varint(message.from);
  out.varint(message.to);
  out.varint(message.term);
  switch (message.kind) {
    case "preVote":
    case "vote":
      out.varint(message.lastIndex);
      out.varint(message.lastTerm);
      return out.u8(message.isForced ? 1 : 0);
    case "preVoteResponse":
    case "voteResponse":
      out.u8(message.isGranted ? 1 : 0);
      if (message.handoverNote === undefined) return;
      return out.varint(message.handoverNote);
    case "append":
      out.varint(message.previousIndex);
      out.varint(message.previousTerm);
      out.varint(message.commitIndex);
      out.varint(message.safeIndex);
      out.varint(message.entries.length);
      for (const entry of message.entries) encodeEntry(out, entry);
      return;
    case "appendResponse":
      out.u8((message.isAccepted ? 1 : 0) | (message.isFull ? 2 : 0));
      out.varint(message.matchIndex);
      out.varint(message.hintTerm);
      out.varint(message.previousIndex);
      return out.varint(message.durableIndex);
    case "heartbeat":
      out.varint(message.commitIndex);
      out.varint(message.safeIndex);
      out.varint(message.round);
      out.u8(message.isQuiet ? 1 : 0);
      out.varint(message.note);
      return out.varint(message.noteIndex);
    case "heartbeatResponse":
      out.varint(message.round);
      out.varint(message.durableIndex);
      out.varint(message.note);
      if (message.appliedIndex === undefined) return;
      out.varint(message.appliedIndex);
      return out.varint(message.syncMs ?? 0);
    case "snapshot":
      out.varint(message.index);
      out.varint(message.indexTerm);
      return out.bytesPrefixed(encodeMembership(message.membership));
    case "timeoutNow":
      return;
  }
}

/** Decodes the rest of a reader as a message. Payloads are copies. @throws {MalformedBytesError} */
export function readMessage(reader: ByteReader): Message {
  const kind = kinds[reader.u8()];
  if (kind === undefined) throw new MalformedBytesError("Invalid message: unknown kind");
  const head = { from: reader.varint(), to: reader.varint(), term: reader.varint() };
  const message = readBody(reader, kind, head);
  reader.expectEnd();
  return message;
}

/** Checks the invariants of a message on which the core relies. @throws {MalformedBytesError} */
export function checkMessage(message: Message): void {
  if (message.kind !== "append") return;
  let before = { index: message.previousIndex, term: message.previousTerm };
  for (const entry of message.entries) {
    const { index, term, kind, payload } = entry;
    if (index !== before.index + 1 || term < before.term || term > message.term) {
      throw new MalformedBytesError(`Invalid append: unexpected entry ${index} of term ${term}`);
    }
    if (kind === "membership") decodeMembership(payload);
    before = entry;
  }
}

function readBody(reader: ByteReader, kind: typeof kinds[number], head: MessageHead): Message {
  // Spreading the head takes longer than reading the whole message.
  const { from, to, term } = head;
  switch (kind) {
    case "preVote":
    case "vote": {
      const lastIndex = reader.varint();
      const lastTerm = reader.varint();
      return { kind, from, to, term, lastIndex, lastTerm, isForced: readFlag(reader) };
    }
    case "preVoteResponse":
    case "voteResponse": {
      const isGranted = readFlag(reader);
      if (reader.remaining === 0) {
        return { kind, from, to, term, isGranted };
      }
      return { kind, from, to, term, isGranted, handoverNote: reader.varint() };
    }
    case "append":
      return readAppend(reader, head);
    case "appendResponse": {
      const flags = reader.u8();
      if (flags > 3) throw new MalformedBytesError(`Invalid response: flags ${flags}`);
      return {
        kind,
        from,
        to,
        term,
        isAccepted: (flags & 1) !== 0,
        isFull: (flags & 2) !== 0,
        matchIndex: reader.varint(),
        hintTerm: reader.varint(),
        previousIndex: reader.varint(),
        durableIndex: reader.varint(),
      };
    }
    case "heartbeat": {
      const commitIndex = reader.varint();
      const safeIndex = reader.varint();
      const round = reader.varint();
      const isQuiet = readFlag(reader);
      const note = reader.varint();
      const noteIndex = reader.varint();
      return { kind, from, to, term, commitIndex, safeIndex, round, isQuiet, note, noteIndex };
    }
    case "heartbeatResponse": {
      const round = reader.varint();
      const durableIndex = reader.varint();
      const note = reader.varint();
      if (reader.remaining === 0) {
        return { kind, from, to, term, round, durableIndex, note };
      }
      const appliedIndex = reader.varint();
      const syncMs = reader.varint();
      return { kind, from, to, term, round, durableIndex, note, appliedIndex, syncMs };
    }
    case "snapshot": {
      const index = reader.varint();
      const indexTerm = reader.varint();
      const sizeBytes = reader.varint();
      if (sizeBytes > membershipSizeBytesMax) {
        throw new MalformedBytesError(`Invalid membership: ${sizeBytes} bytes`);
      }
      const membership = decodeMembership(reader.bytes(sizeBytes));
      return { kind, from, to, term, index, indexTerm, membership };
    }
    case "timeoutNow":
      return { kind, from, to, term };
  }
}

function readAppend(reader: ByteReader, { from, to, term }: MessageHead): Message {
  const previousIndex = reader.varint();
  const previousTerm = reader.varint();
  const commitIndex = reader.varint();
  const safeIndex = reader.varint();
  const count = reader.varint();
  const entries: Entry[] = [];
  for (let place = 0; place < count; place++) entries.push(decodeEntry(reader));
  return {
    kind: "append",
    from,
    to,
    term,
    previousIndex,
    previousTerm,
    commitIndex,
    safeIndex,
    entries,
  };
}

function encodeEntry(out: ByteWriter, entry: Entry): void {
  out.u8(entryKinds.indexOf(entry.kind));
  out.varint(entry.index);
  out.varint(entry.term);
  out.bytesPrefixed(entry.payload);
}

function decodeEntry(reader: ByteReader): Entry {
  const kind = entryKinds[reader.u8()];
  if (kind === undefined) throw new MalformedBytesError("Invalid entry: unknown kind");
  const index = reader.varint();
  const term = reader.varint();
  return { kind, index, term, payload: payloads.copy(reader.bytesPrefixed()) };
}

function readFlag(reader: ByteReader): boolean {
  const flag = reader.u8();
  if (flag > 1) throw new MalformedBytesError(`Invalid boolean: ${flag}`);
  return flag === 1;
}
