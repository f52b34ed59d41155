/**
 * Two clusters of real processes with a link: the manual's walkthrough, and among the long tests what may befall them.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { cpSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { connect as connectClient } from "../../client/mod.ts";
import { wordsOf } from "../../server/cli/tools/shell_words.ts";
import { certificates, hasOpenssl } from "../support/certificates.ts";
import { runCommand } from "../support/command_process.ts";
import { freePorts } from "../support/free_ports.ts";
import { cli } from "../server/cli/harness.ts";
import { isSweep, withShare } from "../support/share.ts";
import { get, put, until, untilHolds } from "./cluster_life.ts";
import { NodeProcess } from "./node_process.ts";

/** The processes and the folder of one test. */
class Site {
  readonly folder = Deno.makeTempDirSync({ prefix: "ankylo_links_" });
  readonly nodes: NodeProcess[] = [];

  async start(name: string, ...more: string[]): Promise<NodeProcess> {
    const [apiPort, peerPort] = freePorts(2);
    const node = new NodeProcess({
      name,
      apiPort,
      peerPort,
      dataDirectory: `${this.folder}/${name}`,
      arguments: ["--log-segment-size", "32MiB", ...more],
    });
    this.nodes.push(node);
    await started(node);
    return node;
  }

  /** Starts east and west, and links them. @param more Arguments of east. */
  async linked(...more: string[]): Promise<NodeProcess[]> {
    const [east, west] = await Promise.all([this.start("east", ...more), this.start("west")]);
    await run(east, `link add west ${west.url} --as east`);
    await untilLink(east, /^running/);
    return [east, west];
  }

  file(name: string, text: string): string {
    Deno.writeTextFileSync(`${this.folder}/${name}`, text);
    return `${this.folder}/${name}`;
  }
}

async function withSite(test: (site: Site) => Promise<void>): Promise<void> {
  const site = new Site();
  try {
    await test(site);
    deepEqual(site.nodes.flatMap(({ crashCodes }) => crashCodes), []);
  } catch (cause) {
    const lines = site.nodes.flatMap(({ setting, lines }) => [setting.name, ...lines.slice(-10)]);
    throw new Error(`${cause}\n${lines.join("\n")}`, { cause });
  } finally {
    await Promise.all(site.nodes.map((node) => node.kill()));
    Deno.removeSync(site.folder, { recursive: true });
  }
}

function started(node: NodeProcess): Promise<void> {
  node.start();
  return node.whenReady();
}

/** Runs a command line, which must succeed. */
async function run({ url }: NodeProcess, line: string): Promise<string> {
  const { exitCode, stdout, stderr } = await cli(wordsOf(line) ?? [], {
    environment: { ANKYLO_URL: url },
  });
  equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
  return stdout;
}

/** Waits for the state and the reason of the only link. */
async function untilLink(node: NodeProcess, wanted: RegExp): Promise<void> {
  let found = "";
  await until(`the link to be ${wanted}`, async () => {
    const [link] = (await (await node.ask("/v1/admin/links")).json()).links ?? [];
    return wanted.test(found = `${link?.state} ${link?.reason} ${link?.detail}`);
  }).catch((cause) => Promise.reject(new Error(`${cause}: it is ${found}`)));
}

async function untilHas(node: NodeProcess, key: string, value: string): Promise<void> {
  let found: string | undefined;
  await until(`${value} on ${node.setting.name}`, async () => {
    return (found = await get(node, key)) === value;
  }).catch((cause) => Promise.reject(new Error(`${cause}: ${key} is ${found}`)));
}

