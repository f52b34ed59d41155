import { equal, rejects } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { connect } from "../client/mod.ts";
import { createServer, openServer, readConfig } from "../mod.ts";
import { silentLogger } from "../storage/env/mod.ts";
import { freePorts } from "./support/free_ports.ts";
import { smallNode } from "./server/cli/harness.ts";
import { withFolder } from "./support/temporary_folder.ts";
import { locked } from "./support/lockfile.ts";

const root = new URL("../", import.meta.url);

Deno.test("openServer() runs and merges with no permission but for its folder, and keeps the data", () =>
  withFolder(async (folder) => {
    const dataDir = `${folder}/data`;
    const program = `import { openServer } from "${root}mod.ts";
      await using db = await openServer({ dataDir: "${dataDir}", memtableSize: "64KiB", logLevel: "error" });
      await Promise.all(Array.from({ length: 30 }, (_, at) => db.set("k" + at, "x".repeat(30_000))));
      console.log(await db.add("starts"), await db.count({ prefix: "k" }));`;
    await Deno.writeTextFile(`${folder}/main.ts`, program);
    const config = fileURLToPath(new URL("deno.json", root));
    const flags = ["--no-prompt", "--no-check", `--config=${config}`];
    const allowed = [`--allow-read=${dataDir}`, `--allow-write=${dataDir}`];
    const args = ["run", ...locked, ...flags, ...allowed, `${folder}/main.ts`];
    for (const text of ["1 30\n", "2 30\n"]) {
      const { stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
      equal(new TextDecoder().decode(stderr), "");
      equal(new TextDecoder().decode(stdout), text);
    }
  }));

Deno.test("openServer() with an address lets others in, and ends with its client", () =>
  withFolder(async (folder) => {
    const [port] = await freePorts(1);
    const listen = `127.0.0.1:${port}`;
    const accessToken = "s3cret";
    {
      await using own = await openServer({ dataDir: folder, listen, accessToken });
      await using other = connect(`http://${listen}`, { token: accessToken });
      await own.set("a", 1);
      equal(await other.get("a"), 1);
      const controller = new AbortController();
      const { signal } = controller;
      const change = own.watch({ prefix: "b" }, { signal })[Symbol.asyncIterator]().next();
      controller.abort(new Error("Enough"));
      await rejects(change, /Enough/);
    }
    await rejects(fetch(`http://${listen}/livez`));
    await using alone = await openServer({ dataDir: folder });
    equal(await alone.get("a"), 1);
  }));

Deno.test("openServer() refuses the folder of a node that needs others", () =>
  withFolder(async (folder) => {
    const ports = await freePorts(2);
    const cluster = ports.map((port, at) => `n${at}=127.0.0.1:${port}`).join();
    const servers = ports.map((port, at) => {
      const own = { dataDir: `${folder}/${at}`, name: `n${at}`, listen: "127.0.0.1:0" };
      const flags = { ...own, peerListen: `127.0.0.1:${port}`, cluster, ...smallNode };
      return createServer({ config: readConfig({ flags }), parts: { logger: silentLogger } });
    });
    await Promise.all(servers.map((server) => server.start()));
    await Promise.all(servers.map((server) => server.stop()));
    await rejects(openServer({ dataDir: `${folder}/0`, name: "n0" }), {
      message: /^Cannot open .* as a single node: 1 of 2 voters are reachable, missing: node 2$/,
    });
  }));
