import { equal, match, rejects } from "node:assert/strict";
import { findRestoreSource } from "../../../../server/cli/backup/restore_source.ts";
import { createServer, readConfig, type Server } from "../../../../server/mod.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { cliAt, smallNode } from "../harness.ts";
import { ArchivedCluster, target } from "../../backup/archive_fixture.ts";

Deno.test("findRestoreSource() includes a pending log, and asks if it conflicts with the timeline", async () => {
  await using cluster = await ArchivedCluster.open(["a"]);
  await cluster.shipping();
  await cluster.run(2_000);
  const older = cluster.member().disk.image.fork();
  await cluster.put("k", "1");
  await cluster.run(2_000);
  let printed = "";
  const io = { writeError: (text: string) => void (printed = text) };
  const archive = { store: cluster.store, target };
  const has = async (write: string, pendingLog?: string, own?: string) => {
    const { moment } = await findRestoreSource(
      io,
      { ...archive, own },
      { to: "latest", pendingLog },
    );
    return moment.version >= Number(write.split("@")[1]);
  };
  await cluster.start([["a", cluster.kill("a")]]);
  const restarted = await cluster.put("k", "2");
  await cluster.run(2_000);
  equal(await has(restarted), true);
  equal(await has(restarted, undefined, cluster.state().past), false);
  cluster.kill("a");
  await cluster.start([["a", older]]);
  const rolledBack = await cluster.put("k", "3");
  await cluster.run(2_000);
  await rejects(has(rolledBack), { code: "not_covered", message: /choose a --pending-log/ });
  equal(await has(rolledBack, printed.trim().split(" ").at(-1)), true);
  equal(await has(rolledBack, "none"), false);
});

Deno.test("restore --with-tokens gives a folder its quotas and the tokens that were not revoked", async () => {
  await using opened = new AsyncDisposableStack();
  const folder = await Deno.makeTempDir({ prefix: "ankylo_restore_" });
  opened.defer(() => Deno.remove(folder, { recursive: true }));
  const archive = `file://${folder}/archive`;
  const accessToken = "0123456789abcdef".repeat(4);
  const serve = async (given: Record<string, string>): Promise<Server> => {
    const flags = { ...smallNode, listen: "127.0.0.1:0", accessToken, ...given };
    const server = createServer({ config: readConfig({ flags }), parts: { logger: silentLogger } });
    await server.start();
    opened.defer(() => server.stop());
    return server;
  };
  let { url } = await serve({ dataDir: `${folder}/first`, archive });
  const call = async (method: string, path: string, body?: object, token = accessToken) => {
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
    return await (await fetch(`${url}/v1/${path}`, { method, headers, body: JSON.stringify(body) }))
      .json();
  };
  const run = async (...args: string[]): Promise<string> => {
    const { exitCode, stderr } = await cliAt(url, args, {
      environment: { ANKYLO_TOKEN: accessToken },
    });
    equal(exitCode, 0, stderr);
    return stderr;
  };
  await run("archive", "status");
  await run("backup", "full");
  const rights = [{ all: true, can: "write" }];
  const app = await call("POST", "admin/tokens", { name: "app", rights });
  const leaked = await call("POST", "admin/tokens", { name: "leaked", rights });
  await call("PUT", "admin/quotas?prefix=user/", { bytes: "1GiB" });
  await run("restore-point", "create", "before");
  await call("DELETE", `admin/tokens/${leaked.id}`);
  await run("restore-point", "create", "after");
  const restore = ["restore", "--from", archive, "--to", "before", "--data-dir"];
  match(await run(...restore, `${folder}/plain`), /not restored: API token app: --with-tokens/);
  match(
    await run(...restore, `${folder}/second`, "--with-tokens"),
    /not restored: API token leaked: revoked/,
  );
  ({ url } = await serve({ dataDir: `${folder}/second` }));
  equal((await call("GET", "admin/quotas")).quotas.length, 1);
  equal((await call("GET", "kv", undefined, app.token)).entries.length, 0);
  equal((await call("GET", "kv", undefined, leaked.token)).code, "unauthorized");
});
