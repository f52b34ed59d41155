/**
 * Nodes with several data threads, as real processes. All are long tests.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { wordsOf } from "../../server/cli/tools/shell_words.ts";
import { freePorts } from "../support/free_ports.ts";
import { cli } from "../server/cli/harness.ts";
import { isSweep } from "../support/share.ts";
import { whenProtected } from "./chaos_judge.ts";
import { until, untilHolds } from "./cluster_life.ts";
import { ClusterProcesses } from "./cluster_processes.ts";
import { NodeProcess } from "./node_process.ts";

const keys = Array.from({ length: 16 }, (_, at) => `key${at}`);
const threads = (count: number) => ["--data-threads", String(count)];

/** A folder with the nodes that were made in it. */
class Site implements AsyncDisposable {
  readonly directory = Deno.makeTempDirSync({ prefix: "ankylo_threads_" });
  readonly #nodes: NodeProcess[] = [];

  node(name: string, more: readonly string[], token?: string): NodeProcess {
    const [apiPort, peerPort] = freePorts(5);
    const dataDirectory = `${this.directory}/${name}`;
    const node = new NodeProcess({
      name,
      dataDirectory,
      apiPort,
      peerPort,
      token,
      arguments: more,
    });
    this.#nodes.push(node);
    return node;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#nodes.map((node) => node.kill()));
    Deno.removeSync(this.directory, { recursive: true });
  }
}

async function start(node: NodeProcess, more: readonly string[] = []): Promise<void> {
  node.lines.length = 0;
  node.start(more);
  await node.whenReady();
}

async function refusesStart(node: NodeProcess, more: readonly string[], reason: RegExp) {
  await rejects(start(node, more));
  await until("its end", () => Promise.resolve(node.state === "down"));
  match(node.lines.join("\n"), reason);
  equal(node.crashCodes.pop(), 1);
}

/** The log has another pipe than the line `ready`, and may come after it. */
function untilLogged(node: NodeProcess, wanted: RegExp): Promise<void> {
  return untilHolds(() => match(node.lines.join("\n"), wanted));
}

/** Runs a command line, which must succeed. */
async function run(node: NodeProcess | undefined, line: string): Promise<string> {
  const environment = { ANKYLO_TOKEN: node?.setting.token ?? "" };
  const words = [...wordsOf(line) ?? [], ...node ? ["--url", node.url] : []];
  const { exitCode, stdout, stderr } = await cli(words, { environment });
  equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
  return stdout;
}

async function json(node: NodeProcess, path: string) {
  return await (await node.ask(path)).json();
}

/** Tries to give all keys one text, in one transaction. */
async function trySetAll(node: NodeProcess, value: string): Promise<boolean> {
  const body = JSON.stringify({ mutations: keys.map((key) => ({ op: "set", key, value })) });
  const headers = { "content-type": "application/json" };
  const response = await node.ask("/v1/txn", { method: "POST", body, headers });
  const text = await response.text();
  ok(response.status === 200 || response.status >= 500, text);
  return response.ok;
}

function setAll(node: NodeProcess, value: string): Promise<void> {
  return until(`a write of ${value}`, () => trySetAll(node, value));
}

/** Returns the one value of all keys. */
async function valueOfAll(node: NodeProcess): Promise<string> {
  let entries: { value: string }[] | undefined;
  await until(
    "a list",
    async () => ({ entries } = await json(node, "/v1/kv?prefix=key"), !!entries),
  );
  deepEqual(entries?.map(({ value }) => value), keys.map(() => entries?.[0].value));
  return entries[0].value;
}

/** Waits until no shard moves, and so many members hold one. */
function untilSpread(node: NodeProcess, count: number): Promise<void> {
  return until(`shards on ${count} threads`, async () => {
    const shards: { leader: string | null; replicas: { node: string; move?: string }[] }[] =
      (await json(node, "/v1/shards")).shards ?? [];
    const copies = shards.flatMap(({ replicas }) => replicas);
    return shards.every(({ leader }) => leader !== null) && copies.every(({ move }) => !move) &&
      new Set(copies.map(({ node }) => node)).size === count;
  }, { waitMsMax: 120_000, pollMs: 200 });
}

