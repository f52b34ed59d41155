/**
 * The curl recipe and the Go example follow docs/reference/http-clients.md: against scripted nodes, and through the
 * failures of a real cluster.
 *
 * @module
 */
import { deepEqual, doesNotMatch, match, ok } from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { problemBody, type ProblemCode, problemKinds } from "../../server/formats/errors.ts";
import { generate } from "../server/cli/setup/generated.ts";
import { authority, issue } from "../support/certificate_authority.ts";
import { runCommand } from "../support/command_process.ts";
import { freePorts } from "../support/free_ports.ts";
import { canUse, untilPasses } from "../support/installed_programs.ts";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { ServerProcess } from "../support/server_process.ts";
import { isSweep } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { canUseGo, countingClients, goEnvironment, roundsOf } from "./counting_clients.ts";
import { examplesFolder } from "./proxies.ts";

/** A node with a counter and a retry scope of its own. */
interface ScriptedNode extends AsyncDisposable {
  readonly url: string;
  requestCount: number;
  counter: number;
}

/** @param fail Replaces the result of a request that has passed the check of its scope. */
function scriptedNode(
  scope: string,
  fail?: (request: Request) => Promise<Response> | Response | undefined,
): ScriptedNode {
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    node.requestCount++;
    await request.text();
    const named = request.headers.get("ankylo-retry-scope");
    if (request.method === "POST" && scope !== "" && named !== scope) {
      const code = named === null ? "retry_scope_required" : "retry_scope_changed";
      return problem(code, { "ankylo-retry-scope": scope });
    }
    return fail?.(request) ??
      Response.json(request.method === "POST" ? { results: [++node.counter] } : node.counter);
  });
  const node: ScriptedNode = {
    url: `http://127.0.0.1:${server.addr.port}`,
    requestCount: 0,
    counter: 0,
    [Symbol.asyncDispose]: () => server.shutdown(),
  };
  return node;
}

/** A node whose certificate comes from an unknown authority. Its `requestCount` counts connections. */
async function untrustedNode(): Promise<ScriptedNode> {
  const { cert, key } = await issue("node", { issuer: await authority("unknown") });
  const listener = Deno.listenTls({ hostname: "127.0.0.1", port: 0, cert, key });
  const node: ScriptedNode = {
    url: `https://127.0.0.1:${listener.addr.port}`,
    requestCount: 0,
    counter: 0,
    [Symbol.asyncDispose]() {
      listener.close();
      return served;
    },
  };
  const served = (async () => {
    for await (using connection of listener) {
      node.requestCount++;
      await connection.handshake().catch(() => {});
    }
  })();
  return node;
}

function problem(code: ProblemCode, headers?: HeadersInit): Response {
  const body = problemBody(code, "scripted");
  return Response.json(body, { status: body.status, headers });
}

Deno.test("retryable is true for every failure that the page says to retry as not applied", () => {
  const transient = Object.entries(problemKinds)
    .filter(([, { status }]) => status === 408 || status === 429 || status >= 500)
    .map(([code]) => problemBody(code as ProblemCode, ""));
  const inDoubt = transient.filter(({ retryable }) => !retryable).map(({ code }) => code);
  deepEqual(inDoubt, ["storage_failed", "internal_error", "outcome_unknown"]);
});

