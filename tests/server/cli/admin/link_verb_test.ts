import { deepEqual, equal, match } from "node:assert/strict";
import { harness, idleNode, noLinks } from "../../../support/server/harness.ts";
import { listOf, west } from "../../../support/server/link_view.ts";
import { cli, withStub } from "../harness.ts";

const links = noLinks({
  list: listOf({ ...west, state: "refused", reason: "token", detail: "No" }),
});
const listed = await (await harness({}, idleNode({ links })).send("GET", "/v1/admin/links")).json();

Deno.test("link sends its orders, and says in which state the link is", async () => {
  const answer = ({ method, path }: { method: string; path: string }) =>
    Response.json(method === "GET" && !path.endsWith("west") ? listed : listed.links[0]);
  await withStub(answer, async (run, sent) => {
    const line = "link add west https://w --as east --prefix a --prefix b --peer-token-file -";
    const { stdout, stderr } = await run(line.split(" "), { stdin: "# west\neast:secret\n" });
    equal(stdout, "west is refused (token): No\n");
    match(stderr, /west has yet to receive about 3 keys.*\nthe copy from west is incomplete/);
    await run(["link", "set", "west", "--rate", "0"]);
    for (const order of ["pause", "resume", "remove"]) await run(["link", order, "west"]);
    deepEqual(sent.map(({ method, path, body }) => `${method} ${path.slice(15)} ${body}`.trim()), [
      'PUT /west {"url":"https://w","as":"east","prefixes":["a","b"],"token":"secret"}',
      "GET",
      'PUT /west {"bytesPerSecond":0}',
      "POST /west/pause",
      "GET /west",
      "POST /west/resume",
      "GET /west",
      "DELETE /west",
    ]);
    equal((await run(["link", "set", "west"])).exitCode, 2);
    match((await run(["link", "set", "north", "--rate", "0"])).stderr, /not_found/);
    const table = (await run(["link", "list"])).stdout;
    match(table, /west .* refused, in 25 % .* 1s .* 3 keys, 2.00 KiB .* -2ms .* 4 .* shop\//);
    match(table, /west is refused \(token\): No\n$/);
    const environment = { ANKYLO_URL: `http://${sent[0].headers.get("host")}` };
    equal((await cli(["complete", "ankylo link pause w"], { environment })).stdout, "west\n");
  });
});

Deno.test("link wait prints its last error, and keeps waiting for the same writes", async () => {
  const upTo = "00000000000000070000";
  const late = { status: 504, code: "deadline_exceeded", detail: "No route", upTo, waitingKeys: 3 };
  const answers = [late, { status: 503, code: "no_leader" }, { status: 200, done: true, upTo }];
  await withStub(() => Response.json(answers[0], answers.shift()), async (run, sent) => {
    const { exitCode, stderr } = await run(["link", "wait", "west"]);
    deepEqual([exitCode, stderr], [0, "waiting: No route\n"]);
    deepEqual(sent.map(({ body }) => JSON.parse(`${body}`).upTo), [undefined, upTo, upTo]);
  });
});

Deno.test("link check names the keys that differ, and fails then", async () => {
  for (const differing of [[], [{ key: "a" }]]) {
    const result = { keyCount: 9, differingCount: differing.length, differing };
    await withStub(() => Response.json({ state: "done", result }), async (run) => {
      const { exitCode, stdout } = await run(["link", "check", "west"]);
      deepEqual(
        [exitCode, stdout],
        differing.length > 0 ? [1, "a\n"] : [0, "9 keys, no differences\n"],
      );
    });
  }
});
