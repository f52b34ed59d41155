/**
 * A model of a server that gives the operations of a batch every sequence of results, against the real client.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { type AnkyloError, connect } from "../../../client/mod.ts";
import { host } from "../../../client/core/host.ts";

/** What an attempt can do with a write that has no recorded result. */
const steps = {
  applied: { status: 200 },
  conflict: { status: 412, code: "precondition_failed" },
  "applied unseen": { status: 504, code: "outcome_unknown" },
  refused: { status: 503, code: "no_leader", retryable: true },
  "over quota": { status: 507, code: "quota_exceeded" },
} as const;
type Step = keyof typeof steps;

/** Calls `run` for every sequence of choices. Returns their number. */
async function explore(run: (choose: <T>(among: readonly T[]) => T) => Promise<void>) {
  const path: { at: number; count: number }[] = [];
  for (let runCount = 1;; runCount++) {
    let depth = 0;
    await run((among) => among[(path[depth++] ??= { at: 0, count: among.length }).at]);
    while (path.length > 0 && ++path[path.length - 1].at === path[path.length - 1].count) {
      path.pop();
    }
    if (path.length === 0) return runCount;
  }
}

/** Sends one write for each letter of `keys`. The client's time ends with the last attempt. */
async function check(keys: string, attemptCount: number, choose: <T>(among: readonly T[]) => T) {
  let nowMs = 0;
  let [attempt, version] = [0, 0];
  host.monotonicMs = () => nowMs;
  const records = new Map<string, { status: number; versionstamp?: string }>();
  const applied: number[] = [];
  const trace: string[] = [];
  const respond = (init?: RequestInit) => {
    if (++attempt === attemptCount) nowMs = 1e5;
    const request = new Headers(init?.headers).get("idempotency-key");
    const operations: { value: number }[] = JSON.parse(`${init?.body}`).operations;
    const fate = choose(["delivered", "lost", "standby", "unauthorized"]);
    trace.push(`| ${fate}:`);
    if (fate === "standby") return Response.json({ code: fate, retryable: true }, { status: 503 });
    if (fate === "unauthorized") return Response.json({ code: fate }, { status: 401 });
    const results = operations.map(({ value }, at) => {
      const record = records.get(`${request} ${at}`);
      // A shard without a leader cannot look up its records.
      if (record) return fate === "lost" ? record : choose([record, steps.refused]);
      const step = choose<Step>(
        fate === "lost" ? ["applied", "refused"] : Object.keys(steps) as Step[],
      );
      trace.push(`${value} ${step}`);
      if (step === "conflict") records.set(`${request} ${at}`, steps.conflict);
      if (!step.startsWith("applied")) return steps[step];
      applied.push(value);
      const done = { status: 200, versionstamp: `${++version}`.padStart(20, "0") };
      records.set(`${request} ${at}`, done);
      return step === "applied" ? done : steps[step];
    });
    if (fate === "lost") throw new TypeError("reset");
    return Response.json({ results });
  };
  const db = connect("http://test", {
    routing: false,
    fetch: (_, init) => Promise.try(respond, init),
  });
  const outcomes = await Promise.all(
    [...keys].map((key, at) => db.set(key, at).then(() => "done", ({ code }: AnkyloError) => code)),
  );
  const message = `${trace.join(" ")} => ${outcomes}`;
  equal(new Set(applied).size, applied.length, `applied twice: ${message}`);
  outcomes.forEach((outcome, at) => {
    if (outcome !== "unknown") {
      equal(applied.includes(at), outcome === "done", `write ${at}: ${message}`);
    }
  });
  const confirmed = applied.filter((at) => outcomes[at] === "done");
  ok(
    confirmed.every((one, at) =>
      !confirmed.slice(0, at).some((other) => keys[other] === keys[one] && other > one)
    ),
    `reordered: ${message}`,
  );
  if (!/unseen|lost/.test(message)) ok(!outcomes.includes("unknown"), `needless doubt: ${message}`);
}

