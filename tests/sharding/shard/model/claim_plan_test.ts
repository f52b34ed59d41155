import { deepEqual, equal, throws } from "node:assert/strict";
import {
  claimantOf,
  type ClaimNote,
  ClaimPlan,
  decodeClaimNotes,
  encodeClaimNotes,
  keyOfClaimant,
} from "../../../../sharding/shard/model/claim_plan.ts";
import { stampedKey } from "../../../../sharding/shard/model/key_codec.ts";
import { ByteReader, ByteWriter, UnknownFormatError } from "../../../../storage/env/mod.ts";

Deno.test("A plan has every other claimant checked, and forgets a claim that nobody takes", () => {
  const plan = new ClaimPlan();
  const amend = (...notes: [ClaimNote["role"], string][]) => {
    plan.amend(notes.map(([role, claimant]) => ({ role, name: "x", claimant })));
    return plan.checks.map(({ role, claimant, taker }) => [role, claimant, taker].join());
  };
  deepEqual(amend(["taker", "ka"]), ["owner,,ka", "taker,ka,"]);
  deepEqual(amend(["owner", "ka"]), ["owner,ka,ka", "taker,ka,"]);
  deepEqual(amend(["owner", "ko"], ["taker", "kb"]), [
    ...["owner,ko,ka", "taker,ka,", "taker,kb,"],
    ...["rival,ko,ka", "rival,kb,ka"],
  ]);
  deepEqual(amend(["leaver", "ka"], ["leaver", "kb"], ["owner", "kp"]), []);
  deepEqual(amend(["owner", "ko"]), ["owner,ko,", "rival,ko,"]);
  deepEqual(amend(["leaver", "ko"]), []);
});

Deno.test("A claimant that its commit stamps is the same at every version", () => {
  equal(keyOfClaimant(claimantOf(stampedKey("a", 7), 7), 9), stampedKey("a", 9));
  equal(keyOfClaimant(claimantOf(stampedKey("a", 6), 7), 9), stampedKey("a", 6));
});

Deno.test("Notes have their bytes", () => {
  const notes = [{ role: "rival", name: "n", claimant: "ka", taker: "" }] as const;
  const out = new ByteWriter();
  encodeClaimNotes(out, notes);
  deepEqual([...out.view()], [1, 2, 1, 110, 2, 107, 97, 0]);
  deepEqual(decodeClaimNotes(new ByteReader(out.view())), notes);
  throws(() => decodeClaimNotes(new ByteReader(Uint8Array.of(1, 4))), UnknownFormatError);
});
