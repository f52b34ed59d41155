import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { connect } from "../../../../client/mod.ts";
import type { ApiRequest } from "../../../../server/cli/support/server_calls.ts";
import { CliError } from "../../../../server/cli/support/cli_error.ts";
import { watchedCommits } from "../../../../server/cli/keys/watch_verb.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { cli, withNode, withStub } from "../harness.ts";

const versionstamp = "00000000000000030000";
const set = `event: set\ndata: {"key":"a","value":{"n":12345678901234567890},` +
  `"contentType":"application/json","versionstamp":"${versionstamp}","expiresAt":null,` +
  `"prev":null}\n\n`;
const removed = `event: delete\nid: ${versionstamp}\ndata: {"keyBase64":"/w==",` +
  `"versionstamp":"${versionstamp}","prev":{"value":"x\\u001b","contentType":"text/plain"}}\n\n`;
const stream = (text: string) => () =>
  new Response(text, { headers: { "content-type": "text/event-stream" } });

Deno.test("watch prints a line for each event, that cannot disturb a terminal", async () => {
  await withStub(stream(set + removed), async (run, sent) => {
    const args = ["watch", "--prefix", "ä/", "--prev", "--from", versionstamp, "--count", "2"];
    const { exitCode, stdout } = await run(args);
    equal(exitCode, 0);
    deepEqual(stdout.split("\n"), [
      `${versionstamp} set    a {"n":12345678901234567890} (was nothing)`,
      `${versionstamp} delete base64:/w== (was "x\\u001b")`,
      "",
    ]);
    equal(sent[0].path, "/v1/watch?prefix=%C3%A4/&prev=true");
    equal(sent[0].headers.get("last-event-id"), versionstamp);
  });
});

Deno.test("watch prints JSON as it came, with kind and id, and ends in the middle of a commit", async () => {
  await withStub(stream(set + removed), async (run) => {
    const { stdout } = await run(["watch", "-o", "json", "--count", "2"]);
    const [first, second] = stdout.split("\n");
    equal(first.startsWith('{"kind":"set","key":"a","value":{"n":12345678901234567890}'), true);
    deepEqual([JSON.parse(second).kind, JSON.parse(second).id], ["delete", versionstamp]);
    equal((await run(["watch", "-o", "json", "--count", "1"])).stdout.split("\n").length, 2);
  });
});

Deno.test("watch fails with the reason of a reset", async () => {
  const data = { reason: "vacuumed", oldest: "05", resume: "02", detail: "Cannot go on" };
  await withStub(stream(`event: reset\ndata: ${JSON.stringify(data)}\n\n`), async (run) => {
    const { exitCode, stderr } = await run(["watch", "--key", "a"]);
    equal(exitCode, 1);
    match(stderr, /^ankylo: vacuumed: Cannot go on.*--initial/);
  });
});

Deno.test("watch --progress reports its start, and resumes after reading too slowly", async () => {
  const start = "00000000000000020000";
  const progress = `event: progress\nid: ${start}\ndata: {}\n\n`;
  const texts = [`${progress}event: reset\ndata: {"reason":"too_slow"}\n\n`, removed];
  await withStub(() => stream(texts.shift() ?? progress + removed)(), async (run, sent) => {
    const { stdout } = await run(["watch", "--progress", "-o", "json", "--count", "1"]);
    const lines = stdout.trim().split("\n").map((line) => JSON.parse(line));
    deepEqual(lines.map(({ kind, cursor }) => [kind, cursor]), [
      ["progress", start],
      ["delete", versionstamp],
    ]);
    equal(sent.at(-1)?.headers.get("last-event-id"), start);
    const script =
      `test "$ANKYLO_WATCH_EVENT $ANKYLO_WATCH_CURSOR" != "progress ${start}" || exit 7`;
    const args = ["watch", "--progress", "-n", "1", "--exec", "--", "sh", "-c", script];
    const environment = { ANKYLO_URL: `http://${sent[0].headers.get("host")}` };
    equal((await cli(args, { environment })).exitCode, 7);
  });
});

Deno.test("watch follows a node from where it is told to", async () => {
  await withNode(async (run) => {
    const first = (await run(["put", "a/1", "one"])).stdout.trim();
    await run(["put", "a/2", "two"]);
    await run(["put", "b/1", "other"]);
    await run(["del", "a/2"]);
    const { stdout } = await run(["watch", "--prefix", "a/", "--from", first, "--count", "2"]);
    deepEqual(stdout.split("\n").map((line) => line.slice(versionstamp.length)), [
      ' set    a/2 "two"',
      " delete a/2",
      "",
    ]);
  });
});

Deno.test("watch resumes from a cursor within the initial entries and within a commit", async () => {
  await withNode(async (run, { url }) => {
    const db = connect(url, { timeout: "2m" });
    const write = (value: number) => db.atomic().set("a/1", value).set("a/2", value).commit();
    await write(1);
    const watch = (...args: string[]) => run(["watch", "--prefix", "a/", "-n", "1", ...args]);
    const first = await watch("--initial");
    await write(2);
    await db.close();
    let [, cursor] = /resume with --from (\S+)/.exec(first.stderr) ?? [];
    const seen = [];
    for (let count = 0; count < 3; count++) {
      const event = JSON.parse((await watch("--from", cursor, "-o", "json")).stdout);
      seen.push(`${event.key}=${event.value}`);
      cursor = event.cursor;
    }
    deepEqual(seen, ["a/2=1", "a/1=2", "a/2=2"]);
  });
});

