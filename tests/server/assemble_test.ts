import { deepEqual, equal, match, rejects } from "node:assert/strict";
import {
  DenoDisk,
  type Disk,
  DiskError,
  type DiskFile,
  type Logger,
  silentLogger,
} from "../../storage/env/mod.ts";
import { raftGroupOptionsDefault } from "../../consensus/group/options.ts";
import { nodeLogOptionsDefault } from "../../consensus/log/options.ts";
import { nodeOptionsDefault } from "../../server/node/options.ts";
import { treeOptionsDefault } from "../../storage/mod.ts";
import { nodeOptions } from "../../server/assembly/node_options.ts";
import { formatValue } from "../../server/config/config.ts";
import { configFields } from "../../server/config/fields.ts";
import { createServer, readConfig } from "../../server/mod.ts";
import { until } from "../cluster/cluster_life.ts";
import { freePorts } from "../support/free_ports.ts";
import { smallNode, withNode } from "./cli/harness.ts";
import { withFolder } from "../support/temporary_folder.ts";

Deno.test("assemble() opens the node over the disk it is given, and a failed sync is fatal", async () => {
  await withFolder(async (folder) => {
    const host = new DenoDisk();
    let isBroken = false;
    const failing = diskWithSync(host, (file) => {
      if (!isBroken) return file.sync();
      return Promise.reject(new DiskError("io", `Cannot sync ${file.path}: it broke`));
    });
    const fatal: unknown[] = [];
    const config = readConfig({
      flags: { dataDir: `${folder}/data`, listen: "127.0.0.1:0", ...smallNode },
    });
    const server = createServer({
      config,
      parts: { disk: failing, logger: silentLogger },
      onFatal: (error) => fatal.push(error),
    });
    await server.start();
    const first = await fetch(`${server.url}/v1/kv/a`, { method: "PUT", body: "1" });
    equal(first.status, 200);
    await first.body?.cancel();
    isBroken = true;
    const second = await fetch(`${server.url}/v1/kv/a`, { method: "PUT", body: "2" });
    equal(second.status >= 500, true);
    const problem = await second.json();
    deepEqual([problem.code, fatal.length], ["outcome_unknown", 1]);
    match(String(fatal[0]), /sync/);
    await server.stop();
    equal(host.openFileCount, 0);
  });
});

Deno.test("assemble() starts a new lone node as a member of its cluster, also on a slow disk", async () => {
  await withFolder(async (folder) => {
    const disk = diskWithSync(new DenoDisk(), async (file) => {
      await new Promise((resolve) => setTimeout(resolve, 20));
      await file.sync();
    });
    const config = readConfig({
      flags: { dataDir: `${folder}/data`, listen: "127.0.0.1:0", ...smallNode },
    });
    const server = createServer({ config, parts: { disk, logger: silentLogger } });
    await server.start();
    const answer = await server.fetch(new Request("http://localhost/v1/cluster"));
    const { members, metaLeader } = await answer.json();
    await server.stop();
    deepEqual([members.length, metaLeader], [1, "node1"]);
  });
});

Deno.test("assemble() warns of a data folder that other users can read, and leaves its modes", async () => {
  await withFolder(async (folder) => {
    const dataDir = `${folder}/data`;
    for (const mode of [0o700, 0o755]) {
      const events: string[] = [];
      const logger = { log: (_level: string, event: string) => void events.push(event) };
      const config = readConfig({ flags: { dataDir, listen: "127.0.0.1:0", ...smallNode } });
      const server = createServer({ config, parts: { logger }, onFatal: () => {} });
      if (mode === 0o755) { for (const path of ["", "/log"]) Deno.chmodSync(dataDir + path, mode); }
      await server.start();
      await server.stop();
      equal(events.includes("data_folder_readable"), mode === 0o755);
      equal((Deno.statSync(dataDir).mode ?? 0) & 0o777, mode);
    }
  });
});

