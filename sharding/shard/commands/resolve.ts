/**
 * The command `resolve`: decides about one lost write of a linked key. It answers `no_value` if there is no such.
 *
 * ```
 * varint length, tree key | [condition] | u8 1 to take the lost write, 0 to keep what is shown | varint length, name
 * ```
 *
 * To take it is a new write over both. To keep what is shown only removes the loser, and tells the other clusters.
 * If that would change the value or count an amount again, what is shown is written once more instead.
 *
 * @module
 */
import { coversKey } from "../../../storage/mod.ts";
import { ByteWriter, type Steps } from "../../../storage/env/mod.ts";
import type { CommandResult } from "../model/command_result.ts";
import { decodeUserKey, treeKeyOf } from "../model/key_codec.ts";
import { refusalOfKeys, treeWrites, without, writesOver } from "../conflicts/change.ts";
import { takenValue } from "../conflicts/conflicts.ts";
import { readRecord } from "../conflicts/record.ts";
import { byRank, viewOf } from "../conflicts/view.ts";
import { nameText } from "../conflicts/write.ts";
import { decodeValue, encodeHead } from "../model/value.ts";
import {
  type ClientCommandKind,
  decodeCondition,
  encodeKeyed,
  type KeyedCommand,
  unmetCondition,
} from "./kind.ts";
import { policies } from "./policies.ts";

/** Ends a conflict. If the key keeps its version, `numbers` of the result has that. */
export interface Resolve extends KeyedCommand {
  readonly kind: "resolve";
  /** That of the lost write, as a `Conflict` has it. */
  readonly name: string;
  readonly take: "lost" | "shown";
}

export const resolve: ClientCommandKind<Resolve> = {
  code: 0x82,
  policy: policies.write,
  client: { access: "keys", quotaKeys: ({ key, take }) => take === "lost" ? [key] : [] },

  encode(out, command) {
    encodeKeyed(out, command);
    out.u8(command.take === "lost" ? 1 : 0);
    out.latin1Prefixed(command.name);
  },

  decode(reader, hasCondition) {
    const key = decodeUserKey(reader);
    const condition = hasCondition ? decodeCondition(reader) : undefined;
    const take = reader.u8() === 1 ? "lost" : "shown";
    const name = reader.latin1Prefixed();
    reader.expectEnd();
    return { kind: "resolve", key, condition, take, name };
  },

  footprint: ({ key }) => ({ reads: [key], writes: [key] }),

  *apply(command, commit): Steps<CommandResult> {
    const { key, name, take } = command;
    const { store, links, version, writer, catalog } = commit;
    if (links === undefined) return { outcome: "no_value", key };
    const context = { store, links, version, writer };
    const before = readRecord(key, context);
    const view = viewOf(before.writes, version, links);
    const lost = view.lost.find((write) => nameText(write) === name);
    if (lost === undefined) return { outcome: "no_value", key };
    const unmet = unmetCondition(command, commit);
    if (unmet !== undefined) return unmet;
    // An amount that is still running has to stay, and be noted: its next addition would bring all of it back.
    const isRunning = lost.isAmount &&
      !before.writes.some((one) => one.birth === lost.birth && byRank(one, lost) < 0);
    const fewer = isRunning ? before.writes : without(before.writes, [lost], context);
    if (take === "shown" && !fewer.includes(lost)) {
      const outcome = { writes: fewer, isTold: true };
      yield* commit.writeTree(treeWrites(key, { before, outcome }, context));
      const numbers = before.shown && [before.shown.version];
      return { ...commit.committed(), ...numbers && { numbers } };
    }
    const refusal = refusalOfKeys([key], context);
    if (refusal?.outcome === "refused" && refusal.reason === "not_home") return refusal;
    const taken = take === "lost" ? takenValue(lost, view) : view.envelope;
    // Only after its link was removed. This command takes no claims.
    const isUnique = catalog.indexes.some((index) =>
      index.isUnique && coversKey(index, treeKeyOf(key))
    );
    if (isUnique && take === "lost" && taken !== undefined) {
      const reason = "the key has a unique index; write the value, and dismiss the conflict";
      return { outcome: "invalid", key, reason };
    }
    const write = { key, envelope: taken && writtenBy(writer, taken), decided: [lost] };
    yield* commit.writeTree(
      writesOver({ ...before, writes: lost.isAmount ? fewer : before.writes }, write, context),
    );
    return commit.committed();
  },
};

/** Returns an envelope with another writer. It expires when the old one would have. */
function writtenBy(writer: string, envelope: Uint8Array): Uint8Array {
  const { bytes, contentType, expiresAt } = decodeValue(envelope, 0);
  const out = new ByteWriter(envelope.length + writer.length + 8);
  encodeHead(out, { contentType, expiry: expiresAt, writer });
  out.bytes(bytes);
  return out.view();
}
