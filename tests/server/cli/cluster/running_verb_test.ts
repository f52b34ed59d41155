import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Running } from "../../../../server/cli/support/responses.ts";
import { Caller, rootToken, until } from "../../../conformance/caller.ts";
import { withNode, withStub } from "../harness.ts";

const runbook = new URL("../../../../docs/runbooks/stop_a_client.md", import.meta.url);

Deno.test("the runbook's commands find, limit and cancel one client", () =>
  withNode(async (_run, { url }) => {
    const root = new Caller(url);
    const watchAs = async (name: string): Promise<[Caller, () => Promise<Response>]> => {
      const token = (await root.cli(["token", "create", name, "--read", `${name}/`])).trim();
      const headers = { authorization: `Bearer ${token}` };
      return [new Caller(url, token), () => fetch(`${url}/v1/watch?prefix=${name}/`, { headers })];
    };
    const [[, watchReports], [shop, watchShop]] = [await watchAs("reports"), await watchAs("shop")];
    const listed = async (caller: Caller, ...args: string[]): Promise<Running["requests"]> =>
      JSON.parse(await caller.cli(["running", ...args, "-o", "json"])).requests;
    const watches = [await watchReports(), await watchReports(), await watchShop()];
    await until(async () => (await listed(root, "--kind", "watch")).length === 3);
    deepEqual((await listed(shop)).map(({ tokenName }) => tokenName), ["shop"]);
    const [{ id }] = await listed(root, "--by", "reports");

    const outputs = new Map<string, string>();
    for (const [, line] of Deno.readTextFileSync(runbook).matchAll(/^ankylo (.*)$/gm)) {
      outputs.set(line, await root.cli(line.split(" ").map((word) => word === "ID" ? id : word)));
    }
    const expected: Record<string, RegExp> = {
      "top --window 1m": /reports .* reports\/\*/,
      "top --window 1m --group address": /│ 127\.0\.0\.1 +│ .*reports.* 100\.0%/,
      "token limit reports --requests-per-second 10": /limited to 10 /,
      "running cancel ID": /reports .* 127\.0\.0\.1 .* watch [^]*cancelled 1 request\n/,
      "running cancel --by reports": /cancelled 1 request\n/,
      "running cancel --address 10.0.0.7": /^nothing was cancelled/,
      "running list --by reports": /^no running requests/,
      "token limit reports --remove": /no rate limit/,
    };
    for (const [line, pattern] of Object.entries(expected)) {
      match(outputs.get(line) ?? "", pattern, line);
    }
    deepEqual((await listed(root)).map(({ tokenName }) => tokenName), ["shop"]);
    match(await root.cli(["running", "cancel", "--address", "127.0.0.1"]), /shop /);
    for (const watch of watches) match(await watch.text(), /cancelled/);
  }, { accessToken: rootToken }));

Deno.test("running lists a pin before older watches, so that a cut list has it", () =>
  withNode(async (run, { url }) => {
    const caller = new Caller(url);
    const watches = [await fetch(`${url}/v1/watch`), await fetch(`${url}/v1/watch`)];
    for (const key of ["a", "b"]) await caller.http(`PUT /v1/kv/${key}`, { body: 1 });
    await caller.http("GET /v1/kv?limit=1");
    for (const limit of ["1", "3"]) {
      const { requests, count } = JSON.parse(
        (await run(["running", "--limit", limit, "-o", "json"])).stdout,
      );
      deepEqual([requests[0].kind, count], ["cursor", 3]);
    }
    for (const { body } of watches) await body?.cancel();
  }));

Deno.test("running escapes users' text, and states cut lists and missing nodes", async () => {
  const text = "a\x1b[2J\u202e\n";
  const request = {
    ...{ id: "1", node: "n1", kind: "stream", operation: "listKeys", shape: text, tokenName: text },
    ...{ ageMs: 5_000, memoryBytes: 0, waitsFor: "client", holdsBack: "vacuum", isWrite: true },
  };
  const answer = { requests: [request], cancelled: [request], count: 1_200, missingNodes: ["n2"] };
  await withStub(() => Response.json(answer), async (run, sent) => {
    const listed = await run(["running", "--limit", "1", "--min-age", "2s", "--node", "n1"]);
    equal(sent[0].path, "/v1/running?node=n1&min_age=2s&limit=1");
    match(listed.stdout, /client +│ vacuum [^]*the first 1 of 1,200 are shown/);
    const cancelled = await run(["running", "cancel", "--by", "shop"]);
    match(
      cancelled.stdout,
      /cancelled 1,200 requests; the first 1 .*\na write .* may still be applied/,
    );
    for (const { stdout, stderr } of [listed, cancelled]) {
      ok(!stdout.includes("\x1b") && !stdout.includes("\u202e"));
      match(stderr, /^warning: requests on n2 /);
    }
    for (const args of [[], ["1", "--by", "shop"], ["--by", "shop", "--address", "::1"]]) {
      equal((await run(["running", "cancel", ...args])).exitCode, 2);
    }
    equal(sent.length, 2);
  });
});
