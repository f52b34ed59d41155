/**
 * The command that the leader of a group proposes by itself: `advance`.
 *
 * ```
 * varint count of horizons: varint length, prefix of tree keys | u64 version
 * ```
 *
 * @module
 */
import { noKeys } from "./footprint.ts";
import { decodeTreePrefix, encodeVersion } from "../model/key_codec.ts";
import { type RuleHorizon, withAdvancedRules } from "../model/retention_rules.ts";
import type { CommandKind } from "./kind.ts";
import { policies } from "./policies.ts";

/** Moves versions on without a change, and with them the watermark and the horizons of rules. */
export interface Advance {
  readonly kind: "advance";
  readonly horizons: readonly RuleHorizon[];
}

export const advance: CommandKind<Advance> = {
  code: 7,
  policy: { ...policies.write, runsWhenCeded: true, runsWhenFenced: true },

  encode(out, { horizons }) {
    out.list(horizons, (out, { prefix, version }) => {
      out.latin1Prefixed(prefix);
      encodeVersion(out, version);
    });
  },

  decode(reader) {
    const horizons = reader.list(() => ({
      prefix: decodeTreePrefix(reader),
      version: reader.u64(),
    }));
    reader.expectEnd();
    return { kind: "advance", horizons };
  },

  footprint: () => ({ reads: noKeys, writes: noKeys }),

  apply({ horizons }, commit) {
    commit.horizons = withAdvancedRules(commit.horizons, horizons);
    return commit.committed();
  },
};