/** Starts a way to a port on which nothing arrives while it is cut. */
async function cable(port: number) {
  const sockets = new Set<Socket>();
  let held: (() => void)[] | undefined;
  const pass = (step: () => void) => held === undefined ? step() : held.push(step);
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ port, host: "127.0.0.1", noDelay: true });
    for (const [source, target] of [[near, far], [far, near]]) {
      sockets.add(source);
      source.on("data", (bytes) => pass(() => target.write(bytes)));
      source.on("error", () => {}).on("close", () => pass(() => target.destroy()));
    }
  });
  const [own] = freePorts(1);
  await new Promise<void>((resolve) => server.listen(own, "127.0.0.1", resolve));
  return {
    url: `http://127.0.0.1:${own}`,
    cut: () => void (held = []),
    mend() {
      for (const step of held ?? []) step();
      held = undefined;
    },
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

/** Follows the manual. @param isCable Cuts the way in place of `pause`. */
async function followManual(site: Site, isCable: boolean): Promise<void> {
  const manual = Deno.readTextFileSync(new URL("../../docs/replication.md", import.meta.url));
  const story = manual.split("## Link two clusters")[1].split("```")[1];
  const [east, west] = await Promise.all([site.start("east"), site.start("west")]);
  await using way = await cable(west.setting.apiPort);
  const steps = [...story.matchAll(/^\$ ankylo (.*?)(?: +#.*)?\n(\{.*)?/gm)];
  equal(steps.filter(([, , shown]) => shown !== undefined).length, 3);
  const untilSame = (path: string, field?: string) =>
    until(`the same ${path}`, async () => {
      const [left, right] = await Promise.all([east, west].map(async (node) => {
        const answer = await (await node.ask(path)).json();
        return JSON.stringify(field === undefined ? answer : answer[field].length);
      }));
      return left === right;
    });
  let id = "";
  // A policy needs no link.
  await run(west, "conflicts policy other/ both");
  for (const [, given, shown] of steps) {
    const line = given.replace("$WEST", given.startsWith("link add") ? way.url : west.url)
      .replace(/ID$/, id);
    if (line.startsWith("link pause")) {
      // A person types more slowly than changes travel.
      await untilSame("/v1/kv/customer/7");
      await untilSame("/v1/admin/conflicts");
    }
    if (isCable && line.startsWith("link pause")) way.cut();
    else if (isCable && line.startsWith("link resume")) way.mend();
    else if (shown === undefined) await run(east, line);
    else {
      for (const node of [east, west]) await untilHas(node, "customer/7", shown);
      equal(await run(east, line), shown);
    }
    if (line !== "conflicts") continue;
    // West has shown the winner before the loser came.
    await untilSame("/v1/conflicts", "conflicts");
    const { conflicts } = JSON.parse(await run(west, "conflicts --output json"));
    equal(conflicts.length, 1);
    id = conflicts[0].id;
  }
  for (const node of [east, west]) equal(await run(node, "conflicts"), "no conflicts\n");
}

// Guarantee: REP-1
Deno.test("two clusters go on alone and come to hold the same, as the manual shows", () =>
  withSite((site) => followManual(site, true)));

// Guarantee: REP-6
Deno.test("no command reports success during a first copy, and the new site is not ready", () =>
  withSite(async (site) => {
    const workers = ["--http-workers", "1", "--http-workers-always"];
    const [east, west] = await Promise.all([site.start("east"), site.start("west", ...workers)]);
    const at = (node: NodeProcess, line: string) =>
      cli(line.split(" "), { environment: { ANKYLO_URL: node.url } });
    const operations = Array.from({ length: 500 }, (_, index) => (
      { op: "set", key: `order/${index}`, value: "x".repeat(200) }
    ));
    const headers = { "content-type": "application/json" };
    const body = JSON.stringify({ operations });
    await (await east.ask("/v1/batch", { method: "POST", headers, body })).text();
    await run(east, `link add west ${west.url} --as east --rate 100`);
    const lines = ["link check west", "link remove west", "link wait west --timeout 1s"];
    for (const { exitCode, stderr } of await Promise.all(lines.map((line) => at(east, line)))) {
      equal(exitCode, 1);
      match(stderr, /west has yet to receive about \d+ keys/);
    }
    for (const path of ["/readyz", "/primary", "/replica", ...Array(8).fill("/v1/kv/order/99")]) {
      const response = await fetch(west.url + path, { headers: { connection: "close" } });
      deepEqual([response.status, (await response.json()).reason], [503, "first_copy"], path);
    }
    match(await run(west, "link list"), /first copy from east is incomplete/);
    match((await at(west, "status")).stdout, /first copy from east is incomplete/);
    match(await (await west.ask("/metrics")).text(), /^ankylo_link_first_copy{link="east"} 1$/m);

    await run(west, "link set east --rate 0");
    await run(east, "link wait west");
    equal(await get(west, "order/99"), "x".repeat(200));
    equal(await run(east, "link check west"), "500 keys, no differences\n");
    await run(east, "link pause west");
    await put(west, "late", "1");
    match((await at(east, "link remove west")).stderr, /writes of west after .* --force/);
    equal(await run(east, "link remove west --force"), "removed\n");
  }));

Deno.test("a client with a token for each site fails over, as the manual shows", () =>
  withSite(async (site) => {
    const root = site.file("tokens", "root:s3cr3t");
    const nodes = await Promise.all(
      ["east", "west"].map((name) => site.start(name, "--access-token-file", root)),
    );
    const [east, west] = nodes;
    const admin = (node: NodeProcess, line: string) => run(node, `${line} --token s3cr3t`);
    await admin(east, `link add west ${west.url} --as east --peer-token-file ${root}`);
    const [eastToken, westToken] = await Promise.all(
      nodes.map(async (node) =>
        JSON.parse(await admin(node, "token create shop --write shop/ --read shop/ -o json")).token
      ),
    );
    const manual = Deno.readTextFileSync(new URL("../../docs/reference/links.md", import.meta.url));
    const recipe = manual.split("## Fail over between sites")[1].split(/```.*/)[1];
    const given = {
      connect: connectClient,
      eastUrl: east.url,
      westUrl: west.url,
      eastToken,
      westToken,
    };
    await using db: ReturnType<typeof connectClient> = new Function(
      ...Object.keys(given),
      `${recipe}; return db;`,
    )(...Object.values(given));
    await until("sessions to name their site", async () => {
      await db.set("shop/a", 1);
      return !db.session.endsWith("0000");
    });
    await admin(east, "link wait west");
    await east.kill();
    await rejects(db.get("shop/a"), { code: "gone" });
    equal(await db.get("shop/a"), 1);
    await db.set("shop/b", 2);
    equal(await db.get("shop/b"), 2);
  }));

const lives: Readonly<Record<string, (site: Site) => Promise<void>>> = {
  "the manual with pause and resume": (site) => followManual(site, false),

  async "a wrong certificate and a wrong token are told, and mended"(site) {
    const { cert, key, ca } = await certificates("west", "IP:127.0.0.1");
    const other = site.file("other", (await certificates("other")).ca);
    const [tokens, authority] = [site.file("tokens", "east:s3cr3t"), site.file("ca", ca)];
    const tls = ["--tls-cert", site.file("cert", cert), "--tls-key", site.file("key", key)];
    const east = await site.start("east");
    const url = (await site.start("west", ...tls, "--access-token-file", tokens)).url
      .replace("http", "https");
    const wrong = site.file("wrong", "wr0ng");
    await run(east, `link add west ${url} --as east --ca ${other} --peer-token-file ${wrong}`);
    await untilLink(east, /^refused certificate/);
    await run(east, `link set west --ca ${authority}`);
    await untilLink(east, /^refused token/);
    await untilHolds(async () => match(await run(east, "status"), /The link to west is refused/));
    await run(east, `link set west --peer-token-file ${tokens}`);
    await runCommand("put", "a", "1", "--url", url, "--tls-ca", authority, "--token", "s3cr3t");
    await untilHas(east, "a", "1");
    const told = await run(east, "link list -o json") + await run(east, "events -o json");
    ok(!/s3cr3t|wr0ng/.test(told + site.nodes.flatMap(({ lines }) => lines)));
  },

  async "a peer without links is refused"(site) {
    await using old = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen() {} },
      () => Response.json({ code: "not_found" }, { status: 404 }),
    );
    const east = await site.start("east");
    await run(east, `link add west http://127.0.0.1:${old.addr.port} --as east`);
    await untilLink(east, /^refused no_links/);
  },

  async "a router and a witness take orders and messages, and the death of one ends no link"(site) {
    const [east, west] = await Promise.all([site.start("east"), site.start("west")]);
    const join = ["--join", `127.0.0.1:${west.setting.peerPort}`];
    const router = await site.start("router", ...join, "--role", "router");
    const witness = await site.start("witness", ...join, "--role", "witness");
    await run(east, `link add west ${router.url},${witness.url} --as east`);
    await put(east, "a", "1");
    await untilHas(west, "a", "1");
    await untilLink(router, /^running/);
    await router.kill();
    await put(west, "b", "2");
    await untilHas(east, "b", "2");
    match(await run(witness, "link check east"), /^2 keys, no differences/);
    equal(await witness.stop(), 0);
    ok(!witness.lines.join().includes("requests_cut_off"));
  },

  async "kill -9 of either side under writes loses none that was answered"(site) {
    const nodes = await site.linked();
    const answered: string[] = [];
    let isOver = false;
    const writers = nodes.map(async (node) => {
      for (let count = 0; !isOver; count++) {
        const key = `${node.setting.name}/${count}`;
        await put(node, key, key).then(() => answered.push(key), () => {});
        await new Promise((resolve) => setTimeout(resolve, 10));
      }
    });
    try {
      for (const node of nodes) {
        const count = answered.length + 100;
        await until("writes", () => Promise.resolve(answered.length > count));
        await node.kill();
        await started(node);
      }
    } finally {
      isOver = true;
      await Promise.all(writers);
    }
    for (const key of answered) for (const node of nodes) await untilHas(node, key, key);
    await untilLink(nodes[0], /^running/);
    await run(nodes[0], "link check west");
  },

  async "a restored cluster waits for resume, and gets back what it had lost"(site) {
    const archive = `file://${site.folder}/archive`;
    const [east, west] = await site.linked("--archive", archive);
    await run(east, "backup full");
    await put(east, "kept", "1");
    await run(east, "restore-point create before");
    await put(east, "lost", "2");
    await untilHas(west, "lost", "2");
    await east.kill();
    await run(east, `restore --from ${archive} --to before --data-dir ${site.folder}/new`);
    const restored = await site.start("new");
    await untilLink(restored, /^paused restored/);
    equal(await get(restored, "lost"), undefined);
    await put(restored, "new", "3");
    await run(restored, "link resume west");
    await untilHas(restored, "lost", "2");
    await untilHas(west, "new", "3");
    await untilLink(restored, /^running/);
    match(await run(restored, "link check west"), /^3 keys, no differences/);
  },

  async "a folder that was copied back stops both sides until resume"(site) {
    const [east, west] = await site.linked();
    const folder = east.setting.dataDirectory;
    await east.stop();
    cpSync(folder, `${folder}.copy`, { recursive: true });
    await started(east);
    await put(east, "lost", "1");
    await untilHas(west, "lost", "1");
    await east.kill();
    Deno.removeSync(folder, { recursive: true });
    Deno.renameSync(`${folder}.copy`, folder);
    await started(east);
    await put(east, "new", "2");
    for (const node of [east, west]) await untilLink(node, /peer_rolled_back/);
    deepEqual([await get(west, "lost"), await get(west, "new")], ["1", undefined]);
    await run(east, "link resume west");
    await untilHas(east, "lost", "1");
    await untilHas(west, "new", "2");
  },
};

Deno.test({
  name: "linked clusters of processes live through faults",
  ignore: !isSweep,
  fn: withShare({ few: 1, sweep: 2 }, async (share, context) => {
    for (const [name, life] of share.of(Object.entries(lives))) {
      const ignore = name.includes("certificate") && !hasOpenssl;
      await context.step({ name, ignore, fn: () => withSite(life) });
    }
  }),
});
