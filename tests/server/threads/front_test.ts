/**
 * Fronts in the thread of the test: together they are one node.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { commonMemory, Commons } from "../../../server/requests/context/commons.ts";
import { autoFrontCount } from "../../../server/threads/front_count.ts";
import { simulatorFlags } from "../../gate/test_run.ts";
import { environmentOf, variablesOf } from "../../support/run_settings.ts";
import { isSweep, testSeed, withShare } from "../../support/share.ts";
import { Audited } from "../requests/access/audit_fixture.ts";
import { grant } from "../requests/access/made_tokens.ts";
import { withFronts } from "../../support/server/application.ts";
import { type Harness, harness, problem, put } from "../../support/server/harness.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { locked } from "../../support/lockfile.ts";

const tokens = [{ name: "root", token: "root" }];
const root = { authorization: "Bearer root" };

async function statuses(h: Harness, count: number, headers = {}): Promise<number[]> {
  const found = [];
  while (found.length < count) found.push((await h.send("GET", "/v1/kv/a", { headers })).status);
  return found;
}

function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

Deno.test("autoFrontCount() leaves each data thread a core, and gives it four fronts at most", () => {
  deepEqual([1, 2, 3, 4, 5, 6, 64].map((count) => autoFrontCount(count)), [0, 0, 2, 3, 3, 4, 4]);
  deepEqual([2, 3, 8, 16, 64].map((count) => autoFrontCount(count, 4)), [0, 0, 3, 11, 16]);
});

Deno.test("Commons.release() clears one thread's amounts for every supply and client", () => {
  const memory = commonMemory(2);
  const threads = [0, 1, 2].map((thread) => new Commons(memory, thread));
  threads[0].name(["removed", "a"]);
  threads[0].name(["b"], ["removed"]);
  for (const thread of threads.slice(1)) thread.follow(threads[0].cells);
  const supplies = [1, 2, 3].map(() => threads.map((thread) => thread.supply()));
  for (const [, ended, running] of supplies) {
    for (const client of "ab") {
      ended.tell(client, 10, 20);
      running.tell(client, 1, 2);
    }
  }
  threads[0].release(1);
  for (const [main] of supplies) {
    deepEqual(["a", "b", undefined].map((client) => main.used(client)), [1, 1, 2]);
  }
});

Deno.test(
  "a front that has not heard of a change lets nobody in by the state before it",
  withFronts(3, async () => {
    const h = harness();
    ok(h.fronts);
    h.fronts.isHeld = true;
    const headers = await grant(h.cluster, { name: "a" }, { "": "read" });
    const asked = [{}, headers].map((headers) => h.send("GET", "/v1/kv/a", { headers }));
    await settled();
    h.fronts.isHeld = false;
    h.fronts.deliver();
    deepEqual((await Promise.all(asked)).map(({ status }) => status), [401, 404]);
  }),
);

Deno.test(
  "the rate of a token holds for all fronts together, whatever their clocks show",
  withFronts(3, async () => {
    const h = harness({ tokens });
    const ahead = Object.assign(new ManualClock(), {
      monotonicMs: () => h.clock.monotonicMs() + 7e6,
    });
    h.fronts?.all[1].port.close();
    h.fronts?.deliver();
    h.fronts?.start(2, ahead);
    const headers = await grant(h.cluster, { name: "a", requestsPerSecond: 4 }, { "": "read" });
    deepEqual(await statuses(h, 7, headers), [404, 404, 404, 404, 429, 429, 429]);
    h.clock.advance(750);
    equal((await h.send("GET", "/v1/token", { headers })).status, 200);
    deepEqual(await statuses(h, 3, headers), [404, 404, 429]);
  }),
);

Deno.test(
  "a front that ends gives back what it has taken, and no counter falls",
  withFronts(3, async () => {
    const h = harness({ watchCountMax: 2 });
    equal((await h.send("GET", "/v1/watch")).status, 200);
    await put(h, "a", "1");
    const taking = h.send("POST", "/v1/queue/q/take?wait=1m");
    await settled();
    await problem(await h.send("GET", "/v1/watch"), 429, "overloaded");
    for (const [at, { front, port }] of h.fronts?.all.entries() ?? []) {
      // A thread that has died gives nothing back by itself.
      front.server.watches.give = () => {};
      // Its private counters disappear with it, but here the check for leaks would find them.
      Object.defineProperty(front.server.watches, "used", { value: 0 });
      port.close();
      h.fronts?.deliver();
      if (at === 0) equal(h.server.watches.used, 1);
      h.fronts?.start(at + 1);
    }
    await problem(await taking, 504, "outcome_unknown");
    await settled();
    deepEqual([h.server.watches.used, h.database.watches.size], [0, 0]);
    match(await (await h.send("GET", "/metrics")).text(), /"putKey",class="2xx"} 1\n/);
    h.closing.abort();
  }),
);

Deno.test(
  "a request is counted and audited once, with its address, whichever thread answers",
  withFronts(3, async () => {
    const audited = new Audited({ tokens, auditLevel: "all" });
    const h = audited.app;
    await statuses(h, 3, root);
    await statuses(h, 1);
    await (await h.send("GET", "/v1/token", { headers: root })).bytes();
    const metrics = await (await h.send("GET", "/metrics")).text();
    match(metrics, /"getKey",class="4xx"} 4\n/);
    match(metrics, /"getToken",class="2xx"} 1\n/);
    await audited.close();
    const lines = audited.text(audited.paths[0]).matchAll(
      /"10.0.0.7","operation":"(\w+)".*"status":(\d+)/g,
    );
    deepEqual(
      [...lines].map(([, operation, status]) => `${operation} ${status}`),
      ["getKey 404", "getKey 404", "getKey 404", "getKey 401", "getToken 200"],
    );
  }),
);

Deno.test(
  "a passed request keeps its host, its path and its method, and ends with its client",
  withFronts(3, async () => {
    const h = harness();
    const foreign = new Request("http://evil.example/v1/status");
    await problem(await h.handle(foreign), 403, "forbidden");
    await problem(await h.send("POST", "/v1/kv/a", { body: "1" }), 405, "method_not_allowed");
    const leaving = new AbortController();
    const taking = h.send("POST", "/v1/queue/q/take?wait=1m", { signal: leaving.signal });
    await settled();
    equal(h.server.watches.used, 1);
    leaving.abort();
    await settled();
    equal(h.server.watches.used, 0);
    await taking;
    h.closing.abort();
  }),
);

Deno.test(
  "a cursor that an operator has ended is refused by every front",
  withFronts(3, async () => {
    const h = harness();
    for (const key of "ab") await put(h, key, "1");
    const { cursor } = await (await h.send("GET", "/v1/kv?limit=1")).json();
    for (const { id, kind } of h.database.holders()) {
      if (kind === "cursor") h.database.releaseHolder(id);
    }
    await settled();
    for (const _ of "abc") {
      await problem(await h.send("GET", `/v1/kv?cursor=${cursor}`), 410, "cursor_expired");
    }
  }),
);

Deno.test(
  "a front extends the default timeout during a split, but not the client's own",
  withFronts(1, async () => {
    const h = harness();
    const { run } = h.database;
    const secondsLeft: number[] = [];
    h.database.run = (command, options) => {
      secondsLeft.push(Math.round((options.deadlineMs - h.clock.monotonicMs()) / 1_000));
      return run.call(h.database, command, options);
    };
    await put(h, "k", "1");
    h.cluster.resharding = "split_or_merge";
    // The main thread sends its state after each request that it handles.
    await h.send("GET", "/v1/status");
    await put(h, "k", "2");
    await h.send("PUT", "/v1/kv/k", { body: "3", headers: { "ankylo-timeout": "5s" } });
    deepEqual(secondsLeft, [5, 25, 5]);
  }),
);

/** Runs test files with fronts. A failure shows the command, and all output but the tests that have passed. */
async function passWithFronts(count: number, paths: readonly string[]): Promise<void> {
  const settings = { tier: "default", seed: testSeed, caseNumber: 0 } as const;
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["test", simulatorFlags, ...locked, "-A", "--no-check", "--no-prompt", ...paths],
    cwd: new URL("../../../", import.meta.url),
    env: {
      ANKYLO_HTTP_WORKERS: String(count),
      ANKYLO_HTTP_WORKERS_ALWAYS: "true",
      ...environmentOf(settings),
      NO_COLOR: "1",
      // Else glibc clears the shared memory of each application, of which a test touches a few pages.
      MALLOC_MMAP_THRESHOLD_: String(4 * 2 ** 20),
    },
  }).output();
  const [output, errors] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
  const left = output.replaceAll(/^.* \.\.\. (ok|ignored) \(.*\n/gm, "");
  const quoted = paths.map((path) => `'${path}'`).join(" ");
  const command = `ANKYLO_HTTP_WORKERS=${count} ANKYLO_HTTP_WORKERS_ALWAYS=true ${
    variablesOf(settings)
  } deno test -A ${quoted}`;
  ok(success && /^ok \| [1-9]/m.test(output), `Again: ${command}\n${errors}\n${left}`);
}

