/**
 * The command `link`: joins keys of another cluster, or tidies records, and changes the states of links with them.
 *
 * ```
 * varint version of the settings
 * varint count of states:  varint length, name | varint version that it must have, or 0 | varint length, bytes
 * varint count of changes: key | u32 length, change (conflicts/change.ts)
 * ```
 *
 * A **state** is an entry that belongs to the key "". Its bytes mean nothing here. It has what the cluster knows, so
 * its condition puts all joins into one order. Among several shards the command is a transaction, which the shard of
 * that key decides. A join cannot be refused, so the others only lock their keys, and join when they settle.
 *
 * @module
 */
import { type ByteReader, ByteWriter } from "../../../storage/env/mod.ts";
import { linkSpaces } from "../../../storage/mod.ts";
import { noKeys } from "./footprint.ts";
import { decodeUserKey, encodeUserKey } from "../model/key_codec.ts";
import { encodeChange, type LinkChange } from "../conflicts/change.ts";
import type { ClientCommandKind, Effects, Evaluating } from "./kind.ts";
import { policies } from "./policies.ts";

/** A change of a state of links. */
export interface StateChange {
  readonly name: string;
  /** The version that it must have; 0 if it must not be there. */
  readonly before: number;
  /** No bytes remove it. */
  readonly bytes: Uint8Array;
}

/** Changes linked keys and states, all or nothing. It answers `condition_failed` if a state or the settings are others. */
export interface Link<Change = LinkChange> {
  readonly kind: "link";
  /** The version of the settings that its author knew. */
  readonly settingsVersion: number;
  readonly states: readonly StateChange[];
  /** Each key once. */
  readonly changes: readonly (readonly [key: string, change: Change])[];
}

const noWrites: Effects["writes"] = new Map();

export const link: ClientCommandKind<Link, Link<Uint8Array>> & Evaluating<Link<Uint8Array>> = {
  code: 0x81,
  policy: policies.write,
  client: { access: "admin", quotaKeys: () => [] },

  encode: (out, command) => encodeLink(out, command, encodeChange),

  decode(reader) {
    const settingsVersion = reader.varint();
    const states = reader.list(() => ({
      name: reader.latin1Prefixed(),
      before: reader.varint(),
      bytes: reader.bytesPrefixed(),
    }));
    const changes = reader.list(() => [decodeUserKey(reader), reader.bytes(reader.u32())] as const);
    reader.expectEnd();
    return { kind: "link", settingsVersion, states, changes };
  },

  footprint: ({ states, changes }) => ({
    reads: noKeys,
    writes: [...states.length > 0 ? [""] : [], ...changes.map(([key]) => key)],
    states: states.map(({ name }) => name),
  }),

  evaluate({ settingsVersion, states, changes }, commit) {
    const { store, version, links } = commit;
    const isKnown = links?.version === settingsVersion &&
      states.every(({ name, before }) =>
        (store.get(linkSpaces.state + name, version)?.version ?? 0) === before
      );
    if (!isKnown) {
      return { result: { outcome: "condition_failed", current: undefined }, writes: noWrites };
    }
    const entries = states.map(({ name, bytes }) => ({
      entry: linkSpaces.state + name,
      bytes: bytes.length === 0 ? undefined : bytes,
    }));
    return { result: commit.committed(), writes: noWrites, changes, entries };
  },

  *apply(command, commit) {
    const effects = link.evaluate(command, commit);
    yield* commit.take(effects);
    return effects.result;
  },
};

/** Cuts the body of the command by shard. Each part begins with the code. */
export function cutLink(
  reader: ByteReader,
  shardOf: (key: string) => number,
): Map<number, Uint8Array> {
  const whole = link.decode(reader, false);
  const byShard = Map.groupBy(whole.changes, ([key]) => shardOf(key));
  const home = shardOf("");
  if (whole.states.length > 0 && !byShard.has(home)) byShard.set(home, []);
  return new Map([...byShard].map(([shard, changes]) => {
    const out = new ByteWriter(4_096);
    out.u8(link.code);
    const part = { ...whole, states: shard === home ? whole.states : [], changes };
    encodeLink(out, part, (out, bytes) => out.bytes(bytes));
    return [shard, out.view()];
  }));
}

function encodeLink<Change>(
  out: ByteWriter,
  { settingsVersion, states, changes }: Link<Change>,
  encode: (out: ByteWriter, change: Change) => void,
): void {
  out.varint(settingsVersion);
  out.list(states, (out, { name, before, bytes }) => {
    out.latin1Prefixed(name);
    out.varint(before);
    out.bytesPrefixed(bytes);
  });
  out.list(changes, (out, [key, change]) => {
    encodeUserKey(out, key);
    out.u32(0);
    const start = out.length;
    encode(out, change);
    out.u32At(start - 4, out.length - start);
  });
}
