import { deepEqual, equal, match } from "node:assert/strict";
import { protocolVersionMax } from "../../../../consensus/mod.ts";
import { createServer, readConfig } from "../../../../server/mod.ts";
import { productVersion } from "../../../../server/formats/version.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { untilHolds } from "../../../cluster/cluster_life.ts";
import { isSweep } from "../../../support/share.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { cli, smallNode } from "../harness.ts";

/** Starts a single node that is pinned to protocol 19. Returns a function that runs commands against it. */
async function startPinned(stack: AsyncDisposableStack, given: Record<string, string>) {
  const flags = { listen: "127.0.0.1:0", ...smallNode, peerProtocol: "19", ...given };
  const server = createServer({ config: readConfig({ flags }), parts: { logger: silentLogger } });
  stack.defer(() => server.stop());
  await server.start();
  return Object.assign((...words: string[]) => cli([...words, "--url", server.url]), { server });
}

Deno.test("upgrade finalize waits for the standby", () =>
  withFolder(async (folder) => {
    await using stack = new AsyncDisposableStack();
    Deno.mkdirSync(`${folder}/archive`);
    const archive = `file://${folder}/archive`;
    const primary = await startPinned(stack, { dataDir: `${folder}/p`, archive });
    await untilHolds(async () => equal((await primary("backup", "full")).exitCode, 0));
    const standby = await startPinned(stack, { dataDir: `${folder}/s`, follow: archive });
    await untilHolds(async () => {
      const { stdout } = await primary("upgrade");
      match(stdout, new RegExp(`│ ${productVersion} +│ 19 +│ ${protocolVersionMax} `));
      match(
        stdout,
        /standby \w+: protocol 19.*\n.*blocked\ndowngrade: possible.* 19\nnext step: standby/,
      );
    });
    const refused = await primary("upgrade", "finalize");
    equal(refused.exitCode, 1);
    match(refused.stderr, /refused: .*standby \w+ does not use.*--ignore-standbys/);

    match((await standby("upgrade", "finalize")).stdout, /finalized\n.*not possible\n.*primary/);
    await untilHolds(async () =>
      match((await primary("upgrade")).stdout, /step: run ankylo upgrade/)
    );
    const done = JSON.parse((await primary("upgrade", "finalize", "--output", "json")).stdout);
    deepEqual(
      [done.state, done.protocol, done.downgradeProtocol],
      ["finalized", protocolVersionMax, null],
    );
    equal((await primary("patch", "a", '{"b":1}', "--upsert")).stderr, "");
    await untilHolds(async () =>
      match((await standby("get", "a", "--max-staleness", "any")).stdout, /"b": ?1/)
    );
  }));

Deno.test("upgrade finalize needs an admin token, and a readable archive unless told otherwise", () =>
  withFolder(async (folder) => {
    await using stack = new AsyncDisposableStack();
    const path = `${folder}/archive`;
    const token = "a-root-token-for-this-test-only-0123456789";
    Deno.mkdirSync(path);
    Deno.writeTextFileSync(`${folder}/tokens`, token, { mode: 0o600 });
    const run = await startPinned(stack, {
      ...{ dataDir: `${folder}/p`, archive: `file://${path}`, stopTimeout: "1s" },
      accessTokenFile: `${folder}/tokens`,
    });
    const root = (...words: string[]) => run(...words, "--token", token);
    await untilHolds(async () => equal((await root("backup", "full")).exitCode, 0));
    const limited = await root("token", "create", "shop", "--admin", "shop/");
    for (const verb of ["status", "finalize"]) {
      match(
        (await run("upgrade", verb, "--token", limited.stdout.trim())).stderr,
        /forbidden/,
      );
    }
    // An unmounted disk leaves an empty directory.
    Deno.renameSync(path, `${path}.unmounted`);
    Deno.mkdirSync(path, { recursive: true });
    match((await root("upgrade")).stdout, /blocked\n.*\nnext step: the standbys cannot be listed/);
    match((await root("status")).stdout, /standbys: unknown/);
    match((await root("upgrade", "finalize", "--ignore-standbys")).stdout, /finalized/);
  }));

Deno.test("upgrade works with links, a switchover, a restore and a forced recovery", {
  ignore: !isSweep,
}, () =>
  withFolder(async (folder) => {
    await using stack = new AsyncDisposableStack();
    const start = (name: string, flags = {}) =>
      startPinned(stack, { dataDir: `${folder}/${name}`, ...flags });
    const output = async (running: ReturnType<typeof cli>): Promise<string> => {
      const { exitCode, stdout, stderr } = await running;
      equal(exitCode, 0, stderr + stdout);
      return stdout;
    };
    Deno.mkdirSync(`${folder}/archive`);
    const archive = `file://${folder}/archive`;
    const [east, west] = [await start("east", { archive }), await start("west")];
    await output(east("link", "add", "west", west.server.url, "--as", "east"));
    await untilHolds(async () => void await output(east("backup", "full")));
    const standby = await start("standby", { follow: archive, archive });
    await output(standby("upgrade", "finalize"));
    await untilHolds(async () => void await output(east("upgrade", "finalize")));
    for (const [from, to, key] of [[east, west, "a"], [west, standby, "b"]] as const) {
      await output(from("put", key, "linked"));
      await untilHolds(async () =>
        match(await output(to("get", key, "--max-staleness", "any")), /linked/)
      );
    }
    match(await output(west("upgrade")), /ready\ndowngrade: possible/);

    const restore = ["restore", "--from", archive, "--to", "latest", "-o", "json"];
    const { clusterId } = JSON.parse(
      await output(cli([...restore, "--data-dir", `${folder}/restored`])),
    );
    await output(east("fencing", "dismiss", "--cluster", clusterId));
    await output(east("switchover", "--yes", "--to", standby.server.url));
    for (const run of [east, standby]) {
      match(await output(run("upgrade")), /finalized\ndowngrade: not possible/);
    }

    // Neither an archive nor a survivor tells the version of its cluster, so both get the newest.
    await west.server.stop();
    await output(cli(["recover-quorum", "--data-dir", `${folder}/west`, "--yes"]));
    for (const name of ["restored", "west"]) {
      const run = await start(name);
      await untilHolds(async () =>
        match(await output(run("upgrade")), /finalized\ndowngrade: not possible/)
      );
      match(await output(run("upgrade", "finalize")), /finalized/);
      match(await output(run("get", "b")), /linked/);
    }
  }));
