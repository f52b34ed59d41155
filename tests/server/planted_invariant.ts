/**
 * A module for `deno run --preload`, which breaks an invariant when a leader proposes the text "planted".
 *
 * @module
 */
import { ProposalBatch } from "../../consensus/group/proposal_batch.ts";
import { invariant, latin1Decode } from "../../storage/env/mod.ts";

const { encode } = ProposalBatch.prototype;

ProposalBatch.prototype.encode = function (encodeCommand): number {
  return encode.call(this, (out) => {
    const start = out.length;
    encodeCommand(out);
    invariant(!latin1Decode(out.buffer, start, out.length).includes("planted"), "A planted bug");
  });
};