Deno.test(
  "A lone machine with four threads keeps whole transactions under kill -9",
  { ignore: !isSweep },
  async () => {
    await using site = new Site();
    // Autovacuum would change the tables between the two checks that are compared.
    const node = site.node("a", ["--shards", "4", "--autovacuum", "false", ...threads(4)]);
    await start(node);
    await setAll(node, "0");
    await untilSpread(node, 4);
    let count = 0;
    for (const writeCount of [5, 20]) {
      const endCount = count + writeCount;
      const writing = (async () => {
        for (;; count++) await setAll(node, String(count + 1));
      })().catch((error) => ok(error instanceof TypeError, error));
      await until("the writes", () => Promise.resolve(count >= endCount), { pollMs: 7 });
      await node.kill();
      await writing;
      await start(node, ["--http-workers-always", "--http-workers", writeCount === 5 ? "2" : "0"]);
      const found = Number(await valueOfAll(node));
      ok(found === count || found === count + 1, `${found} after ${count}`);
    }
    match(await run(node, "members"), /a .* data [^]*└ a\.2 .* thread [^]*└ a\.3 [^]*└ a\.4 /);
    const { members } = await json(node, "/v1/cluster");
    deepEqual([members.length, members[0].shardCount, members[0].threads.length], [1, 4, 4]);
    await untilHolds(async () => {
      const { nodes: [own, ...others], problems } = await json(node, "/v1/overview");
      deepEqual([own.threadCount, own.shardCount, own.leadsCount, others], [4, 4, 4, []]);
      match(problems.map(({ code }: { code: string }) => code).join(), /^(disk_filling)?$/);
    });
    match(await run(node, "gen compose"), /ANKYLO_DATA_THREADS: "4"/);
    await run(node, "vacuum");
    equal(JSON.parse(await run(node, "check --indexes --output json")).shardCount, 4);
    const live = JSON.parse(await run(node, "check --output json"));
    ok(live.tableCount >= 4, "Each thread has flushed");
    equal(await node.stop(), 0);
    const folder = node.setting.dataDirectory;
    const offline = `check --data-dir ${folder} --output json`;
    equal(JSON.parse(await run(undefined, offline)).tableEntryCount, live.tableEntryCount);
    equal(JSON.parse(await run(undefined, `${offline} --indexes`)).shardCount, 4);
    Deno.removeSync(`${folder}/threads/3/log`, { recursive: true });
    match((await cli(offline.split(" "))).stdout, /"threads\/3\/log"/);
    deepEqual(node.crashCodes, []);
  },
);

Deno.test(
  "Threads are added and taken away, and no start leaves data out",
  { ignore: !isSweep },
  async () => {
    await using site = new Site();
    const node = site.node("a", ["--shards", "3"]);
    const folder = `${node.setting.dataDirectory}/threads`;
    await start(node);
    await setAll(node, "kept");
    await node.stop();
    {
      using _taken = Deno.listen({ hostname: "127.0.0.1", port: node.setting.peerPort + 1 });
      await refusesStart(
        node,
        threads(2),
        /a\.2: Cannot listen for peers on .*: the port is in use/,
      );
    }
    await start(node, threads(3));
    await untilSpread(node, 3);
    await node.stop();
    await refusesStart(node, threads(2), /a\.3 is a member.*--data-threads 3.*drain a\.3 --shards/);
    await start(node, threads(3));
    await run(node, "drain a.3 --shards");
    await run(node, "remove a.3");
    await untilLogged(node, /"node_removed","thread":"a\.3"/);
    await until("a replica", async () => (await json(node, "/replica")).replica);
    await node.stop();
    await start(node, threads(2));
    ok(![...Deno.readDirSync(folder)].some(({ name }) => name === "3"));
    equal(await valueOfAll(node), "kept");
    await node.stop();

    // It has had the only copy of a shard.
    Deno.renameSync(`${folder}/2`, `${site.directory}/away`);
    await start(node, threads(2));
    await untilLogged(node, /"join_refused","thread":"a\.2".*no majority without a\.2/);
    ok((await json(node, "/v1/overview")).canWrite === false);
    await node.stop();
    Deno.removeSync(`${folder}/2`, { recursive: true });
    Deno.renameSync(`${site.directory}/away`, `${folder}/2`);
    await start(node, threads(2));
    equal(await valueOfAll(node), "kept");
  },
);

