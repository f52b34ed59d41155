/**
 * The command `revert`: writes an old value of a key once more, as a new commit.
 *
 * ```
 * varint length, tree key | [condition] | u64 version | varint time to live + 1, or 0
 * | with rules: u8 bit 0 if it keeps the expiry, bit 1 if it guards a lease
 * ```
 *
 * @module
 */
import { ByteWriter } from "../../../storage/env/mod.ts";
import { horizonOf, StorageError } from "../../../storage/mod.ts";
import type { Commit } from "./commit.ts";
import { intentsOfKey } from "./derived_writes.ts";
import { noKeys } from "./footprint.ts";
import { decodeUserKey, encodeVersion, treeKeyOf } from "../model/key_codec.ts";
import {
  encodeHead,
  expiresAtOf,
  expiryOf,
  leaseOf,
  valueBodyStart,
  valueContentType,
} from "../model/value.ts";
import { takeClaims } from "./claim.ts";
import {
  type ClientCommandKind,
  decodeCondition,
  type Effects,
  encodeKeyed,
  type Evaluating,
  type KeyedCommand,
  ttlRefusal,
  unmetCondition,
} from "./kind.ts";
import { policies } from "./policies.ts";
import { countersAfter } from "./write_counters.ts";
import type { Ruled } from "./write_rules.ts";

/** Writes the value that a key had at a version once more, without a lease. By default it never expires. */
export interface Revert extends KeyedCommand, Ruled {
  readonly kind: "revert";
  readonly toVersion: number;
  readonly ttlMicros?: number;
  /** Gives the value its old expiry, or fails if that has passed. Without rules, `ttlMicros` stands in for it. */
  readonly keepsExpiry?: boolean;
  /** Fails if the key is attached to a lease. It has no effect without rules. */
  readonly guardsLease?: boolean;
}

const flagKeepsExpiry = 1;
const flagGuardsLease = 2;

export const revert: ClientCommandKind<Revert> & Evaluating<Revert> = {
  code: 5,
  hasRules: true,
  policy: policies.write,
  client: { access: "keys", quotaKeys: ({ key }) => [key] },

  refusal: ({ key, ttlMicros }) => ttlRefusal(key, ttlMicros),

  encode(out, command, { rules }) {
    encodeKeyed(out, command);
    encodeVersion(out, command.toVersion);
    out.varint(command.ttlMicros === undefined ? 0 : command.ttlMicros + 1);
    if (rules === undefined) return;
    out.u8(
      (command.keepsExpiry ? flagKeepsExpiry : 0) | (command.guardsLease ? flagGuardsLease : 0),
    );
  },

  decode(reader, hasCondition, rules) {
    const key = decodeUserKey(reader);
    const condition = hasCondition ? decodeCondition(reader) : undefined;
    const toVersion = reader.u64();
    const ttl = reader.varint();
    const flags = rules === undefined ? 0 : reader.u8();
    reader.expectEnd();
    return {
      kind: "revert",
      key,
      condition,
      toVersion,
      ttlMicros: ttl === 0 ? undefined : ttl - 1,
      ...rules &&
        {
          rules,
          keepsExpiry: (flags & flagKeepsExpiry) !== 0,
          guardsLease: (flags & flagGuardsLease) !== 0,
        },
    };
  },

  footprint: ({ key, condition, toVersion, rules }) => ({
    reads: condition === undefined && rules?.isCounted !== true ? noKeys : [key],
    writes: [key],
    past: { key, version: toVersion },
  }),

  evaluate(command, commit) {
    const writes = new Map<string, Uint8Array>();
    const refusal = unmetCondition(command, commit);
    if (refusal !== undefined) return { result: refusal, writes };
    const { key, toVersion, ttlMicros } = command;
    const treeKey = treeKeyOf(key);
    const found = valueAsOf(treeKey, toVersion, commit);
    if (found === "vacuumed") {
      const oldestVersion = horizonOf(commit.horizons, treeKey);
      return { result: { outcome: "version_vacuumed", oldestVersion }, writes };
    }
    if (found === undefined) return { result: { outcome: "no_value", key }, writes };
    const refused = (reason: "detaches_lease" | "version_expired"): Effects => ({
      result: { outcome: "refused", reason, key },
      writes,
    });
    const current = command.guardsLease ? commit.get(key)?.bytes : undefined;
    if (current !== undefined && leaseOf(current) !== undefined) return refused("detaches_lease");
    const expiry = command.keepsExpiry
      ? expiresAtOf(found, 0, found.length)
      : ttlMicros && expiryOf(commit.version, ttlMicros);
    if (expiry !== undefined && expiry <= commit.version) return refused("version_expired");
    const previous = command.rules?.isCounted === true ? commit.get(key) : undefined;
    const out = new ByteWriter(found.length + 32);
    encodeHead(out, {
      contentType: valueContentType(found, 0, found.length),
      expiry,
      writer: commit.writer,
      counters: previous && countersAfter(previous),
    });
    out.bytes(found.subarray(valueBodyStart(found, 0, found.length)));
    const intents = intentsOfKey(key, true, commit);
    return { result: commit.committed(), writes: writes.set(key, out.view()), intents };
  },

  *apply(command, commit) {
    const effects = revert.evaluate(command, commit);
    const unmet = commit.hasUniqueIndex && (yield* takeClaims(effects.writes, commit));
    if (unmet) return unmet;
    return yield* commit.end(effects);
  },
};

/** Returns the envelope that a key had at a version; undefined if it had none. */
function valueAsOf(
  treeKey: string,
  version: number,
  { store, horizons }: Commit,
): Uint8Array | undefined | "vacuumed" {
  try {
    const found = store.get(treeKey, version)?.bytes;
    // A tombstone after the horizon may be there on this replica and gone on another.
    const isCertain = found !== undefined || version >= horizonOf(horizons, treeKey);
    return isCertain ? found : "vacuumed";
  } catch (error) {
    if (error instanceof StorageError && error.code === "version_vacuumed") return "vacuumed";
    throw error;
  }
}
