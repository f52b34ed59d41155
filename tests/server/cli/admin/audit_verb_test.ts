import { deepEqual, equal, match } from "node:assert/strict";
import { createHash } from "node:crypto";
import { reaches } from "../../../../server/requests/access/audit_seals.ts";
import { createServer, readConfig, type Server } from "../../../../server/mod.ts";
import { loneIdentity, writeIdentity } from "../../../../sharding/cluster/directory/identity.ts";
import { plainLayout } from "../../../../sharding/cluster/state/shard_layout.ts";
import { DenoDisk, silentLogger } from "../../../../storage/env/mod.ts";
import { Audited } from "../../requests/access/audit_fixture.ts";
import { cli, smallNode } from "../harness.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

const fileName = "audit/0000000000000001.jsonl";

async function started(flags: Record<string, string>): Promise<Server> {
  const config = readConfig({ flags: { listen: "127.0.0.1:0", ...smallNode, ...flags } });
  const server = createServer({ config, parts: { logger: silentLogger } });
  await server.start();
  return server;
}

async function send({ url }: Server, method: string, path: string, body: object): Promise<void> {
  const headers = { "content-type": "application/json" };
  const response = await fetch(url + path, { method, headers, body: JSON.stringify(body) });
  equal(response.status, 200, await response.text());
}

// Guarantee: SEC-4
Deno.test("audit verify confirms the trail of a router, and finds a change and a cut", () =>
  withFolder(async (folder) => {
    await using servers = new AsyncDisposableStack();
    const [dataDir, path] = [`${folder}/router`, `${folder}/router/${fileName}`];
    const node = await started({ name: "n1", dataDir: `${folder}/n1`, audit: "writes" });
    servers.defer(() => node.stop());
    await send(node, "POST", "/v1/admin/cluster/settings", { splitSizeBytes: 0 });
    const { members: [{ peerAddress: join }] } = await (await fetch(`${node.url}/v1/cluster`))
      .json();
    const router = await started({ name: "r", dataDir, role: "router", join, audit: "writes" });
    servers.defer(() => router.stop());
    await send(router, "PUT", "/v1/kv/a", {});
    await send(router, "POST", "/v1/txn", { mutations: [{ op: "delete", key: "b" }] });
    await send(router, "POST", "/v1/batch", { operations: [{ op: "get", key: "a" }] });
    await send(router, "PUT", "/v1/admin/retention?prefix=c", { versions: 2 });
    // A stop waits only a moment for the cluster. Each start has another try.
    let last = router;
    for (let count = 0; count < 20; count++) {
      await last.stop();
      const { seals } = await (await fetch(`${node.url}/v1/admin/audit`)).json();
      if (seals.length > 0) break;
      last = await started({ name: "r", dataDir, audit: "writes" });
    }
    await last.stop();
    const text = Deno.readTextFileSync(path);
    const lines = text.trimEnd().split("\n").map((line) => JSON.parse(line));
    const common = { token: null, address: "127.0.0.1", status: 200 };
    deepEqual(
      lines.filter(({ event }) => !event).map(({ time: _, requestId: __, ...rest }) => rest),
      [
        { ...common, operation: "putKey", key: "a" },
        { ...common, operation: "runTransaction", keys: ["b"] },
        { ...common, operation: "setRetention", prefix: "c", about: { versions: 2 } },
      ],
    );
    const verify = () => cli(["audit", "verify", "--data-dir", dataDir, "--url", node.url]);
    match((await verify()).stdout, /cluster seal.* matches/);
    Deno.writeTextFileSync(path, text.replace('"key":"a"', '"key":"z"'));
    const changed = await verify();
    equal(changed.exitCode, 1);
    match(changed.stderr, /damage_found: .*mismatch at line 1 of .*0001\.jsonl/);
    Deno.writeTextFileSync(path, "");
    match((await verify()).stderr, /the sealed lines end here/);

    // The node that did the work has no line of it.
    const live = await cli(["audit", "verify", "--url", node.url, "-o", "json"]);
    deepEqual([live.exitCode, JSON.parse(live.stdout).problem], [0, null]);
    await node.stop();
    const own = Deno.readTextFileSync(`${folder}/n1/${fileName}`);
    deepEqual(own.match(/(?<="operation":")\w+/g), ["runClusterVerb", "startAuditCheck"]);
    // The folder has the seals of the cluster too.
    const offline = () => cli(["audit", "verify", "--data-dir", `${folder}/n1`]);
    for (let count = 0; count < 20 && !/fits/.test((await offline()).stdout); count++) {
      await (await started({
        name: "n1",
        dataDir: `${folder}/n1`,
        audit: "writes",
        handOver: "0s",
      })).stop();
    }
    equal((await offline()).exitCode, 0);
    Deno.removeSync(`${folder}/n1/audit`, { recursive: true });
    match((await offline()).stderr, /damage_found: .*no audit file/);
    match(
      (await cli(["audit", "verify", "--data-dir", folder])).stderr,
      /not an Ankylo data directory/,
    );
  }));

// Guarantee: SEC-4
Deno.test("audit verify --reach finds that the oldest files are gone, though a forged seal excuses it", () =>
  withFolder(async (folder) => {
    const audited = new Audited({ auditSizeBytesMax: 65_536 });
    await audited.order(50);
    await audited.pass(1_000);
    await audited.order(50, 51);
    await audited.close();
    const kept = { clusterId: "c", seals: audited.app.cluster.access.seals };
    const identity = loneIdentity("node1", { clusterId: "c", nonce: "c", layout: plainLayout });
    await writeIdentity(new DenoDisk(), folder, identity);
    const listen = { hostname: "127.0.0.1", port: 0, onListen() {} };
    await using other = Deno.serve(listen, () => Response.json(kept));
    const verify = (...more: string[]) => {
      Deno.mkdirSync(`${folder}/audit`);
      for (const path of audited.paths) {
        Deno.writeTextFileSync(path.replace("/data", folder), audited.text(path));
      }
      const url = `http://127.0.0.1:${other.addr.port}`;
      return cli(["audit", "verify", "--data-dir", folder, "--url", url, ...more])
        .finally(() => Deno.removeSync(`${folder}/audit`, { recursive: true }));
    };
    const whole = await verify("--reach", "36500d");
    equal(whole.exitCode, 0, whole.stderr);
    match(whole.stdout, /begins with.* line 1, written at 2026-\S+Z /);

    const [newest] = audited.paths.slice(-1);
    for (const path of audited.paths.slice(0, -1)) audited.disk.remove(path);
    const oldest = parseInt(newest.slice(-22));
    const lines = audited.text(newest).trimEnd().split("\n").map((line) => JSON.parse(line));
    const { seal: after, ...last } = lines.at(-1);
    const head = JSON.stringify({ ...last, line: last.line + 1, oldest, after, marks: "" })
      .slice(0, -1);
    const digest = createHash("sha256").update(head).digest("hex");
    audited.edit(newest, (text) => `${text}${head},"seal":"${digest}"}\n`);
    const told = new RegExp(
      `line ${oldest}, written at ${lines[0].time}; earlier lines were removed`,
    );
    const [plain, strict] = [await verify(), await verify("--reach", "36500d")];
    deepEqual([plain.exitCode, strict.exitCode], [0, 1]);
    match(plain.stdout, told);
    match(strict.stderr, told);
    const [report, firstMs] = [await audited.verify(), Date.parse(lines[0].time)];
    deepEqual([reaches(report, firstMs), reaches(report, firstMs + 1)], [false, true]);
  }));