for (const { name, canRun, build } of countingClients) {
  Deno.test(
    `${name} follows the rules for clients`,
    { ignore: !canRun },
    (t) =>
      withFolder(async (folder) => {
        const start = await build(folder);
        const count = async (nodes: readonly ScriptedNode[], isBrief = false) => {
          const ANKYLO_URL = nodes.map(({ url }) => url).join();
          const process = start({ ANKYLO_URL }, { roundCount: 2, isBrief });
          const code = await process.ended;
          return { code, rounds: roundsOf(process), output: process.lines.join("\n") };
        };
        const counted = [[1, 1], [2, 2]];

        await t.step("it asks for the primary, and stays on the node that works", async () => {
          await using rehearsal = scriptedNode(
            "",
            ({ headers }) =>
              headers.get("prefer")?.includes("role=primary") ? problem("standby") : undefined,
          );
          await using primary = scriptedNode("a");
          await using standby = scriptedNode(
            "",
            () => problem("unauthorized", { "ankylo-role": "standby" }),
          );
          const { rounds, output } = await count([rehearsal, standby, primary]);
          deepEqual([rounds, primary.counter, rehearsal.requestCount], [counted, 2, 1], output);
        });

        await t.step({
          name: "only its first attempt waits for a frozen node",
          ignore: !isSweep,
          async fn() {
            const thawed = Promise.withResolvers<Response>();
            await using frozen = scriptedNode("", () => thawed.promise);
            await using healthy = scriptedNode("a");
            const { rounds, output } = await count([frozen, healthy]);
            thawed.resolve(new Response());
            deepEqual([rounds, frozen.requestCount], [counted, 1], output);
          },
        });

        await t.step({
          name: "it gives up once every URL has had a certificate error, and no sooner",
          ignore: !canUse("openssl"),
          async fn() {
            await using first = await untrustedNode();
            await using second = await untrustedNode();
            const { code, output } = await count([first, second]);
            deepEqual([code, first.requestCount, second.requestCount], [1, 1, 1], output);
            match(output, /set ANKYLO_TLS_CA/);
            doesNotMatch(output, /may have been applied/);

            await using electing: ScriptedNode = scriptedNode(
              "",
              () => electing.requestCount <= 2 ? problem("no_leader") : undefined,
            );
            const mixed = await count([first, electing]);
            deepEqual(mixed.rounds, counted, mixed.output);
          },
        });

        await t.step("a refused write moves to another retry scope", async () => {
          await using old = scriptedNode("a", () => problem("read_only"));
          await using successor = scriptedNode("b");
          const { rounds, output } = await count([old, successor]);
          deepEqual(rounds, counted, output);
        });

        await t.step("a write in doubt does not, and is reported as such", async () => {
          await using old = scriptedNode("a", () => problem("outcome_unknown"));
          await using successor = scriptedNode("b");
          const { code, output } = await count([old, successor], true);
          deepEqual([code, successor.counter], [1, 0], output);
          ok(successor.requestCount > 0);
          match(output, /may have been applied/);
        });
      }),
  );
}

Deno.test(
  "the Go example's watch leaves a silent node for the next, and stays on an idle one",
  { ignore: !canUseGo },
  () =>
    withFolder(async (folder) => {
      for (const name of ["main.go", "client.go"]) {
        Deno.copyFileSync(new URL(`go/${name}`, examplesFolder), `${folder}/${name}`);
      }
      Deno.copyFileSync(new URL("go/watch.go", import.meta.url), `${folder}/watch.go`);
      await sh("go build -o watch *.go", { cwd: folder, env: goEnvironment });

      const set = (value: string) => `event: set\ndata: ${JSON.stringify({ value })}\n`;
      type Send = (text: string) => void;
      const streamOf = (write: (send: Send) => unknown): Response =>
        new Response(
          new ReadableStream<string>({
            async start(queue) {
              await write((text) => queue.enqueue(text));
              queue.close();
            },
          }).pipeThrough(new TextEncoderStream()),
        );
      /** Returns the values that the watch reports. The second node reports where it was resumed. */
      const watch = async (respond: (ended: Promise<void>) => Promise<Response> | Response) => {
        const ended = Promise.withResolvers<void>();
        await using first = scriptedNode("", () => respond(ended.promise));
        await using second = scriptedNode(
          "",
          ({ headers }) =>
            new Response(`${set(`after ${headers.get("last-event-id")}`)}\n${set("end")}id: 9\n\n`),
        );
        const { lines, ended: exited } = new RunningProcess(["40", `${folder}/watch`], {
          program: "timeout",
          environment: { ANKYLO_URL: `${first.url},${second.url}`, no_proxy: "127.0.0.1" },
        });
        await exited;
        ended.resolve();
        return lines.flatMap((line) => /^watch: (.*)/.exec(line)?.[1] ?? []);
      };

      // Each case takes the limit of ten seconds, so they run together.
      const [frozenBefore, frozenInCommit, stopping, idle] = await Promise.all([
        watch((ended) => ended.then(() => new Response())),
        watch((ended) =>
          streamOf((send) => {
            send(`${set("one")}id: 1\n\n${set("partial")}\n`);
            return ended;
          })
        ),
        watch(() => new Response(`${set("one")}id: 1\n\n: stopping\n\n`)),
        watch(() =>
          streamOf(async (send) => {
            for (let id = 1; id <= 12; id++) {
              send(`event: progress\ndata: {}\nid: ${id}\n\n`);
              await delay(1_000);
            }
            send(`${set("end")}id: 13\n\n`);
          })
        ),
      ]);
      deepEqual(
        { frozenBefore, frozenInCommit, stopping, idle },
        {
          frozenBefore: ["after 0", "end"],
          frozenInCommit: ["one", "after 1", "end"],
          stopping: ["one", "after 1", "end"],
          idle: ["end"],
        },
      );
    }),
);

