/**
 * The command `claim`: takes claims for keys as they are, or removes stale ones (`indexes/claims.ts`). Builds and sweeps
 * propose it. Its body is notes (`model/claim_plan.ts`): of takers, or of owners. Those that are out of date do nothing.
 *
 * Commands that write values take their claims in the same way, by `takeClaims`.
 *
 * @module
 */
import { type Steps } from "../../../storage/env/mod.ts";
import type { AppliedResult, Unclaimed } from "../model/command_result.ts";
import type { Commit } from "./commit.ts";
import { noKeys } from "./footprint.ts";
import {
  type ClaimNote,
  ClaimPlan,
  decodeClaimNotes,
  encodeClaimNotes,
  firstTooLarge,
  lockedKeyOf,
} from "../model/claim_plan.ts";
import { ClaimJudge, isClaimName } from "../indexes/claims.ts";
import type { CommandKind, Effects } from "./kind.ts";
import { lockCountMax } from "../model/lock_limit.ts";
import { policies } from "./policies.ts";

/** Takes or removes claims. */
export interface Claim {
  readonly kind: "claim";
  readonly notes: readonly ClaimNote[];
}

export const claim: CommandKind<Claim> = {
  code: 0x80,
  policy: policies.indexBuild,

  encode: (out, { notes }) => encodeClaimNotes(out, notes),

  decode(reader) {
    const notes = decodeClaimNotes(reader);
    reader.expectEnd();
    return { kind: "claim", notes };
  },

  footprint: ({ notes }) => ({ reads: noKeys, writes: notes.map(lockedKeyOf) }),

  *apply({ notes }, commit) {
    return (yield* takeClaims(new Map(), commit, notes)) ?? commit.committed();
  },
};

/**
 * Takes the claims of writes that follow at once. Returns the answer if they must not: a refusal, or `unclaimed` if
 * it takes a transaction over shards.
 */
export function* takeClaims(
  writes: Effects["writes"],
  commit: Commit,
  wanted: readonly ClaimNote[] = [],
): Steps<AppliedResult | undefined> {
  const judge = yield* ClaimJudge.of(writes, commit);
  const notes = [...wanted, ...judge.needs];
  if (notes.length === 0) return undefined;
  if (commit.isShared) return unclaimed(notes);
  const { excess } = judge;
  if (excess !== undefined && !writes.keys().some(isClaimName)) return excess;
  const plan = new ClaimPlan();
  plan.amend(notes);
  yield;
  // Nothing changes meanwhile: one round finds the owners, and one more those that keep their values.
  let verdict = yield* judge.judge(plan.checks);
  for (; verdict.outcome === "unclaimed"; verdict = yield* judge.judge(plan.checks)) {
    plan.amend(verdict.notes);
  }
  if (verdict.outcome === "claimed") {
    return void (yield* commit.claim(verdict.owners, commit.version));
  }
  if (verdict.outcome === "invalid" || verdict.failure === undefined) return verdict;
  commit.declare(verdict.failure, commit.version);
  return yield* takeClaims(writes, commit, wanted);
}

/** Returns the answer of a shard that has notes for the coordinator. That gives up before there are too many. */
export function unclaimed(notes: readonly ClaimNote[]): Unclaimed {
  const some = notes.slice(0, lockCountMax + 1);
  const last = firstTooLarge(some);
  return { outcome: "unclaimed", notes: last === -1 ? some : some.slice(0, last + 1) };
}
