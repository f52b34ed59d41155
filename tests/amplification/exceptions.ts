/**
 * The cases of which no request is served.
 *
 * @module
 */
import type { Outcomes } from "./burst.ts";

/** By reason. The patterns match the names of cases. They are still sent and measured. */
export const unservedCases: Readonly<Record<string, RegExp>> = {
  "It needs a standby, a failover or a former archive":
    /^(\w+Standby(To)?|startRestore|(check|rehearse)Promotion|(override|dismiss)Fencing|listDivergedWrites|runSwitchoverStep|forgetArchive|getReplica) /,
  "The keys of the dataset are earlier candidates, so it waits": /^etcd(Lock|Campaign) .*largest /,
  "It needs a linked cluster": /^(\w+Link|decideConflict|adoptItems) /,
};

export function isListed(name: string): boolean {
  return Object.values(unservedCases).some((pattern) => pattern.test(name));
}

/** Returns what is wrong with the outcomes of a case. */
export function outcomeFailures(name: string, outcomes: Outcomes): string[] {
  const hasBug = Object.keys(outcomes).some((outcome) => /^(500|gRPC 13) /.test(outcome));
  return hasBug
    ? ["internal error"]
    : outcomes.served > 0 || isListed(name)
    ? []
    : ["never served"];
}