Deno.test(
  "the curl recipe and the Go example outlast a killed leader, a frozen one and a switchover",
  { ignore: !isSweep || countingClients.some(({ canRun }) => !canRun) },
  () =>
    withFolder(async (folder) => {
      const starts = await Promise.all(countingClients.map(({ build }) => build(folder)));
      const [port] = freePorts(8);
      const hosts = [0, 2, 4, 6].map((offset) => `127.0.0.1:${port + offset}`);
      const urls = hosts.map((host) => `https://${host}`);
      await generate(`${folder}/primary`, [...hosts.slice(0, 3), "--archive", `${folder}/archive`]);
      await generate(`${folder}/standby`, [hosts[3], "--primary", `${folder}/primary`]);
      const homes = [1, 2, 3].map((n) => `${folder}/primary/node${n}`)
        .concat(`${folder}/standby/node1`);
      const nodes: ServerProcess[] = [];
      await using stack = new AsyncDisposableStack();
      stack.defer(async () => void await Promise.all(nodes.map((node) => node.kill())));
      const serve = async (at: number): Promise<void> => {
        nodes[at] = await ServerProcess.start({
          dataDirectory: `${homes[at]}/data`,
          listen: hosts[at],
          arguments: ["--config", `${homes[at]}/ankylo.json`],
          denoFlags: ["-A"],
        });
      };
      const environment = {
        ANKYLO_URL: urls.slice(0, 3).join(),
        ANKYLO_TLS_CA: `${folder}/primary/ca.pem`,
        ANKYLO_TOKEN: Deno.readTextFileSync(`${homes[0]}/tokens`).trim().split(":")[1],
      };
      const connection = [
        ...["--url", environment.ANKYLO_URL, "--tls-ca", environment.ANKYLO_TLS_CA],
        ...["--token", environment.ANKYLO_TOKEN],
      ];
      const admin = async (...args: string[]): Promise<string> =>
        (await runCommand(...args, ...connection)).trim();
      await Promise.all([0, 1, 2].map(serve));
      await untilPasses(() => admin("put", "ready", "yes"));
      const token = await admin("token", "create", "app", "--write", "app/");
      await untilPasses(() => admin("backup", "full"));
      await serve(3);

      // The standby comes first.
      const application = { ANKYLO_URL: urls.toReversed().join(), ANKYLO_TOKEN: token };
      const clients = starts.map((start) =>
        stack.use(start({ ...environment, ...application }, { roundCount: 1e9 }))
      );
      const progress = async (): Promise<void> => {
        for (const [client, before] of clients.map((one) => [one, roundsOf(one).length] as const)) {
          await untilPasses(() =>
            ok(roundsOf(client).length > before + 5, client.lines.slice(-20).join("\n"))
          );
        }
      };
      using http = Deno.createHttpClient({
        caCerts: [Deno.readTextFileSync(environment.ANKYLO_TLS_CA)],
      });
      /** Makes the node that the clients reach first the leader, so that its failure cuts off their requests. */
      const lead = (at: number): Promise<void> =>
        untilPasses(async () => {
          const response = await fetch(`${urls[at]}/leader`, { client: http });
          await response.body?.cancel();
          if (!response.ok) await admin("transfer", "--to", `node${at + 1}`);
          ok(response.ok);
        });

      await progress();
      await lead(2);
      await progress();
      await nodes[2].kill();
      await progress();
      await serve(2);
      await lead(1);
      await progress();
      nodes[1].signal("SIGSTOP");
      await progress();
      nodes[1].signal("SIGCONT");
      await progress();
      await admin("switchover", "--to", urls[3], "--yes", "--timeout", "2m");
      await progress();

      for (const client of clients) {
        const rounds = roundsOf(client);
        deepEqual(rounds, rounds.map((_, at) => [at + 1, at + 1]));
      }
    }),
);