Deno.test("watch shows the present values first if it is asked to", async () => {
  await withNode(async (run) => {
    for (const key of ["a/1", "a/2", "b"]) await run(["put", key, "x"]);
    const { stdout } = await run(["watch", "--prefix", "a/", "--initial", "--count", "2"]);
    deepEqual(stdout.match(/a\/\d "x"/g), ['a/1 "x"', 'a/2 "x"']);
  });
});

const wrong = [
  ["--prefix", "a", "--key", "a"],
  ["--count", "0"],
  ["--from", "soon"],
  ["--initial", "--from", versionstamp],
];
for (const args of wrong) {
  Deno.test(`ankylo watch ${args.join(" ")} is wrong usage`, async () => {
    equal((await cli(["watch", ...args])).exitCode, 2);
  });
}

/** A clock that does not let anybody sleep. */
class SleeplessClock extends ManualClock {
  readonly sleptMs: number[] = [];

  override sleep(delayMs: number): Promise<void> {
    this.sleptMs.push(delayMs);
    return Promise.resolve();
  }
}

/** A client whose answers a test has written down. */
class ScriptedClient {
  readonly lastIds: (string | undefined)[] = [];
  failOverCount = 0;
  readonly #script: (string | Error)[];

  constructor(script: (string | Error)[]) {
    this.#script = script;
  }

  failOver(): void {
    this.failOverCount++;
  }

  send(_path: string, request: ApiRequest = {}): Promise<Response> {
    this.lastIds.push(request.headers?.["last-event-id"]);
    const next = this.#script.shift();
    if (next === undefined) return Promise.resolve(new Response(new ReadableStream()));
    if (typeof next !== "string") return Promise.reject(next);
    return Promise.resolve(new Response(next));
  }
}

const event = (kind: string, key: string, id?: number) =>
  `event: ${kind}\n${id === undefined ? "" : `id: ${id}\n`}data: {"key":"${key}"}\n\n`;

function followed(script: (string | Error)[], from?: string) {
  const client = new ScriptedClient(script);
  const clock = new SleeplessClock();
  const stopping = new AbortController();
  const commits: string[][] = [];
  const cuts: string[] = [];
  const onCut = (reason: string) => cuts.push(reason);
  const request = { path: "/v1/watch" as const, from, signal: stopping.signal, clock, onCut };
  const ended = (async () => {
    for await (const { events } of watchedCommits(client, request)) {
      commits.push(events.map(({ data }) => JSON.parse(data).key));
      if (commits.at(-1)?.[0] === "end") break;
    }
  })();
  return { client, clock, stopping, commits, cuts, ended };
}

const unreachable = () => new CliError("unreachable", "Cannot reach it");

Deno.test("watchedCommits() comes again behind the last whole commit, and hands on none twice", async () => {
  const { client, commits, cuts, ended } = followed([
    event("progress", "", 1) + event("set", "a") + event("set", "b", 2) + event("set", "torn"),
    event("set", "torn") + event("set", "c", 3),
    event("set", "end", 4),
  ], "0");
  await ended;
  deepEqual(commits, [[], ["a", "b"], ["torn", "c"], ["end"]]);
  deepEqual(client.lastIds, ["0", "2", "3"]);
  equal(client.failOverCount, 2);
  equal(cuts.length, 2);
});

Deno.test("watchedCommits() waits longer each time, and anew once it has heard something", async () => {
  const { clock, cuts, ended } = followed([
    event("progress", "", 1),
    unreachable(),
    unreachable(),
    event("progress", "", 2),
    event("set", "end", 3),
  ]);
  await ended;
  // Jitter takes up to half off each delay.
  const boundsMs = clock.sleptMs.map((ms) => [50, 100, 200, 400].find((bound) => ms < bound));
  deepEqual(boundsMs, [100, 200, 400, 100]);
  equal(cuts.length, 2);
});

Deno.test("watchedCommits() fails at once where the first attempt does, later where it never can", async () => {
  await rejects(followed([unreachable()]).ended, /Cannot reach it/);
  const refusal = new CliError("unauthorized", "No", { cause: { retryable: false } });
  await rejects(followed([event("progress", "", 1), refusal]).ended, /No/);
  const passing = new CliError("stopping", "Wait", { cause: { retryable: true } });
  await followed([event("progress", "", 1), passing, event("set", "end", 2)]).ended;
});

Deno.test("watchedCommits() fails with the reason of a reset", async () => {
  const data = { reason: "vacuumed", oldest: "05", resume: "02", detail: "Cannot go on" };
  const { ended } = followed([`event: reset\ndata: ${JSON.stringify(data)}\n\n`]);
  await rejects(ended, (error) => {
    equal(error instanceof CliError && error.code, "vacuumed");
    return /up to 02.*oldest retained version is 05/.test(String(error));
  });
});

Deno.test("watchedCommits() ends with its signal where it waits for the next event", async () => {
  const { stopping, ended, client } = followed([]);
  while (client.lastIds.length === 0) await Promise.resolve();
  for (let turn = 0; turn < 20; turn++) await Promise.resolve();
  stopping.abort();
  await ended;
  equal(client.lastIds.length, 1);
});

Deno.test("watch outlasts a proxy's error page and a refused token", async () => {
  const responses = [
    stream(event("progress", "", 1)),
    () => new Response("<h1>Not Found</h1>", { status: 404 }),
    () => Response.json({ code: "unauthorized" }, { status: 401 }),
    stream(set + removed),
  ];
  let count = 0;
  await withStub(() => responses[Math.min(count++, 3)](), async (run) => {
    const { exitCode, stdout } = await run(["watch", "--prefix", "a", "--count", "1"]);
    equal(exitCode, 0);
    match(stdout, / set /);
  });
});
