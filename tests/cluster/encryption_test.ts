/**
 * Encryption at rest on real processes: the search byte by byte, and a change of keys. All are long tests.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { wordsOf } from "../../server/cli/tools/shell_words.ts";
import { freePorts } from "../support/free_ports.ts";
import { cli } from "../server/cli/harness.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { get, put, until, untilHolds } from "./cluster_life.ts";
import { ClusterProcesses } from "./cluster_processes.ts";
import { NodeProcess } from "./node_process.ts";

const oldLine = `the-former-key:${"1a".repeat(32)}\n`;
const newLine = `a-present-key:${"2b".repeat(32)}\n`;
const token = "rootTokenOfTheTest";
const small = ["--compression", "none", "--memtable-size", "1MiB", "--log-segment-size", "32MiB"];

/** Runs a command line, which must succeed. */
async function run(node: NodeProcess | undefined, line: string): Promise<string> {
  const environment = { ...node && { ANKYLO_URL: node.url }, ANKYLO_TOKEN: token };
  const { exitCode, stdout, stderr } = await cli(wordsOf(line) ?? [], { environment });
  equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
  return stdout;
}

/** Yields the files under a folder, but for the audit trail and those that go meanwhile. */
function* filesIn(folder: string): Generator<readonly [string, Buffer]> {
  const unlessGone = <Read>(read: () => Read) => {
    try {
      return read();
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
      return undefined;
    }
  };
  for (const { name, isDirectory } of unlessGone(() => [...Deno.readDirSync(folder)]) ?? []) {
    const path = `${folder}/${name}`;
    if (name === "audit") continue;
    if (isDirectory) yield* filesIn(path);
    else {
      yield [
        path,
        Buffer.from(unlessGone(() => Deno.readFileSync(path).buffer) ?? new ArrayBuffer(0)),
      ];
    }
  }
}

/** Returns `PATH TEXT` for each text that a file has: as it is, in hex, or in base64 at any offset. */
function search(folder: string, texts: readonly string[]): string[] {
  const formsOf = (text: string) => [
    text,
    Buffer.from(text).toString("hex"),
    ...[0, 1, 2].map((start) => btoa(text.slice(start)).slice(0, -4)),
  ];
  const found: string[] = [];
  for (const [path, bytes] of filesIn(folder)) {
    // Most of a segment is zeros that wait for frames.
    let end = bytes.length;
    while (end > 0 && zeros.equals(bytes.subarray(Math.max(0, end - zeros.length), end))) {
      end -= zeros.length;
    }
    const used = bytes.subarray(0, end);
    for (const text of texts) {
      if (formsOf(text).some((form) => used.includes(form))) found.push(`${path} ${text}`);
    }
  }
  return found;
}

const zeros = Buffer.alloc(4_096);

async function started(node: NodeProcess, more: readonly string[] = []): Promise<NodeProcess> {
  node.start(more);
  await node.whenReady();
  return node;
}

