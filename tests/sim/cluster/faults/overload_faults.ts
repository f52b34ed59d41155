/**
 * Overload: far more HTTP requests than a node admits at once. `overload_test.ts` checks progress under it.
 *
 * @module
 */
import type { SimMember } from "../sim_member.ts";
import { anyOf, type Faults, sleepExactly } from "./fault.ts";

/** Sends one request to a member. Resolves with the status, or with 0 if the member is gone. */
export async function statusOf(
  member: SimMember,
  path: string,
  init?: RequestInit,
): Promise<number> {
  const request = new Request(`http://localhost${path}`, init);
  // The node would draw one from the host.
  request.headers.set("x-request-id", "flood");
  try {
    return (await member.door?.(request))?.status ?? 0;
  } catch {
    return 0;
  }
}

/** Returns a transaction that sets and reads keys, and whose padded body needs much of a node's memory. */
export function readingTransaction(keys: readonly string[], timeout: string): RequestInit {
  const mutations = keys.map((key) => ({ op: "set", key, value: "x" }));
  const body = JSON.stringify({ mutations, reads: Array(16).fill(keys[0] ?? "flood") }).padEnd(
    66_000,
  );
  const headers = {
    "content-type": "application/json",
    "content-length": String(body.length),
    "ankylo-timeout": timeout,
  };
  return { method: "POST", headers, body };
}

export const overloadFaults: Faults = {
  "flood of requests": async (nemesis) => {
    const { random, scheduler } = nemesis;
    const member = anyOf(nemesis);
    const prefix = `/v1/kv/flood/${Math.floor(scheduler.nowMs)}/`;
    const requests = Array.from({ length: 150 + random.below(250) }, async (_, at) => {
      const headers = { "ankylo-timeout": `${50 + random.below(500)}ms`, "content-length": "1" };
      const key = `${prefix}${at}`.slice("/v1/kv/".length);
      const sent = at % 16 === 0
        ? statusOf(member, "/v1/txn", readingTransaction([key], headers["ankylo-timeout"]))
        : statusOf(member, prefix + at, { method: "PUT", headers, body: "x" });
      if (await sent !== 429) return;
      await sleepExactly(nemesis, 600);
      if (await statusOf(member, prefix + at) === 200) {
        nemesis.wrong(`${prefix}${at} was shed, but applied`);
      }
    });
    await Promise.race([Promise.all(requests), sleepExactly(nemesis, 2_000)]);
  },
};
