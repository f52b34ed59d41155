/**
 * The commands `delete`, of one key, and `delete_range`, of many.
 *
 * ```
 * delete:        varint length, tree key | [condition]
 * delete_range:  varint length, first tree key | varint length, tree key after | u32 key count
 * ```
 *
 * @module
 */
import { MalformedBytesError, type Steps } from "../../../storage/env/mod.ts";
import { userSpace } from "../../../storage/mod.ts";
import type { CommandResult } from "../model/command_result.ts";
import type { Commit } from "./commit.ts";
import { intentsOfKey } from "./derived_writes.ts";
import { liveKeysOf, noKeys } from "./footprint.ts";
import { overloadOf } from "./load.ts";
import {
  decodeUserKey,
  type KeyRange,
  treeRange,
  userKeyOf,
  userSpaceEnd,
} from "../model/key_codec.ts";
import {
  type ClientCommandKind,
  decodeCondition,
  type Effects,
  encodeKeyed,
  type Evaluating,
  isMet,
  type KeyedCommand,
} from "./kind.ts";
import { policies } from "./policies.ts";

/** Deletes one key. */
export interface Delete extends KeyedCommand {
  readonly kind: "delete";
}

/** Deletes all keys of a range, or none if there are more than `keyCountMax`. */
export interface DeleteRange {
  readonly kind: "delete_range";
  readonly range: KeyRange;
  readonly keyCountMax: number;
  /**
   * The range of the request, if `range` is a part of it and a retry may bring another part. It decides in which
   * shard the request is remembered. Not in the log.
   */
  readonly within?: KeyRange;
}

export const deletion: ClientCommandKind<Delete> = {
  code: 2,
  policy: policies.deletion,
  client: { access: "keys", quotaKeys: () => [] },

  encode: encodeKeyed,

  decode(reader, hasCondition) {
    const key = decodeUserKey(reader);
    const condition = hasCondition ? decodeCondition(reader) : undefined;
    reader.expectEnd();
    return { kind: "delete", key, condition };
  },

  footprint: ({ key }) => ({ reads: [key], writes: [key] }),

  apply({ key, condition }, commit) {
    const current = commit.get(key)?.version;
    if (condition !== undefined && !isMet(condition, current)) {
      return { outcome: "condition_failed", current };
    }
    if (current === undefined) return commit.committed();
    if (commit.links !== undefined) {
      const writes = new Map([[key, undefined]]);
      const intents = intentsOfKey(key, condition !== undefined, commit);
      return commit.end({ result: commit.committed(1), writes, intents });
    }
    commit.begin(1);
    commit.remove(key);
    return commit.committed(1);
  },
};

/** A deletion of a range in the log. */
export type LoggedRangeDeletion = DeleteRange;

export const rangeDeletion:
  & ClientCommandKind<DeleteRange>
  & Evaluating<DeleteRange, Steps<Effects>> = {
    code: 3,
    policy: policies.deletion,
    client: { access: "keys", quotaKeys: () => [] },

    encode(out, { range, keyCountMax }) {
      const { start, end } = treeRange(range);
      out.latin1Prefixed(start);
      out.latin1Prefixed(end);
      out.u32(keyCountMax);
    },

    decode(reader) {
      const start = reader.latin1Prefixed();
      const end = reader.latin1Prefixed();
      const keyCountMax = reader.u32();
      reader.expectEnd();
      const isInside = start[0] === userSpace && (end[0] === userSpace || end === userSpaceEnd);
      if (!isInside) throw new MalformedBytesError("A range delete leaves the space of user keys");
      const range = {
        start: userKeyOf(start),
        end: end === userSpaceEnd ? undefined : userKeyOf(end),
      };
      return { kind: "delete_range", range, keyCountMax };
    },

    footprint: ({ range, keyCountMax }) => ({
      reads: noKeys,
      writes: noKeys,
      range: { ...range, keyCountMax },
    }),

    *evaluate({ range, keyCountMax }, commit) {
      const treeKeys = yield* liveKeysOf({ ...range, keyCountMax }, commit);
      const limit = yield* limitOf(treeKeys, keyCountMax, commit);
      return treeKeys.length > limit
        ? { result: { outcome: "too_many_keys", limit }, writes: new Map() }
        : { result: commit.committed(treeKeys.length), writes: removalsOf(treeKeys) };
    },

    *apply({ range, keyCountMax }, commit): Steps<CommandResult> {
      const treeKeys = yield* liveKeysOf({ ...range, keyCountMax }, commit);
      const limit = yield* limitOf(treeKeys, keyCountMax, commit);
      if (treeKeys.length > limit) return { outcome: "too_many_keys", limit };
      if (commit.links !== undefined) {
        return yield* commit.end({
          result: commit.committed(treeKeys.length),
          writes: removalsOf(treeKeys),
        });
      }
      yield* commit.removeAll(treeKeys);
      return commit.committed(treeKeys.length);
    },
  };

/** Returns the number of keys that may go at once: fewer if their entries in indexes are too much. */
function* limitOf(treeKeys: readonly string[], keyCountMax: number, commit: Commit): Steps<number> {
  if (treeKeys.length > keyCountMax || commit.catalog.indexes.length === 0) return keyCountMax;
  return (yield* overloadOf(removalsOf(treeKeys), commit))?.count ?? keyCountMax;
}

function removalsOf(treeKeys: readonly string[]): Effects["writes"] {
  return new Map(treeKeys.map((treeKey) => [userKeyOf(treeKey), undefined]));
}