/** Uses all that writes into a data folder. Returns the texts that it has used, and where they were found. */
async function useAndSearch(isEncrypted: boolean): Promise<{ texts: string[]; found: string[] }> {
  const base = Deno.makeTempDirSync({ prefix: "ankylo_encryption_" });
  const keyFile = Deno.makeTempFileSync({ prefix: "ankylo_keys_" });
  const tokenFile = Deno.makeTempFileSync({ prefix: "ankylo_token_" });
  Deno.writeTextFileSync(keyFile, oldLine);
  Deno.writeTextFileSync(tokenFile, token);
  const keys = isEncrypted ? ["--encryption-key-file", keyFile] : [];
  const archive = `file://${base}/archive`;
  const nodes: NodeProcess[] = [];
  const start = (name: string, ...more: string[]) => {
    const [apiPort, peerPort] = freePorts(2);
    const own = [...small, ...keys, "--access-token", token, ...more];
    const setting = { name, apiPort, peerPort, token, dataDirectory: `${base}/${name}` };
    const node = new NodeProcess({ ...setting, arguments: own });
    nodes.push(node);
    return started(node);
  };
  const texts = ["secretKeyName", "secretValueText", "secretFieldName", "secretRulePrefix", token];
  const found = new Set<string>();
  const look = (folder = "") => search(base + folder, texts).forEach((one) => found.add(one));
  // Scratch folders hold their files for moments only.
  const looking = setInterval(() => ["/east/archives", "/standby/standby"].forEach(look), 20);
  try {
    const [east, west] = await Promise.all([
      start("east", "--shards", "2", "--archive", archive, "--archive-every", "100ms"),
      start("west"),
    ]);
    await run(east, "retention set secretRulePrefix/ 30d");
    await run(east, "index create secretKeyName/ secretFieldName");
    await run(east, `link add west ${west.url} --as east --peer-token-file ${tokenFile}`);
    const rights = [{ prefix: "secretGrantedPrefix/", can: "read" }];
    const body = JSON.stringify({ name: "shop", rights });
    const json = { "content-type": "application/json" };
    const made = await east.ask("/v1/admin/tokens", { method: "POST", body, headers: json });
    equal(made.status, 200);
    const { token: madeToken } = await made.json();
    texts.push("secretGrantedPrefix");
    const write = async (round: number) => {
      for (let at = 0; at < 20; at++) {
        const value = {
          secretFieldName: `secretValueText ${round} ${at}`,
          rest: "x".repeat(20_000),
        };
        const init = { method: "PUT", body: JSON.stringify(value), headers: json };
        const response = await east.ask(`/v1/kv/secretKeyName/${at}`, init);
        equal(response.status, 200, await response.text());
      }
    };
    const untilHas = (node: NodeProcess, round: number) =>
      until(`round ${round} on ${node.setting.name}`, async () => {
        const text = await (await node.ask("/v1/kv/secretKeyName/19?consistency=eventual")).text();
        return text.includes(`secretValueText ${round} 19`);
      });
    for (const round of [1, 2]) {
      await write(round);
      await run(east, "vacuum");
    }
    const { statistics } = await (await east.ask("/v1/status")).json();
    ok(statistics.tree.compactionCount > 0);
    await run(east, "split 1");
    await until("the first backup", async () => {
      return (await (await east.ask("/v1/status")).json()).archives[0]?.protected === true;
    });
    await run(east, "backup full");
    await write(3);
    await run(east, "backup incremental");
    await run(east, "backup drill");
    const verified = JSON.parse(await run(east, "backup verify --output json"));
    deepEqual(verified.keyIds, isEncrypted ? ["the-former-key"] : []);
    const standby = await start("standby", "--follow", archive);
    await write(4);
    await untilHas(west, 4);
    await untilHas(standby, 4);
    await run(
      undefined,
      `restore --from ${archive} --to latest --data-dir ${base}/new ${keys.join(" ")}`,
    );
    await Promise.all(nodes.map((node) => node.kill()));
    look();
    for (const name of ["east", "standby", "new"]) {
      await run(undefined, `check --data-dir ${base}/${name} ${keys.join(" ")}`);
      await run(undefined, `check --indexes --data-dir ${base}/${name} ${keys.join(" ")}`);
    }
    await run(
      undefined,
      `archive find --from ${archive} --prefix secretKeyName/ ${keys.join(" ")}`,
    );
    await run(undefined, `restore --from ${archive} --to latest --dry-run ${keys.join(" ")}`);
    await run(undefined, `audit verify --data-dir ${base}/east ${keys.join(" ")}`);
    await run(undefined, `recover-quorum --data-dir ${base}/west --yes ${keys.join(" ")}`);
    await untilHas(await start("new"), 4);
    deepEqual(search(base, [madeToken, "1a".repeat(32)]), []);
    deepEqual(nodes.flatMap(({ crashCodes }) => crashCodes), []);
    return { texts, found: [...found].map((one) => one.slice(base.length)) };
  } finally {
    clearInterval(looking);
    await Promise.all(nodes.map((node) => node.kill()));
    for (const path of [base, keyFile, tokenFile]) Deno.removeSync(path, { recursive: true });
  }
}

// Guarantee: SEC-5
Deno.test({
  name: "with a key file, no key, value or secret is found in a data folder or an archive",
  ignore: !isLongRun,
  async fn() {
    deepEqual((await useAndSearch(true)).found, []);
  },
});

