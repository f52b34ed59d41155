/**
 * The command `write_fence`, with which a switchover makes a shard read-only, and its abort makes it writable again.
 *
 * The fence is replicated state, so it holds under every later leader and across restarts. Commands may arrive late or
 * twice: a higher ID wins, and with equal IDs the lifting does.
 *
 * @module
 */
import { decodeWriteFence, encodeWriteFence, type WriteFence } from "../model/write_fence.ts";
import { noKeys } from "./footprint.ts";
import type { CommandKind } from "./kind.ts";
import { policies } from "./policies.ts";

/** Sets or lifts a fence. */
export interface SetWriteFence extends WriteFence {
  readonly kind: "write_fence";
}

export const writeFence: CommandKind<SetWriteFence> = {
  code: 0x88,
  policy: policies.switchover,

  encode: encodeWriteFence,

  decode(reader) {
    const fence = decodeWriteFence(reader);
    reader.expectEnd();
    return { kind: "write_fence", ...fence };
  },

  footprint: () => ({ reads: noKeys, writes: noKeys }),

  apply({ id, successor }, commit) {
    const knownId = commit.lifecycle.writeFence?.id ?? 0;
    if (id > knownId || (id === knownId && successor === "")) {
      commit.lifecycle = { ...commit.lifecycle, writeFence: { id, successor } };
    }
    return commit.committed();
  },
};
