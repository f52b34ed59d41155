import { deepEqual, equal, match } from "node:assert/strict";
import {
  attemptMsOf,
  decide,
  type Decision,
  type FailedAttempt,
  noProgress,
  type Situation,
  untilLast,
  untilTimeout,
} from "../../../client/connection/retry_decision.ts";
import { attemptError, errorOf } from "../../../client/core/errors.ts";

const urls = ["a", "b", "c"];
const endpoints = { urls, fetch: undefined };

type Fault = (isWrite: boolean) => Omit<FailedAttempt, "url" | "elapsedMs">;

function response(status: number, code: string, facts: object = {}): Fault {
  return (isWrite) => ({ error: errorOf({ status, code, retryable: true, ...facts }, isWrite) });
}

function network(facts: Pick<FailedAttempt, "unsent" | "overdue"> = {}): Fault {
  return (isWrite) => ({
    ...facts,
    error: attemptError(new TypeError("failed"), {
      url: "node",
      isWrite: isWrite && facts.unsent !== "certificate",
      isLate: facts.overdue === "late",
      endpoints,
    }),
  });
}

function having(fault: Fault, facts: Partial<FailedAttempt>): Fault {
  return (isWrite) => ({ ...fault(isWrite), ...facts });
}

const lost = network();
const late = network({ overdue: "late" });
const refused = network({ unsent: "unconnected" });
const untrusted = network({ unsent: "certificate" });
const noLeader = response(503, "no_leader");
const contended = response(503, "contended");
const standby = response(503, "standby");
const overloaded = response(429, "overloaded", { retryAfter: 2 });
const conflict = response(409, "check_failed");
const unauthorized = response(401, "unauthorized");
const forbidden = response(403, "forbidden", { needs: "write" });
const quota = response(507, "quota_exceeded");
const write = { isWrite: true };
const twice = { policy: untilLast((_, attemptCount) => attemptCount >= 2) };

/** Returns the decisions for attempts that take 100 ms each, and ask the URLs in turn. */
function decisionsOf(faults: readonly Fault[], given: Partial<Situation>): Decision[] {
  const defaults = { policy: untilTimeout, isWrite: false, urls, leftMs: 10_000, random: 0.5 };
  const situation = { ...defaults, ...given };
  let progress = noProgress;
  return faults.map((fault, at) => {
    const url = situation.urls[at % situation.urls.length];
    const failed = { url, elapsedMs: 100, ...fault(situation.isWrite) };
    const decision = decide(Object.freeze(progress), failed, situation);
    if (decision.action !== "throw") progress = decision.progress;
    return decision;
  });
}

function textOf(decision: Decision): string {
  if (decision.action === "follow") return "follow";
  if (decision.action === "throw") return `throw ${decision.error.code}`;
  const wait = decision.delayMs === undefined ? "" : `wait ${decision.delayMs} `;
  if (decision.action === "giveUp") return `${wait}give up ${decision.error.code}`;
  const { url, reserveMs } = decision;
  return `${wait}retry${url ? ` at ${url}` : ""}${reserveMs ? ` with ${reserveMs} left` : ""}`;
}