Deno.test({
  name: "without a key file, the same search finds every text, and looks in every folder",
  ignore: !isSweep,
  async fn() {
    const { texts, found } = await useAndSearch(false);
    const places = ["/east/log/", "/east/groups/", "/west/", "/standby/", "/archive/", "/new/"];
    for (const wanted of [...texts, ...places]) {
      ok(found.some((one) => one.includes(wanted)), `without a key file ${wanted} is found`);
    }
  },
});

Deno.test({
  name:
    "a cluster begins to encrypt and changes its key, node by node, and needs the old one no more",
  ignore: !isSweep,
  async fn() {
    const directory = Deno.makeTempDirSync({ prefix: "ankylo_rotation_" });
    const keyFile = `${directory}/keys`;
    const keys = ["--encryption-key-file", keyFile];
    const cluster = await ClusterProcesses.start({
      ...{
        directory,
        nodeCount: 3,
        shardCount: 2,
        isDirect: true,
        arguments: [...small, "--autovacuum", "false"],
      },
      argumentsOf: (index) => index === 2 ? ["--role", "witness"] : [],
    });
    try {
      const { nodes } = cluster;
      await cluster.join(nodes[0], ["--role", "router"]);
      const written: string[] = [];
      const write = async (node: NodeProcess) => {
        for (let count = 0; count < 5; count++) {
          await put(node, `secretKeyName/${written.length}`, "secretValueText");
          written.push(`secretKeyName/${written.length}`);
        }
      };
      const roll = async (lines: string, writers = nodes) => {
        Deno.writeTextFileSync(keyFile, lines);
        for (const node of nodes) {
          await node.kill();
          await started(node, keys);
          if (writers.includes(node)) await write(node);
        }
      };
      const findsAllUnder = async (id: string) => {
        for (const node of nodes) {
          const { encryption } = await (await node.ask("/v1/status")).json();
          deepEqual([encryption.keyId, ...Object.keys(encryption.bytesByKeyId)], [id, id]);
          const metrics = await (await node.ask("/metrics")).text();
          ok(metrics.includes(`ankylo_encryption_bytes{key="${id}"}`));
        }
      };
      await write(nodes[0]);
      await run(nodes[0], "vacuum");
      ok(search(directory, ["secretKeyName"]).length > 0);

      await roll(oldLine);
      match(await run(nodes[3], "vacuum"), /all data on all nodes uses the key the-former-key/);
      await findsAllUnder("the-former-key");
      deepEqual(search(directory, ["secretKeyName", "secretValueText"]), []);

      // So few tables come that no merge begins by itself. The witness has entries that nobody has flushed.
      for (const node of nodes.slice(0, 2)) await run(node, "vacuum");
      await roll(newLine + oldLine, [nodes[1]]);
      await untilHolds(async () => match(await run(nodes[0], "status"), /n2 .*the-former-key \d/));
      // Too early: the tables have the old key.
      const [, early] = nodes;
      const hashes = () =>
        [...filesIn(early.setting.dataDirectory)]
          .map(([path, bytes]) => `${path} ${createHash("sha1").update(bytes).digest("hex")}`)
          .sort();
      await early.kill();
      const before = hashes();
      for (const lines of [newLine, newLine + oldLine.replace("1a", "3c")]) {
        Deno.writeTextFileSync(keyFile, lines);
        early.lines.length = 0;
        await rejects(started(early, keys));
        await until("its end", () => Promise.resolve(early.state === "down"));
        equal(early.lines.length, 1, early.lines.join("\n"));
        match(early.lines[0], /encrypted with the key the-former-key/);
      }
      deepEqual(hashes(), before);
      Deno.writeTextFileSync(keyFile, newLine + oldLine);
      await started(early, keys);

      // Then nobody tells the witness of a flush.
      await until("the shards to sleep", async () => {
        const { statistics } = await (await nodes[2].ask("/v1/status")).json();
        return statistics.host.awakeCount === 0;
      });
      match(await run(nodes[0], "vacuum"), /all data on all nodes uses the key a-present-key/);
      await findsAllUnder("a-present-key");
      deepEqual(search(directory, ["the-former-key"]), [`${keyFile} the-former-key`]);
      await roll(newLine);
      for (const key of written) equal(await get(nodes[1], key), "secretValueText", key);
      deepEqual(nodes.map(({ crashCodes }) => crashCodes.length), [0, 2, 0, 0]);
    } finally {
      await cluster.remove();
    }
  },
});
