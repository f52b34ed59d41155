import { equal, match } from "node:assert/strict";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { isLongRun } from "../../../support/share.ts";
import { cli, withNode, withStub } from "../harness.ts";

Deno.test("switchover moves writes and quotas to the standby", { ignore: !isLongRun }, async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
  const archive = `file://${folder}`;
  const clock = new SystemClock();
  const environment = { ANKYLO_TOKEN: "a-token-of-the-primary" };
  const westToken = "a-token-of-the-standby";
  try {
    await withNode(async (run, east) => {
      const onEast = (...args: string[]) => run(args, { environment });
      equal((await onEast("backup", "full")).exitCode, 0);
      await withNode(async (runOpen, open) => {
        while (!(await runOpen(["status", "-o", "json"])).stdout.includes('"standby":{')) {
          await clock.sleep(20);
        }
        match((await onEast("switchover", "--to", open.url, "--yes")).stderr, /no_root_token/);
      }, { follow: archive });
      await withNode(async (runWest, west) => {
        const onWest = (...args: string[]) => runWest([...args, "--token", westToken]);
        while (!(await onWest("status", "-o", "json")).stdout.includes('"standby":{')) {
          await clock.sleep(20);
        }
        const to = ["switchover", "--to", west.url, "--to-token", westToken];
        match((await onEast(...to.slice(0, 3), "--yes")).stderr, /unauthorized: On the standby/);
        const created = await onEast("token", "create", "app", "--all", "write", "-o", "json");
        const limited = ["--token", JSON.parse(created.stdout).token];
        match((await onEast(...to, "--yes", ...limited)).stderr, /forbidden: On the primary/);
        const dry = await onEast(...to, "--dry-run");
        match(dry.stdout, /^both clusters are ready/);
        equal(dry.stderr, "");
        match((await onEast(...to)).stderr, /add --yes/);
        match((await run(to, { environment, isTerminal: true })).stderr, /Nothing was changed/);
        equal((await onEast("quota", "set", "q/", "1MiB")).exitCode, 0);
        equal((await onEast("put", "k", "last")).exitCode, 0);

        match((await onEast(...to, "--yes")).stdout, /^switched over to .* paused for \d+ ms/);
        equal((await onWest("get", "k")).stdout.trim(), "last");
        match((await onWest("quota")).stdout, /q\//);
        equal((await onWest("put", "k", "new")).exitCode, 0);
        for (const change of [["put", "k", "x"], ["quota", "set", "r/", "1MiB"]]) {
          match((await onEast(...change)).stderr, new RegExp(`read-only .*${west.url}`));
        }
        match((await onEast("status")).stdout, /read-only standby/);
        const revoked = await onEast("token", "revoke", JSON.parse(created.stdout).id);
        match(revoked.stderr, /stays valid on its successor/);
        equal(JSON.parse((await onEast(...to, "--yes", "-o", "json")).stdout).pauseMs, null);
        match((await onEast(...to, "--abort")).stderr, /^ankylo: promoted: /);
        const response = await fetch(`${east.url}/v1/admin/switchover`, {
          method: "POST",
          headers: {
            authorization: `Bearer ${environment.ANKYLO_TOKEN}`,
            "content-type": "application/json",
          },
          body: JSON.stringify({ step: "abort", clusterId: "any", id: 1 }),
        });
        equal((await response.json()).field, "force");
      }, { follow: archive, accessToken: westToken });
    }, { archive, accessToken: environment.ANKYLO_TOKEN });
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test(
  "switching back carries the successor's tokens and quotas",
  { ignore: !isLongRun },
  async () => {
    const folder = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
    const flags = { archive: `file://${folder}`, accessToken: "a-token-of-both-clusters" };
    const environment = { ANKYLO_TOKEN: flags.accessToken };
    const on = async ({ url }: { url: string }, ...args: string[]): Promise<string> => {
      const { exitCode, stdout, stderr } = await cli([...args, "--url", url], { environment });
      equal(exitCode, 0, stderr);
      return stdout;
    };
    const issue = async (
      site: { url: string },
      name: string,
    ): Promise<{ id: string; token: string }> =>
      JSON.parse(await on(site, "token", "create", name, "--all", "write", "-o", "json"));
    try {
      await withNode(async (run, east) => {
        const old = await issue(east, "old");
        const spare = await issue(east, "spare");
        await on(east, "quota", "set", "q/", "1MiB");
        await on(east, "backup", "full");
        await withNode(async (_, west) => {
          while (!(await on(west, "status", "-o", "json")).includes('"standby":{')) {
            await new SystemClock().sleep(20);
          }
          match(await on(east, "switchover", "--to", west.url, "--yes"), /is now a standby/);
          for (const change of [["put", "k", "x"], ["quota", "set", "q/", "3MiB"]]) {
            match(
              (await run(change, { environment })).stderr,
              new RegExp(`read-only .*${west.url}`),
            );
          }
          const revoked = await run(["token", "revoke", spare.id], { environment });
          match(revoked.stderr, /stays valid on its successor/);
          await on(west, "token", "revoke", old.id);
          await on(west, "quota", "set", "q/", "2MiB");
          const fresh = await issue(west, "new");
          match(await on(west, "switchover", "--to", east.url, "--yes"), /is now a standby/);
          match((await run(["put", "k", "v", "--token", old.token])).stderr, /unauthorized/);
          await on(east, "put", "k", "v", "--token", fresh.token);
          match(await on(east, "quota", "-o", "json"), /2097152/);
        }, { ...flags, follow: flags.archive });
      }, flags);
    } finally {
      await Deno.remove(folder, { recursive: true });
    }
  },
);

Deno.test("switchover rejects incomplete command lines", async () => {
  const cases = [
    [[], /--to URL/],
    [["--force"], /requires --abort/],
    [["--abort", "--timeout", "10ms"], /at least 1s/],
    [["--to", "ftp://west"], /Invalid --to ftp/],
    [["--to", "http://user:secret@west"], /Invalid --to: .* use --to-token/],
  ] as const;
  for (const [args, expected] of cases) {
    const { exitCode, stderr } = await cli(["switchover", ...args]);
    equal(exitCode, 2);
    match(stderr, expected);
  }
});

Deno.test("switchover names a server that is too old", async () => {
  await withStub(
    () => Response.json({ status: 404, code: "not_found" }, { status: 404 }),
    async (run) =>
      match(
        (await run(["switchover", "--abort"])).stderr,
        /older_version: .*needs release 0\.6\.0/,
      ),
  );
});

Deno.test("switchover only asks a cluster below protocol 19 for its upgrade", async () => {
  await withStub(() => Response.json({ protocol: 18 }), async (run, sent) => {
    const { exitCode, stderr } = await run(["switchover", "--to", "http://127.0.0.1:1", "--yes"]);
    equal(exitCode, 1);
    match(stderr, /older_version: .*of the primary/);
    equal(sent.map(({ method, path }) => `${method} ${path}`).join(), "GET /v1/admin/upgrade");
  });
});