Deno.test(
  "Three machines with two threads lose one, parts of its folder, and their quorum",
  { ignore: !isSweep },
  async () => {
    const directory = Deno.makeTempDirSync({ prefix: "ankylo_threads_" });
    const options = { directory, nodeCount: 3, shardCount: 4, threadCount: 2, isDirect: true };
    const cluster = await ClusterProcesses.start(options);
    try {
      const [first, second, third] = cluster.nodes;
      await setAll(first, "before");
      await untilSpread(first, 6);
      await first.kill();
      await setAll(second, "after");
      for (const lost of [["threads/2"], ["NODE", "log", "groups"]]) {
        await first.kill();
        for (const name of lost) {
          Deno.removeSync(`${first.setting.dataDirectory}/${name}`, { recursive: true });
        }
        await start(first);
        await untilSpread(first, 6);
        equal(await valueOfAll(first), "after");
      }
      equal((await json(first, "/v1/cluster")).members.length, 3);
      equal(await first.stop(), 0);
      await setAll(second, "last");
      equal(await valueOfAll(third), "last");
      await Promise.all([second.kill(), third.kill()]);

      // A new thread cannot join now, and does not hold up the start.
      Deno.removeSync(`${first.setting.dataDirectory}/threads/2`, { recursive: true });
      await start(first);
      equal(await first.stop(), 0);
      await run(
        undefined,
        `recover-quorum --data-dir ${second.setting.dataDirectory} --yes --force`,
      );
      const alone = new NodeProcess({ ...second.setting, arguments: threads(2) });
      cluster.nodes.push(alone);
      await start(alone);
      await untilSpread(alone, 2);
      equal(await valueOfAll(alone), "last");
      deepEqual(cluster.nodes.flatMap(({ crashCodes }) => crashCodes), []);
    } finally {
      await cluster.remove();
    }
  },
);

Deno.test("All threads of a node keep serving while its stop waits for the quorum", {
  ignore: !isSweep,
}, async () => {
  const cluster = await ClusterProcesses.start({
    directory: Deno.makeTempDirSync({ prefix: "ankylo_threads_" }),
    ...{ nodeCount: 3, shardCount: 2, threadCount: 2, isDirect: true },
    arguments: ["--http-workers-always", "--http-workers", "1", "--stop-quorum-wait", "3m"],
  });
  try {
    const [first, second, third] = cluster.nodes;
    await setAll(first, "before");
    await untilSpread(first, 6);
    equal(await first.stop(), 0);
    const stopped = second.stop();
    await untilLogged(second, /stop_waits/);
    await setAll(second, "waiting");
    await start(first);
    equal(await stopped, 0);
    equal(await valueOfAll(third), "waiting");
    deepEqual(await Promise.all([first.stop(), third.stop()]), [0, 0]);
    ok(!cluster.nodes.some(({ lines }) => lines.join().includes("stop_loses_quorum")));
  } finally {
    await cluster.remove();
  }
});

