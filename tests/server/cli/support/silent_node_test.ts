import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Command } from "commander";
import { fastTicks, fastTimeouts, noResponse, stalledBody } from "../../../client/silent_nodes.ts";
import { isSweep } from "../../../support/share.ts";
import { cli, withNode } from "../harness.ts";
import { program } from "../loaded_program.ts";

type Mock = (url: URL, init: RequestInit) => Response | Promise<Response>;

/** Replaces the first example of a command where that needs files or no server. */
const commandLines: Readonly<Record<string, string>> = {
  txn: "txn -",
  import: "import - --format ndjson",
  export: "export city/",
  restore: "restore --prefix city/ --to latest --yes",
  check: "check",
  "fencing export": "fencing export",
  "gen keepalived": "gen keepalived --node n1 --address 192.0.2.1",
  "link add": "link add west https://west.invalid --as east",
  "partition drop": "partition drop tenant/ acme --yes",
  "give-up": "give-up n4 --yes",
};
const inputs: Readonly<Record<string, string>> = {
  txn: '{"reads":["a"]}',
  import: '{"key":"a","value":1}\n',
  shell: "get a\n",
};
/** It reads a data directory before it calls a server. */
const skipped = ["audit verify"];

/** Returns a command line for every command that accepts `--url`. */
function linesOf(parent: Command, path: readonly string[] = []): [name: string, line: string][] {
  return parent.commands.flatMap((command) => {
    const names = [...path, command.name()];
    const name = names.join(" ");
    const below = linesOf(command, names);
    if (!command.options.some(({ long }) => long === "--url") || skipped.includes(name)) {
      return below;
    }
    let help = "";
    command.configureOutput({ writeOut: (text) => help += text }).outputHelp();
    const example = /\$ ankylo (.*)/.exec(help)?.[1].replace(/ --url \S+/, "");
    return [[name, commandLines[name] ?? example ?? name], ...below];
  });
}

function mockFetch(mock: Mock): Disposable {
  const { fetch } = globalThis;
  globalThis.fetch = async (url, init) => await mock(new URL(String(url)), init as RequestInit);
  return { [Symbol.dispose]: () => void (globalThis.fetch = fetch) };
}

let runCount = 0;

