/**
 * The command `retention`: sets the retention rule of a prefix, or takes it back.
 *
 * ```
 * varint length, prefix of tree keys | u8 0 none, 1 duration, 2 versions, + 64 for a pattern | 1, 2: varint amount
 * ```
 *
 * It changes one shard. Several shards change together by the declaration `set_retention`.
 *
 * @module
 */
import { noKeys } from "./footprint.ts";
import { decodeTreePrefix, treeKeyOf, userKeyOf } from "../model/key_codec.ts";
import {
  decodeTerm,
  encodeTerm,
  type RetentionTerm,
  ruleCountMax,
  rulePrefixSizeBytesMax,
  withoutRule,
  withRule,
} from "../model/retention_rules.ts";
import { type ClientCommandKind, durationMicrosMax, isAmount } from "./kind.ts";
import { policies } from "./policies.ts";

/** Keeps the versions of the keys under a prefix by a rule of their own. */
export interface Retention {
  readonly kind: "retention";
  readonly prefix: string;
  /** Undefined takes the rule back; `deletedCount` is 1 if there was one. */
  readonly rule: RetentionTerm | undefined;
}

/** Most versions that a rule may keep. */
export const versionCountMax = 1_000_000;

export const retention: ClientCommandKind<Retention> = {
  code: 6,
  policy: { ...policies.deletion, waitsForRecovery: "always" },
  client: { access: "admin", quotaKeys: () => [] },

  refusal({ prefix, rule }) {
    if (rule === undefined) return undefined;
    const isPrefix = prefix.length >= 1 && prefix.length <= rulePrefixSizeBytesMax;
    const isTerm = rule.kind === "duration"
      ? isAmount(rule.retentionMicros, 0, durationMicrosMax)
      : isAmount(rule.versionCount, 1, versionCountMax);
    if (isPrefix && isTerm) return undefined;
    const reason = isPrefix
      ? "Cannot set a rule: its duration or count is out of bounds"
      : `Cannot set a rule: a prefix has 1 to ${rulePrefixSizeBytesMax} bytes`;
    return { outcome: "invalid", key: prefix, reason };
  },

  encode(out, { prefix, rule }) {
    out.latin1Prefixed(treeKeyOf(prefix));
    encodeTerm(out, rule);
  },

  decode(reader) {
    const prefix = userKeyOf(decodeTreePrefix(reader));
    const rule = decodeTerm(reader);
    reader.expectEnd();
    return { kind: "retention", prefix, rule };
  },

  footprint: () => ({ reads: noKeys, writes: noKeys }),

  apply({ prefix, rule }, commit) {
    const { horizons } = commit;
    const treePrefix = treeKeyOf(prefix);
    const changed = rule === undefined
      ? withoutRule(horizons, treePrefix)
      : withRule(horizons, { prefix: treePrefix, term: rule });
    if (changed !== undefined) commit.horizons = changed;
    else if (rule !== undefined) return { outcome: "too_many_rules", limit: ruleCountMax };
    return commit.committed(rule === undefined && changed !== undefined ? 1 : 0);
  },
};
