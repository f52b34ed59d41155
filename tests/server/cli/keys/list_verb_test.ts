import { deepEqual, equal, match } from "node:assert/strict";
import { type SentRequest, withNode, withStub } from "../harness.ts";

Deno.test("list prints ranges in either direction, counted or whole", async () => {
  await withNode(async (run) => {
    for (const key of ["a/1", "a/2", "a/3", "b\u001b[1m"]) await run(["put", key, `v ${key}`]);
    const keys = async (...args: string[]) => {
      const { stdout } = await run(["list", ...args, "-o", "json"]);
      return JSON.parse(stdout).entries.map((entry: { key: string }) => entry.key);
    };
    deepEqual(await keys("a/"), ["a/1", "a/2", "a/3"]);
    deepEqual(await keys("--start", "a/2", "--end", "b"), ["a/2", "a/3"]);
    deepEqual(await keys("a/", "--reverse", "--limit", "2"), ["a/3", "a/2"]);
    equal((await run(["list", "a/", "--count"])).stdout, "3\n");
    const all = (await run(["list", "a/", "--all", "--keys-only"])).stdout.trim().split("\n");
    deepEqual(all.map((line) => JSON.parse(line).key), ["a/1", "a/2", "a/3"]);
    const whole = await run(["list", "a/", "--all", "-o", "json"]);
    const page = await run(["list", "a/", "-o", "json"]);
    deepEqual(JSON.parse(whole.stdout).entries, JSON.parse(page.stdout).entries);
    const none = await run(["list", "c/", "--all", "-o", "json"]);
    deepEqual(JSON.parse(none.stdout), { entries: [], cursor: null });
    const table = await run(["list"], { isTerminal: true, environment: { NO_COLOR: "1" } });
    match(table.stdout, /v a\/1/);
    equal(table.stdout.includes("\u001b"), false);
    const short = await run(["list", "--limit", "1"]);
    match(short.stderr, /there are more keys/);
    equal((await run(["list", "--limit", "x"])).exitCode, 2);
  });
});

Deno.test("list shows when values expire, where one does", async () => {
  const entry = { key: "a", value: "v", contentType: "text/plain", versionstamp: "01" };
  let expiresAt: string | null = null;
  const page = () => ({ entries: [entry, { ...entry, key: "b", expiresAt }], cursor: null });
  await withStub(() => Response.json(page()), async (run) => {
    equal((await run(["list"])).stdout.includes("expires"), false);
    expiresAt = "2026-11-23T08:00:00.000000Z";
    const { stdout } = await run(["list"]);
    match(stdout, /│ expires /);
    match(stdout, /│ b .*│ 01 +│ 2026-11-23T08:00:00.000000Z │/);
    match((await run(["list", "--keys-only"])).stdout, /│ key │ versionstamp │ expires /);
  });
});

Deno.test("list and explain take conditions, an order, fields and groups", async () => {
  await withNode(async (run, { url }) => {
    const places = [["AT", 48.2], ["AT", 46.6], ["DE", 52.5], ["AT", 47.1]] as const;
    const operations = places.map(([country, lat], at) => (
      { op: "set", key: `city/${at}`, value: { country, lat } }
    ));
    const headers = { "content-type": "application/json" };
    const body = JSON.stringify({ operations });
    await (await fetch(`${url}/v1/batch`, { method: "POST", headers, body })).text();
    const query = ["city/", "--where", "country=AT", "--where", "lat>=47"];
    const { stdout } = await run(["list", ...query, "--order=lat", "--select", "lat", "--all"]);
    const values = stdout.trim().split("\n").map((line) => JSON.parse(line).value);
    deepEqual(values, [{ lat: 47.1 }, { lat: 48.2 }]);
    equal((await run(["list", ...query, "--count"])).stdout, "2\n");
    match((await run(["list", "--group", "country"])).stdout, /"AT" +│ 3 .*"DE" +│ 1 /s);
    match(
      (await run(["list", "--group", "country,/1", "--sum", "lat", "--max", "country"])).stdout,
      /country +│ \/1 +│ count │ sum\(lat\) │ max\(country\) .*"AT" +│ "city" │ 3 +│ 141.9 +│ "AT" /s,
    );
    const totals = ["list", ...query, "--avg", "lat", "--avg", "none"];
    match((await run(totals)).stdout, /│ 2 +│ 47.65 +│ null /);
    deepEqual(JSON.parse((await run([...totals, "-o", "json"])).stdout).avg, {
      lat: 47.65,
      none: null,
    });
    match(
      (await run(["explain", ...query, "--order", "-lat"])).stdout,
      /scan and sort │ 4 +│ 4 +│ 4 +│ 2 /,
    );
    match((await run(["list", "--index", "lat"])).stderr, /^ankylo: invalid_request: .*index/);
    await run(["put", "one more", "1"]);
    match((await run(["list", "--where", "a"])).stderr, /query_too_large: .* 4 entries. Narrow/);
  }, { queryEntriesMax: "4" });
});

Deno.test("explain shows the answer of a node without a planner", async () => {
  const answer = { plan: "scan", examined: 7, matched: 2, advice: null };
  await withStub(() => Response.json(answer), async (run) => {
    match((await run(["explain"])).stdout, /│ scan │ +│ +│ 7 +│ 2 /);
  });
});

Deno.test("list, export, watch and conflicts say once on stderr that an answer was cut", async () => {
  let headers = {};
  const answer = ({ path, headers: asked }: SentRequest) => {
    const event = 'event: delete\nid: 01\ndata: {"key":"a","versionstamp":"01"}\n\n';
    if (path.startsWith("/v1/watch")) return new Response(event, { headers });
    if (asked.get("accept") === "application/x-ndjson") return new Response("", { headers });
    return Response.json({ count: 0, entries: [], conflicts: [], cursor: null }, { headers });
  };
  await withStub(answer, async (run) => {
    equal((await run(["list"])).stderr, "");
    headers = { "ankylo-cut": "true" };
    for (const verb of ["list", "list --all", "export", "watch --count 1", "conflicts"]) {
      const { stderr, exitCode } = await run(verb.split(" "));
      deepEqual([exitCode, stderr.match(/results are filtered/g)?.length], [0, 1], verb);
    }
  });
});

Deno.test("list prints the warning about a mistyped operand, and refuses a foreign cursor", () =>
  withNode(async (run) => {
    for (const key of ["a/1", "a/2"]) await run(["put", key, '{"price":"$5"}', "-t", "json"]);
    for (const query of ["--where price>1", "--where price>1 --count", "--sum price"]) {
      const { stderr } = await run(["list", "a/", ...query.split(" ")]);
      match(stderr, /^warning: mistyped_operand: .* price /, query);
    }
    const first = await run(["list", "a/", "--where", "price", "--limit", "1", "-o", "json"]);
    const { cursor } = JSON.parse(first.stdout);
    for (const prefix of ["a/", ""]) {
      match((await run(["list", prefix, "--cursor", cursor])).stderr, /different query/);
    }
    match((await run(["list", "--cursor", cursor])).stdout, /a\/2/);
  }));