/** Runs a command against mock hosts. Their URLs are new, because the CLI remembers silent ones. */
function run(line: string, hosts: readonly string[], stdin?: string) {
  const args = (line.match(/'[^']*'|"[^"]*"|\S+/g) ?? []).map((word) =>
    word.replace(/^['"]|['"]$/g, "")
  );
  const port = ++runCount + 1_024;
  const url = hosts.map((host) => `http://${host}.invalid:${port}`).join();
  // Without the option, `check` would read a data directory.
  return cli(args[0] === "check" ? [...args, "--url", url] : args, {
    stdin,
    environment: { ANKYLO_URL: url },
  });
}

/** Runs all commands, and returns those whose stderr does not match. */
async function mismatches(
  hosts: readonly string[],
  expected: RegExp,
  excluded: readonly string[] = [],
): Promise<string[]> {
  const lines = linesOf(program)
    .filter(([name]) => !excluded.includes(name));
  ok(lines.length > 90);
  const outcomes = await Promise.all(lines.map(async ([name, line]) => {
    const { stderr } = await run(line, hosts, inputs[name]);
    return expected.test(stderr) ? [] : [`${line}: ${stderr}`];
  }));
  return outcomes.flat();
}

const live = () => Response.json({ live: true });

for (const [fault, silent] of Object.entries({ noResponse, stalledBody })) {
  Deno.test(`every command leaves a node with ${fault} for the next URL`, async () => {
    using _ticks = fastTicks();
    using _fetch = mockFetch(({ hostname, pathname }, init) => {
      if (hostname === "silent.invalid") return silent(init);
      const problem = { code: "reached", detail: "The next node was reached" };
      return pathname === "/livez" ? live() : Response.json(problem, { status: 400 });
    });
    deepEqual(await mismatches(["silent", "next"], /next node was reached/), []);
  });

  Deno.test(`every command fails if its only node has ${fault}`, async () => {
    using _ticks = fastTicks();
    using _timeouts = fastTimeouts();
    using _fetch = mockFetch((_url, init) => silent(init));
    // An election, and a watch that has been opened, wait until the node is back.
    const waiting = silent === stalledBody ? ["elect", "watch"] : ["elect"];
    const failure =
      /Cannot reach http:\/\/silent\.invalid|stream_cut: .* no response|: Request timed out/;
    deepEqual(await mismatches(["silent"], failure, waiting), []);
  });
}

// Guarantee: REQ-3
Deno.test("a node that freezes after a request: a write keeps its key, an admin operation is not repeated", async () => {
  using _ticks = fastTicks();
  const sent: [host: string, key: string | null][] = [];
  using _fetch = mockFetch(({ hostname, pathname }, init) => {
    const isFrozen = hostname === "a.invalid" && sent.length > 0;
    if (pathname === "/livez") return isFrozen ? noResponse(init) : live();
    sent.push([hostname, new Headers(init.headers).get("idempotency-key")]);
    return hostname === "a.invalid" ? noResponse(init) : Response.json({ versionstamp: "1" });
  });
  equal((await run("put k 1", ["a", "b"])).exitCode, 0);
  const key = sent[0][1];
  ok(key);
  deepEqual(sent.splice(0), [["a.invalid", key], ["b.invalid", key]]);
  match((await run("promote-learner node4", ["a", "b"])).stderr, /^ankylo: outcome_unknown: /);
  deepEqual(sent, [["a.invalid", null]]);
});

Deno.test("a slow request is not cut off while its node answers probes", async () => {
  using _ticks = fastTicks();
  // Probes are at least a second apart.
  for (
    const [line, probeCountMin] of [
      ["vacuum", 70],
      ["queue take q --wait 5m", 70],
      ["get k", 30],
    ] as const
  ) {
    const hosts: string[] = [];
    const done = Promise.withResolvers<Response>();
    let probeCount = 0;
    using _fetch = mockFetch(({ hostname, pathname }, init) => {
      if (pathname !== "/livez") {
        hosts.push(hostname);
        return Promise.race([done.promise, noResponse(init)]);
      }
      if (++probeCount === probeCountMin) {
        done.resolve(Response.json({ code: "finished" }, { status: 400 }));
      }
      return live();
    });
    match((await run(line, ["a", "b"])).stderr, /^ankylo: finished: /);
    deepEqual(hosts, ["a.invalid"]);
  }
});

Deno.test("a request that is stuck behind a load balancer ends although probes succeed", async () => {
  using _ticks = fastTicks();
  for (const stuck of [noResponse, stalledBody]) {
    using _fetch = mockFetch(({ hostname, pathname }, init) => {
      if (pathname === "/livez") return live();
      return hostname === "a.invalid" ? stuck(init) : new Response("value");
    });
    equal((await run("get k", ["a", "b"])).stdout, "value");
  }
});

Deno.test("a stalled body is left even if the runtime ignores the abort signal", async () => {
  using _ticks = fastTicks();
  using _fetch = mockFetch(({ hostname }) =>
    hostname === "a.invalid" ? stalledBody() : new Response("value")
  );
  equal((await run("get k", ["a", "b"])).stdout, "value");
});

Deno.test("a shell tries a silent node last in its later commands", async () => {
  using _ticks = fastTicks();
  const hosts: string[] = [];
  using _fetch = mockFetch(({ hostname, pathname }, init) => {
    if (pathname !== "/livez") hosts.push(hostname[0]);
    return hostname === "a.invalid" ? noResponse(init) : new Response("value");
  });
  await run("shell", ["a", "b"], "get k\nget k\n");
  deepEqual(hosts, ["a", "b", "b"]);
});

Deno.test("a stalled list resumes on the next node at its version, or fails if that differs", async () => {
  using _ticks = fastTicks();
  const version = "00065cc88bb5a0000000";
  const text = (keys: string) => [...keys].map((key) => `{"key":"${key}"}\n`).join("");
  const headers = { "ankylo-session": version };
  for (const keys of ["abcd", "acd", "a"]) {
    using _fetch = mockFetch(({ hostname, pathname, searchParams }, init) => {
      if (hostname === "a.invalid") {
        return pathname === "/livez"
          ? noResponse(init)
          : stalledBody(init, { start: `${text("ab")}{"ke`, headers });
      }
      deepEqual(searchParams.getAll("at"), [version]);
      return new Response(text(keys));
    });
    const { stdout, stderr } = await run("list --all --at 5m", ["a", "b"]);
    equal(stdout, text(keys === "abcd" ? keys : "ab"));
    match(stderr, keys === "abcd" ? /^$/ : /^ankylo: stream_cut: .* different entries/);
  }
});

Deno.test("a stalled watch resumes on the next node after its last event", async () => {
  using _ticks = fastTicks();
  const event = (id: string) => `event: set\nid: ${id}\ndata: {"key":"k${id}","value":1}\n\n`;
  using _fetch = mockFetch(({ hostname, pathname }, init) => {
    if (pathname === "/livez") return noResponse(init);
    if (hostname === "a.invalid") return stalledBody(init, { start: event("1") });
    equal(new Headers(init.headers).get("last-event-id"), "1");
    return new Response(event("2"));
  });
  const { stdout, stderr } = await run("watch --count 2", ["a", "b"]);
  match(stdout, /k1 .*\n.*k2 /);
  match(stderr, /^reconnecting: no response/);
});

/** Forwards connections to a server, and freezes them all once it has returned some bytes. */
function freezingProxy(
  server: string,
  sizeBytesMax: number,
): Disposable & { readonly url: string } {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const open: Deno.Conn[] = [];
  let sizeBytes = 0;
  const forward = async (from: Deno.Conn, to: Deno.Conn, isCounted: boolean) => {
    const buffer = new Uint8Array(1_000);
    for (let count; (count = await from.read(buffer)) !== null && sizeBytes < sizeBytesMax;) {
      if (isCounted) sizeBytes += count;
      for (let at = 0; at < count;) at += await to.write(buffer.subarray(at, count));
    }
  };
  const accept = async () => {
    for await (const client of listener) {
      const node = await Deno.connect({
        hostname: "127.0.0.1",
        port: Number(new URL(server).port),
      });
      open.push(client, node);
      Promise.all([forward(client, node, false), forward(node, client, true)]).catch(() => {});
    }
  };
  accept().catch(() => {});
  return {
    url: `http://127.0.0.1:${listener.addr.port}`,
    [Symbol.dispose]: () => [listener, ...open].forEach((one) => one.close()),
  };
}

Deno.test("export, a sorted list and bench finish after their connections freeze", {
  ignore: !isSweep,
}, () =>
  withNode(async (direct, { url }) => {
    const stdin = Array.from(
      { length: 500 },
      (_, n) => JSON.stringify({ key: `k/${n}`, value: { n } }),
    ).join("\n");
    equal((await direct(["import", "-", "--format", "ndjson"], { stdin })).exitCode, 0);
    const frozen = async (args: readonly string[], sizeBytes = 10_000) => {
      using proxy = freezingProxy(url, sizeBytes);
      const outcome = await cli([...args, "--url", `${proxy.url},${url}`]);
      equal(outcome.exitCode, 0, outcome.stderr);
      return outcome;
    };
    const lists = [["export", "k/"], ["list", "k/", "--all", "--order=-n"]].map(async (args) =>
      equal((await frozen(args)).stdout, (await direct(args)).stdout)
    );
    const benches = [0, 2_000].map(async (sizeBytes) => {
      const { stdout, stderr } = await frozen(
        ["bench", "-n", "300", "-c", "4", "-o", "json"],
        sizeBytes,
      );
      equal(JSON.parse(stdout).requests, 300);
      match(stderr, /continuing without/);
    });
    await Promise.all([...lists, ...benches]);
  }));