Deno.test("a process passes its main tests with two fronts", async () => {
  // In the gate, `data_threads_test.ts` kills a node with fronts.
  const filter = isSweep ? "/acknowledged|NDJSON/" : "NDJSON";
  await passWithFronts(2, ["tests/server/main_test.ts", "--filter", filter]);
});

Deno.test("the tests of the routes pass with two HTTP workers", async () => {
  await passWithFronts(2, ["tests/server/threads/route_tests.ts", "--", "--quick"]);
});

Deno.test(
  "the tests of the routes pass with one front and with three",
  { ignore: !isSweep },
  withShare({ few: 1, sweep: Infinity }, async (share) => {
    const paths = ["tests/server/threads/route_tests.ts"];
    for (const count of share.of([1, 3])) await passWithFronts(count, paths);
  }),
);

Deno.test(
  "the tests of the process and its listener pass with fronts",
  { ignore: !isSweep },
  withShare({ few: 1, sweep: Infinity }, async (share) => {
    const paths = [
      "tests/server/main_test.ts",
      "tests/server/transport/http_listener/api_listener_test.ts",
    ];
    for (const count of share.of([1, 3])) await passWithFronts(count, paths);
  }),
);

Deno.test(
  "every counter of an HTTP worker reaches the main thread once",
  withFronts(2, async () => {
    const { server, fronts } = harness();
    ok(fronts);
    for (const { front } of fronts.all) {
      for (const group of Object.values(front.server.counts)) {
        for (const name in group) group[name] += 3;
      }
    }
    await fronts.host.gather();
    await fronts.host.gather();
    deepEqual(new Set(Object.values(server.counts).flatMap(Object.values)), new Set([6]));
  }),
);