/** The last column is the decision after the last fault. */
const table: [name: string, faults: Fault[], situation: Partial<Situation>, decision: string][] = [
  ["a result is final", [conflict], write, "throw conflict"],
  ["a result settles an attempt in doubt", [lost, conflict], write, "throw conflict"],
  ["a refused token is final", [unauthorized], write, "throw denied"],
  ["a refused token settles no attempt in doubt", [lost, unauthorized], write, "throw unknown"],
  ["a quota settles no attempt in doubt", [lost, quota], write, "throw unknown"],
  ["a read is never in doubt", [lost, unauthorized], {}, "throw denied"],
  [
    "a routed address may refuse alone",
    [having(unauthorized, { isDetour: true })],
    {},
    "wait 10 retry",
  ],
  [
    "a missing right is missing everywhere",
    [having(forbidden, { isDetour: true })],
    {},
    "throw denied",
  ],
  ["the pause doubles", [noLeader, lost, noLeader], {}, "wait 40 retry"],
  ["the pause has a limit", Array(9).fill(noLeader), {}, "wait 125 retry"],
  ["the pause ends with the deadline", Array(9).fill(noLeader), { leftMs: 30 }, "wait 31 retry"],
  ["a contended write needs time to finish", [contended], write, "wait 10 retry with 200 left"],
  ["a write in doubt uses all its time", [lost, contended], write, "wait 20 retry"],
  ["a contended read uses all its time", [contended], {}, "wait 10 retry"],
  ["a standby is skipped", [standby, standby], {}, "retry"],
  ["a round of standbys ends in the first pause", [standby, standby, standby], {}, "wait 10 retry"],
  ["one request searches for the primary", [having(standby, { isFollower: true })], {}, "follow"],
  ["each node is asked before Retry-After", [overloaded, overloaded], {}, "wait 20 retry"],
  ["Retry-After follows the round", [overloaded, lost, lost], {}, "wait 2250 retry"],
  ["Retry-After holds for one round", [overloaded, lost], { urls: ["a"] }, "wait 20 retry"],
  ["its jitter doubles", [overloaded, overloaded], { urls: ["a"] }, "wait 2500 retry"],
  [
    "an overload outlasts the call",
    [overloaded],
    { urls: ["a"], leftMs: 900 },
    "wait 901 give up unavailable",
  ],
  ["an overload outlasts a write in doubt", [lost, overloaded], {
    ...write,
    urls: ["a"],
    leftMs: 900,
  }, "wait 901 give up unknown"],
  ["a certificate error leads to the next node at once", [untrusted], write, "retry at b"],
  ["each other node is tried once", [untrusted, untrusted], write, "retry at c"],
  ["no node is trusted", [untrusted, untrusted, untrusted], write, "give up unavailable"],
  ["the only node is not trusted", [untrusted], { ...write, urls: ["a"] }, "give up unavailable"],
  ["the other nodes are down", [untrusted, refused, refused], write, "give up unavailable"],
  ["another node may have the write", [untrusted, lost, untrusted], write, "give up unknown"],
  ["a node that failed earlier is tried again", [refused, untrusted, untrusted], {}, "retry at a"],
  ["a trusted node is worth waiting for", [untrusted, noLeader, lost], {}, "wait 40 retry"],
  [
    "an untrusted node does not cancel Retry-After",
    [overloaded, untrusted],
    { urls: ["a", "b"] },
    "wait 2250 retry at a",
  ],
  ["a command retries by its own rule", [untrusted], { ...twice, urls: ["a"] }, "wait 10 retry"],
  [
    "a command gives up by its own rule",
    [lost, noLeader],
    { ...twice, ...write },
    "give up unknown",
  ],
  [
    "a command does not wait for Retry-After",
    [overloaded],
    { ...twice, urls: ["a"] },
    "wait 10 retry",
  ],
  [
    "a command asks a standby again if there is no primary",
    [standby, having(standby, { isWithdrawn: true })],
    twice,
    "retry",
  ],
];

Deno.test("decide() follows its table", () => {
  deepEqual(
    table.map(([name, faults, given]) =>
      `${name}: ${decisionsOf(faults, given).map(textOf).at(-1)}`
    ),
    table.map(([name, , , decision]) => `${name}: ${decision}`),
  );
});

Deno.test("a certificate error says what was sent, and names the remedy", () => {
  const cases: [Fault[], RegExp][] = [
    [[untrusted, refused, untrusted], /Nothing was sent/],
    [[noLeader, untrusted, untrusted, untrusted], /Nothing was applied/],
    [[lost, untrusted, untrusted, untrusted], /may have been applied/],
  ];
  for (const [faults, effect] of cases) {
    const last = decisionsOf(faults, write).at(-1);
    const message = last?.action === "giveUp" ? last.error.message : "";
    match(message, effect);
    match(message, /tlsCa.*ANKYLO_TLS_CA/);
  }
});

Deno.test("only an attempt that may have lacked time doubles that of the next", () => {
  const cases: [Fault[], number][] = [
    [[late, noLeader], 4_000],
    [[refused, lost, untrusted], 1_000],
    [[standby, standby], 1_000],
  ];
  for (const [faults, attemptMs] of cases) {
    const last = decisionsOf(faults, {}).at(-1);
    equal(last?.action === "retry" && attemptMsOf(last.progress), attemptMs);
  }
});