/** Pauses between attempts take no time, and nothing times out. */
function withoutPauses(): Disposable {
  const original = { ...host };
  Object.assign(host, {
    setTimeout: (fire: () => void, delayMs: number) => void (delayMs === 0 && queueMicrotask(fire)),
    monotonicMs: () => 0,
    random: () => 0,
  });
  return { [Symbol.dispose]: () => void Object.assign(host, original) };
}

for (
  const [keys, attemptCount] of [["ab", 2], ["aa", 2], ["abc", 1], ["aba", 1], ["a", 4]] as const
) {
  Deno.test(`writes to ${[...keys]} report what was applied, for all results of ${attemptCount} attempts`, async () => {
    using _ = withoutPauses();
    ok(await explore((choose) => check(keys, attemptCount, choose)) > 100);
  });
}

/** How servers refuse a get that does not fit into the response, below 64 MiB and above. */
const cutOff = [
  { status: 429, code: "overloaded", retryable: true },
  { status: 413, code: "request_too_large" },
] as const;

for (const keys of ["abc", "aba"]) {
  Deno.test(`gets of ${[...keys]} are sent until they have a result and never after, for all results of 2 attempts`, async () => {
    using _ = withoutPauses();
    const runCount = await explore(async (choose) => {
      const answered: string[] = [];
      let attempt = 0;
      const respond = (init?: RequestInit) => {
        const isFaulty = ++attempt <= 2;
        if (isFaulty && choose([false, true])) throw new TypeError("reset");
        const operations: { key: string }[] = JSON.parse(`${init?.body}`).operations;
        const results = operations.map(({ key }, at) => {
          const refusal = isFaulty &&
            choose([undefined, steps.refused, ...cutOff.slice(0, at + 1)]);
          if (refusal) return refusal;
          answered.push(key);
          return { status: 200, value: key };
        });
        return Response.json({ results });
      };
      const db = connect("http://test", {
        routing: false,
        fetch: (_, init) => Promise.try(respond, init),
      });
      deepEqual(await Promise.all([...keys].map((key) => db.get(key))), [...keys]);
      deepEqual(answered.sort(), [...keys].sort());
    });
    ok(runCount > 100);
  });
}

Deno.test("gets finish without a pause if each response holds only one value", async () => {
  using _ = withoutPauses();
  for (const refusal of cutOff) {
    const sizes: number[] = [];
    const respond = (init?: RequestInit) => {
      const [{ key }, ...rest]: { key: string }[] = JSON.parse(`${init?.body}`).operations;
      sizes.push(1 + rest.length);
      const first = key === "x" ? cutOff[1] : { status: 200, value: key };
      return Response.json({
        results: [first, ...rest.map(() => ({ ...refusal, retryAfter: 60 }))],
      });
    };
    const db = connect("http://test", {
      routing: false,
      fetch: (_, init) => Promise.try(respond, init),
    });
    const gets = [..."abxc"].map((key) => db.get(key).catch(({ code }: AnkyloError) => code));
    deepEqual([await Promise.all(gets), sizes], [["a", "b", "invalid", "c"], [4, 3, 2, 1]]);
  }
});

Deno.test("each write applies once if a proxy repeats a batch, and the copy is partly refused", async () => {
  using _ = withoutPauses();
  for (const refusal of [steps.refused, cutOff[0]]) {
    const applied = new Map<string, string>();
    const respond = (init?: RequestInit) => {
      const isCopy = applied.size === 0;
      const request = new Headers(init?.headers).get("idempotency-key");
      const operations: { key: string }[] = JSON.parse(`${init?.body}`).operations;
      operations.forEach(({ key }, at) => applied.set(`${request} ${at}`, key));
      return Response.json({
        results: operations.map((_, at) => isCopy && at > 0 ? refusal : steps.applied),
      });
    };
    const db = connect("http://test", {
      routing: false,
      fetch: (_, init) => Promise.try(respond, init),
    });
    await Promise.all([db.set("a", 1), db.set("b", 1)]);
    deepEqual([...applied.values()], ["a", "b"]);
  }
});
