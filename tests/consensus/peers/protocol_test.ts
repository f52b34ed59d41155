import { deepStrictEqual, equal, ok } from "node:assert/strict";
import {
  protocolSince,
  protocolVersionMax,
  protocolVersionMin,
} from "../../../consensus/peers/protocol.ts";

/** The newest version of release 0.5.0. */
const releasedVersion = 18;

Deno.test("released protocol versions keep their features and gain none", () => {
  const released = Object.entries(protocolSince).filter(([, since]) => since <= releasedVersion);
  deepStrictEqual(Object.fromEntries(released), {
    heartbeatNotes: 4,
    archives: 5,
    extendedMutations: 6,
    resharding: 7,
    ttlRenewal: 8,
    placement: 9,
    resumableResharding: 10,
    outlastingParts: 10,
    rangeDeleteWithin: 10,
    catalog: 11,
    links: 12,
    access: 13,
    dataThreads: 13,
    batchedCalls: 13,
    followerLoad: 14,
    manyShards: 14,
    evenLeaders: 14,
    batchedReads: 14,
    configurationImport: 14,
    reconciliation: 14,
    exactJson: 14,
    decodedSecret: 14,
    pushedLogEnds: 14,
    unchangedReports: 14,
    relay: 15,
    flushRequests: 15,
    processIds: 15,
    endorsements: 15,
    rounds: 15,
    leases: 15,
    totals: 15,
    patches: 15,
    compoundUnique: 15,
    valueChecks: 15,
    lastAttempts: 15,
    rangeChecks: 15,
    abandonedInAnswers: 15,
    switchover: 16,
    standbyControl: 16,
    reserves: 16,
    cleanStop: 16,
    expiringReadLocks: 16,
    handoverNotes: 16,
    snapshotCalls: 16,
    jobs: 16,
    holderChecks: 16,
    markedMoves: 16,
    upserts: 16,
    arrayPaths: 16,
    leaderLayout: 16,
    etcd: 16,
    compareChecks: 17,
    writeSequences: 17,
    patchTtls: 17,
    bulkDeletions: 17,
    jobReruns: 17,
    cpuShares: 17,
    queueVacuum: 17,
    bulkColocation: 17,
    stopStates: 17,
    standbyHistory: 17,
    timelines: 17,
    retryScopes: 17,
    tokenNaming: 17,
    readinessProbes: 18,
    backupPolicy: 18,
    lastArchiveMove: 18,
    boundedFencingCheck: 18,
  });
  equal(protocolVersionMin, 3);
});

Deno.test("the protocol table lists every supported version in order", () => {
  let previous: number = protocolVersionMin;
  for (const [feature, since] of Object.entries(protocolSince)) {
    ok(since === previous || since === previous + 1, feature);
    previous = since;
  }
  // Only the unreleased version may be without features.
  ok(previous >= releasedVersion && previous <= protocolVersionMax);
  ok(protocolVersionMax <= releasedVersion + 1);
});