Deno.test("assemble() starts a member with tokens only if its peer port is protected", async () => {
  await withFolder(async (folder) => {
    const [accessToken, clusterSecretFile] = ["token", `${folder}/secret`];
    Deno.writeTextFileSync(clusterSecretFile, "s".repeat(32));
    const start = async (given: object) => {
      const flags = { dataDir: `${folder}/data`, listen: "127.0.0.1:0", ...smallNode, ...given };
      const server = createServer({
        config: readConfig({ flags }),
        parts: { logger: silentLogger },
      });
      await server.start().finally(() => server.stop());
    };
    const [own, other] = freePorts(2).map((port) => `127.0.0.1:${port}`);
    const founder = { name: "a", peerListen: own, cluster: `a=${own},b=${other}` };
    const exposed = { accessToken, clusterSecretFile, peerListen: "0.0.0.0:0", peerAdvertise: own };
    const cases = [
      [{ accessToken, join: other }, /--cluster-secret-file/],
      [{ accessToken, ...founder }, /--cluster-secret-file/],
      [{ ...exposed, join: other }, /--peer-tls-cert.*--plaintext-tokens/],
    ] as const;
    for (const [given, message] of cases) {
      await rejects(start(given), { code: "invalid_config", message });
    }
    await start({ accessToken });
    await start({ accessToken, clusterSecretFile, join: other });
  });
});

Deno.test("assemble() lets no node join a cluster with tokens without a secret and a token", async () => {
  await withFolder(async (folder) => {
    await using stack = new AsyncDisposableStack();
    const peerListen = `127.0.0.1:${freePorts(1)[0]}`;
    const reasons: string[] = [];
    const logger: Logger = {
      log: (_level, event, fields) => void reasons.push(`${event} ${fields?.reason}`),
    };
    const node = (name: string, given: object) => {
      const flags = {
        name,
        dataDir: `${folder}/${name}`,
        listen: "127.0.0.1:0",
        ...smallNode,
        handOver: "0s",
        ...given,
      };
      const server = createServer({ config: readConfig({ flags }), parts: { logger } });
      stack.defer(() => server.stop());
      return server;
    };
    const checkJoinRefused = async (advice = "--cluster-secret-file", given = {}) => {
      reasons.length = 0;
      const stranger = node("x", { join: peerListen, ...given });
      const joining = stranger.start().then(() => reasons.push("joined"), () => {});
      const answer = () => reasons.find((reason) => /^join(ed|_refused)/.test(reason));
      await until("an answer to the stranger", () => Promise.resolve(answer() !== undefined));
      match(answer() ?? "", new RegExp(`^join_refused .*${advice}`));
      await Promise.all([stranger.stop(), joining]);
    };
    const clusterSecretFile = `${folder}/secret`;
    Deno.writeTextFileSync(clusterSecretFile, "s".repeat(32));
    const withSecret = node("s", { peerListen, accessToken: "token", clusterSecretFile });
    await withSecret.start();
    await checkJoinRefused("--access-token-file", { clusterSecretFile });
    await withSecret.stop();

    const guarded = node("a", { peerListen, accessToken: "token", cluster: `a=${peerListen}` });
    await guarded.start();
    await checkJoinRefused();
    const created = await fetch(`${guarded.url}/v1/admin/tokens`, {
      method: "POST",
      headers: { authorization: "Bearer token", "content-type": "application/json" },
      body: JSON.stringify({ name: "shop", rights: [{ prefix: "shop/", can: "read" }] }),
    });
    equal(created.status, 200, await created.text());
    await guarded.stop();
    // The API-issued token counts without a root token.
    await node("a", { peerListen }).start();
    await checkJoinRefused();

    const openListen = `127.0.0.1:${freePorts(1)[0]}`;
    const open = node("b", { peerListen: openListen });
    await open.start();
    await node("c", { join: openListen, role: "router" }).start();
    await open.stop();
    const message = /--cluster-secret-file/;
    await rejects(node("b", { peerListen: openListen, accessToken: "token" }).start(), { message });
  });
});

Deno.test("assemble() keeps a lone node to its --peer-protocol, as a cluster would", async () => {
  await withNode(async (run) => {
    match((await run(["upgrade"])).stdout, /ready\ndowngrade: possible/);
  }, { peerProtocol: "19" });
});

const historyNames = [
  "retention",
  "vacuumDeadRatio",
  "vacuumIoMax",
  "vacuumInterval",
  "watchesMax",
  "watchLagMax",
];
for (const [which, index] of [["smallest", 0], ["largest", 1]] as const) {
  Deno.test(`assemble() opens a node with the ${which} numbers that the fields of history take`, async () => {
    await withFolder(async (folder) => {
      const fields = configFields.filter(({ name }) => historyNames.includes(name));
      equal(fields.length, historyNames.length);
      const bounds = fields.map((field) =>
        [field.name, formatValue(field, field.bounds?.[index])] as const
      );
      const config = readConfig({
        flags: {
          dataDir: `${folder}/data`,
          listen: "127.0.0.1:0",
          autovacuum: false,
          ...smallNode,
          ...Object.fromEntries(bounds),
        },
      });
      const server = createServer({ config, parts: { logger: silentLogger } });
      await server.start();
      const { statistics } = await (await fetch(`${server.url}/v1/status`)).json();
      equal(statistics.disk.writtenBytes > 0, true);
      equal(statistics.disk.freeBytes > 0, true);
      await server.stop();
    });
  });
}

