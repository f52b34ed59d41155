/**
 * The command that the leader of a group proposes by itself: `advance`.
 *
 * ```
 * varint count of horizons: varint length, prefix of tree keys | u64 version
 * | [a list of floors in the same form, from peer protocol 20]
 * ```
 *
 * @module
 */
import type { ByteReader, ByteWriter } from "../../../storage/env/mod.ts";
import { type Drop, withFloors } from "../../../storage/mod.ts";
import { noKeys } from "./footprint.ts";
import { decodeTreePrefix, encodeVersion } from "../model/key_codec.ts";
import { type RuleHorizon, withAdvancedRules } from "../model/retention_rules.ts";
import type { CommandKind } from "./kind.ts";
import { policies } from "./policies.ts";

/** Moves versions on without a change, and with them the watermark and the horizons of rules. */
export interface Advance {
  readonly kind: "advance";
  readonly horizons: readonly RuleHorizon[];
  /** Drops whose keys are to be erased. */
  readonly floors?: readonly Drop[];
}

export const advance: CommandKind<Advance> = {
  code: 7,
  policy: { ...policies.write, runsWhenCeded: true, runsWhenFenced: true },

  encode(out, { horizons, floors }) {
    encodeList(out, horizons);
    if (floors !== undefined) encodeList(out, floors);
  },

  decode(reader) {
    const horizons = decodeList(reader);
    const erased = reader.remaining > 0 && { floors: decodeList(reader) };
    reader.expectEnd();
    return { kind: "advance", horizons, ...erased };
  },

  footprint: () => ({ reads: noKeys, writes: noKeys }),

  apply({ horizons, floors = [] }, commit) {
    commit.horizons = withFloors(withAdvancedRules(commit.horizons, horizons), floors);
    return commit.committed();
  },
};

function encodeList(out: ByteWriter, horizons: readonly RuleHorizon[]): void {
  out.list(horizons, (out, { prefix, version }) => {
    out.latin1Prefixed(prefix);
    encodeVersion(out, version);
  });
}

function decodeList(reader: ByteReader): RuleHorizon[] {
  return reader.list(() => ({ prefix: decodeTreePrefix(reader), version: reader.u64() }));
}