Deno.test(
  "A machine with threads is backed up, followed and restored",
  { ignore: !isSweep },
  async () => {
    await using site = new Site();
    const url = `file://${site.directory}/archive`;
    const node = site.node("a", ["--shards", "2", "--archive", url, ...threads(2)]);
    await start(node);
    await setAll(node, "first");
    await untilSpread(node, 2);
    await whenProtected(node);
    await run(node, "backup full");
    const standby = site.node("s", ["--shards", "2", "--follow", url, ...threads(2)]);
    await start(standby);
    await setAll(node, "second");
    await until("the standby", async () => {
      const { entries } = await json(standby, "/v1/kv?prefix=key&consistency=eventual");
      return entries?.[0]?.value === "second";
    });
    await node.kill();
    await run(standby, "promote-standby");
    await untilSpread(standby, 2);
    equal(await valueOfAll(standby), "second");
    await standby.kill();
    const restored = site.node("r", threads(2));
    await run(
      undefined,
      `restore --from ${url} --to latest --data-dir ${restored.setting.dataDirectory}`,
    );
    await start(restored);
    await untilSpread(restored, 2);
    equal(await valueOfAll(restored), "second");
  },
);

Deno.test(
  "Threads keep strangers out, change their key, and have one audit",
  { ignore: !isSweep },
  async () => {
    await using site = new Site();
    const [tokenFile, keyFile] = ["tokens", "keys"].map((name) => `${site.directory}/${name}`);
    const oldKey = `old:${"1a".repeat(32)}\n`;
    Deno.writeTextFileSync(tokenFile, "theToken\n");
    Deno.writeTextFileSync(keyFile, oldKey);
    const files = ["--access-token-file", tokenFile, "--encryption-key-file", keyFile];
    const node = site.node("a", ["--shards", "2", ...files, ...threads(2)], "theToken");
    await start(node);
    await setAll(node, "secret");
    await untilSpread(node, 2);
    const stranger = site.node("b", ["--join", `127.0.0.1:${node.setting.peerPort + 1}`]);
    stranger.start();
    await untilLogged(stranger, /secret/);
    await stranger.kill();
    equal((await json(node, "/v1/cluster")).members.length, 1);
    await node.stop();
    Deno.writeTextFileSync(keyFile, `new:${"2b".repeat(32)}\n${oldKey}`);
    await start(node);
    await setAll(node, "secret");
    const { encryption } = JSON.parse(await run(node, "vacuum --output json"));
    deepEqual(Object.keys(encryption), ["a", "a.2"]);
    deepEqual(Object.keys((await json(node, "/v1/status")).encryption.bytesByKeyId), ["new"]);
    await run(node, "audit verify");
    ok(
      ![...Deno.readDirSync(`${node.setting.dataDirectory}/threads/2`)].some(({ name }) =>
        name === "audit"
      ),
    );
  },
);

Deno.test(
  "A further thread takes new tokens, and a router asks the whole machine",
  { ignore: !isSweep },
  async () => {
    await using site = new Site();
    const [tokenFile, secretFile] = ["tokens", "secret"].map((name) => `${site.directory}/${name}`);
    Deno.writeTextFileSync(tokenFile, "first\n");
    Deno.writeTextFileSync(secretFile, "the secret of this cluster\n");
    const secret = ["--cluster-secret-file", secretFile];
    const more = ["--shards", "2", "--access-token-file", tokenFile, ...secret, ...threads(2)];
    const node = site.node("a", more, "first");
    await start(node);
    await setAll(node, "text");
    await untilSpread(node, 2);
    const way = ["--role", "router", "--join", `127.0.0.1:${node.setting.peerPort}`];
    const ownToken = ["--access-token", "second", "--allow-weaker", "access-token-file"];
    const router = site.node("r", [...way, ...secret, ...ownToken], "second");
    await start(router);
    const namesOf = async () => {
      const headers = { "ankylo-explain": "1" };
      const answers = await Promise.all(
        keys.map((key) => router.ask(`/v1/kv/${key}`, { headers })),
      );
      await Promise.all(answers.map((answer) => answer.bytes()));
      return [
        ...new Set(answers.map((one) => one.ok ? one.headers.get("ankylo-node") : one.status)),
      ];
    };
    await until("refusals", async () => (await namesOf()).join() === "401");
    Deno.writeTextFileSync(tokenFile, "first\nsecond\n");
    await until("both threads", async () => (await namesOf()).sort().join() === "a,a.2");
    for (let count = 0; count < 4; count++) {
      equal(JSON.parse(await run(router, "check --indexes --output json")).shardCount, 2);
    }
  },
);