/** Returns the disk, with another sync for its files. */
function diskWithSync(disk: Disk, sync: (file: DiskFile) => Promise<void>): Disk {
  return replaced(disk, {
    open: (...args) => {
      const file = disk.open(...args);
      return replaced(file, { sync: () => sync(file) });
    },
  });
}

function replaced<Whole extends object>(whole: Whole, parts: Partial<Whole>): Whole {
  return new Proxy(whole, {
    get(target, name) {
      const member: unknown = Reflect.get(parts, name) ?? Reflect.get(target, name, target);
      return typeof member === "function" ? member.bind(target) : member;
    },
  });
}

Deno.test("nodeOptions() has the defaults of the rooms, which their benchmarks measure", () => {
  const {
    tree,
    log,
    raft,
    watch,
    resultSizeBytesMax,
    peerPoolSizeBytes,
    sampleMemoryBytes,
    ...node
  } = nodeOptions(readConfig({ flags: { memoryLimit: "1GiB" } })) ?? {};
  // These follow the memory limit.
  const { inFlightSizeBytesMax, ...otherRaft } = raft ?? {};
  const sizes = [resultSizeBytesMax, peerPoolSizeBytes, inFlightSizeBytesMax, sampleMemoryBytes];
  deepEqual(sizes.map((size) => Number(size) >> 20), [67, 22, 4, 32]);
  deepEqual(watch, { queuesSizeBytesMax: 2 ** 30 / 32 });
  for (
    const [given, defaults] of [
      [node, nodeOptionsDefault],
      [tree, treeOptionsDefault],
      [log, nodeLogOptionsDefault],
      [otherRaft, raftGroupOptionsDefault],
    ]
  ) deepEqual({ ...defaults, ...given }, defaults);
});

Deno.test("assemble() warns of settings that contradict the folder", async () => {
  await withFolder(async (folder) => {
    const warningsOf = async (given: object) => {
      const warnings: string[] = [];
      const logger: Logger = {
        log: (_, event, fields) => {
          if (event.startsWith("setting_")) warnings.push(`${event} ${fields?.setting}`);
        },
      };
      const flags = { dataDir: `${folder}/data`, listen: "127.0.0.1:0", ...smallNode, ...given };
      const server = createServer({ config: readConfig({ flags }), parts: { logger } });
      await server.start();
      const put = await server.fetch(new Request("http://localhost/v1/kv/a", { method: "PUT" }));
      await server.stop();
      equal(put.status, 200);
      return warnings;
    };
    deepEqual(await warningsOf({ replicas: 5, role: "data" }), []);
    deepEqual(await warningsOf({ replicas: 3, follow: `file://${folder}/archive` }), [
      "setting_ignored replicas",
      "setting_ignored follow",
    ]);
  });
});

Deno.test("assemble() refuses archive settings that would have no effect, also with existing data", async () => {
  await withFolder(async (folder) => {
    const archive = `file://${folder}/archive`;
    const cases = [
      [{ backupFull: "0 3 31 2 *" }, /--backup-full.* never occurs/],
      [{ archive, backupIncremental: "0 3 30 2 *" }, /--backup-incremental.* never occurs/],
      [{ archive: `${archive}?drill=0+3+31+4,6+*` }, /--archive.* drill schedule never occurs/],
      [
        { archive: [1, 2].map((port) => `s3://a/p?endpoint=http://127.0.0.1:${port}`) },
        /two URLs name s3:/,
      ],
    ] as const;
    const base = { dataDir: `${folder}/data`, listen: "127.0.0.1:0", ...smallNode };
    const first = createServer({
      config: readConfig({ flags: { ...base, backupFull: "0 0 29 2 *" } }),
      parts: { logger: silentLogger },
    });
    await first.start();
    await first.stop();
    for (const [given, message] of cases) {
      const flags = { ...base, ...given };
      const server = createServer({
        config: readConfig({ flags }),
        parts: { logger: silentLogger },
      });
      await rejects(server.start(), { code: "invalid_config", message });
    }
  });
});
