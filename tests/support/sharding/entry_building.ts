/**
 * Builds entries as a group would, for tests that apply without one.
 *
 * @module
 */
import { type IndexScope, parsePattern } from "../../../storage/mod.ts";
import { type Batch, isBatchable } from "../../../sharding/shard/commands/batch.ts";
import type { Build } from "../../../sharding/shard/commands/build.ts";
import type { Claim } from "../../../sharding/shard/commands/claim.ts";
import type { Reshard } from "../../../sharding/shard/commands/reshard.ts";
import {
  encodeCommand,
  footprint,
  type ImportCommand,
  type StepCommand,
  type UpkeepCommand,
} from "../../../sharding/shard/commands/command.ts";
import type { CommandContext } from "../../../sharding/shard/commands/kind.ts";
import type { Command } from "../../../sharding/shard/api/database.ts";
import {
  type EntryHeader,
  entryHeaderSizeBytes,
  writeEntryHeader,
} from "../../../sharding/shard/commands/entry_header.ts";
import { ByteWriter } from "../../../storage/env/mod.ts";

/** A command with what goes into the log beside it. */
export interface DraftCommand<Drafted = Command | UpkeepCommand> extends Partial<CommandContext> {
  readonly command: Drafted;
}

/** The value limit of drafts that name none. */
export const draftValueSizeBytesMax = 100;

/** Returns an entry's payload: the header, then each command behind its length. */
export function buildEntry(
  header: Partial<EntryHeader> & Pick<EntryHeader, "base">,
  drafts: readonly DraftCommand<
    Command | Batch | UpkeepCommand | StepCommand | ImportCommand | Reshard | Build | Claim
  >[],
): Uint8Array {
  const out = new ByteWriter();
  out.reserve(entryHeaderSizeBytes);
  for (const { command, ...context } of drafts) {
    const start = out.reserve(4);
    encodeCommand(out, command, { valueSizeBytesMax: draftValueSizeBytesMax, ...context });
    out.u32At(start, out.length - start - 4);
  }
  const payload = out.copy();
  writeEntryHeader(payload, 0, { windowEnd: header.base, watermark: 0, ...header });
  return payload;
}

/** Returns a put of text. */
export function putText(key: string, text: string, contentType = "text/plain"): Command {
  return { kind: "put", key, value: { bytes: new TextEncoder().encode(text), contentType } };
}

/** Returns a transaction of the parts given. */
export function transaction(
  parts: Partial<Extract<Command, { kind: "transaction" }>>,
): Extract<Command, { kind: "transaction" }> {
  return { kind: "transaction", checks: [], mutations: [], reads: [], ...parts };
}

/** Returns a batch command whose first operation has a position. Each has its own writer. */
export function batchOf(commands: readonly Command[], from = 0): Batch {
  const operations = commands.map((command, at) => {
    if (!isBatchable(command)) throw new TypeError(`A batch cannot contain ${command.kind}`);
    return { index: from + at, command, writer: `n/${from + at}`, touched: footprint(command) };
  });
  return { kind: "batch", operations };
}

/** Returns a request identity of two fill bytes. */
export function identity(id: number, fingerprint: number) {
  return {
    id: new Uint8Array(16).fill(id),
    fingerprint: new Uint8Array(16).fill(fingerprint),
  };
}

/** Returns the command that puts JSON. */
export function putJson(key: string, json: unknown, ttlMicros?: number): Command {
  const bytes = new TextEncoder().encode(JSON.stringify(json));
  return { kind: "put", key, value: { bytes, contentType: "application/json", ttlMicros } };
}

/** Returns the command that declares an index. */
export function createIndex(prefix: string, fields: string, isUnique = false): Command {
  return {
    kind: "declare",
    declaration: { action: "create_index", ...indexScope(prefix), fields, isUnique },
  };
}

/** Returns a prefix or a pattern as declarations have it. */
export function indexScope(prefix: string): IndexScope {
  const pattern = parsePattern(prefix);
  return pattern === undefined ? { prefix } : { prefix: pattern.head, tail: pattern.tail };
}
