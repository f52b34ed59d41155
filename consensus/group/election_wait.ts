/**
 * The length of every wait that must outlast an election.
 *
 * @module
 */
import { raftGroupOptionsDefault } from "./options.ts";

/** Any configuration with the node's election timeout. */
export interface ElectionSetting {
  readonly electionTimeoutMs?: number;
}

/** A follower campaigns within two election timeouts, and again within two more after a split vote. */
const timeoutCount = 4;

/** Returns `waitMsMin`, or the time that an election can take if that is longer. */
export function electionWaitMs(
  { electionTimeoutMs = raftGroupOptionsDefault.electionTimeoutMs }: ElectionSetting,
  waitMsMin: number,
): number {
  return Math.max(waitMsMin, timeoutCount * electionTimeoutMs);
}
