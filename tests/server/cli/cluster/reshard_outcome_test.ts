import { deepEqual, equal, match } from "node:assert/strict";
import { cli, type CliOutcome, type RunVerb, withNode } from "../harness.ts";

type Event = Readonly<Record<string, unknown>>;

/** Runs a split or a merge through a proxy that cancels the job on the node and edits the node's events. */
async function runCancelled(
  args: readonly string[],
  url: string,
  edit: (event: Event) => Event,
): Promise<CliOutcome> {
  let isOver = false;
  await using proxy = Deno.serve(
    { port: 0, hostname: "127.0.0.1", onListen() {} },
    async (request) => {
      // A command that missed the end of its job fails here instead of polling forever.
      if (isOver) return new Response(null, { status: 500 });
      const { pathname, search } = new URL(request.url);
      const post = { method: "POST", headers: { "content-type": "application/json" } };
      const isPost = request.method === "POST";
      const response = await fetch(
        url + pathname + search,
        isPost ? { ...post, body: await request.text() } : {},
      );
      const body = await response.json();
      if (isPost) {
        await (await fetch(`${url}/v1/admin/cluster/cancel`, { ...post, body: "{}" }))
          .bytes();
      }
      isOver = search.includes("after=") && body.events.length === 0;
      return Response.json(
        { ...body, events: body.events?.map(edit) },
        { status: response.status },
      );
    },
  );
  return await cli([...args, "--url", `http://127.0.0.1:${proxy.addr.port}`]);
}

async function listed(run: RunVerb, name: "shards" | "events"): Promise<readonly Event[]> {
  return JSON.parse((await run([name, "-o", "json"])).stdout)[name];
}

Deno.test("split and merge detect an aborted job by its outcome, whatever the reason says", async () => {
  const edit = (event: Event): Event => ({ ...event, reason: "reworded" });
  await withNode(async (run, { url }) => {
    for (const [kind, count] of [["split", 1], ["merge", 2]] as const) {
      let result: CliOutcome;
      let tryCount = 0;
      // The job may complete before the cancellation arrives.
      do {
        const ids = (await listed(run, "shards")).slice(0, count).map(({ id }) => String(id));
        result = await runCancelled([kind, ...ids], url, edit);
      } while (result.exitCode === 0 && ++tryCount < 100);
      equal(result.exitCode, 1);
      match(result.stderr, new RegExp(`^ankylo: ${kind}_failed: `));
      const events = (await listed(run, "events")).filter((event) => event.kind === kind);
      deepEqual([events[0].outcome, events.at(-1)?.outcome], [null, "aborted"]);
    }
  }, { shards: "4" });
});

Deno.test("the last event of a finished split has the outcome completed", async () => {
  await withNode(async (run) => {
    await run(["split", "1"]);
    let outcomes: unknown[] = [];
    for (let count = 0; count < 500 && outcomes.length === 0; count++) {
      outcomes = (await listed(run, "events")).flatMap(({ outcome }) => outcome ?? []);
    }
    deepEqual(outcomes, ["completed"]);
  });
});
