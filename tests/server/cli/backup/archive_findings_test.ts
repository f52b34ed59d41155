import { deepEqual, equal, match, ok } from "node:assert/strict";
import { cpSync } from "node:fs";
import { openStore } from "../../../../server/object_stores/open_store.ts";
import { requestSurvey, timelineOf } from "../../../../storage/mod.ts";
import { untilHolds } from "../../../cluster/cluster_life.ts";
import { exportCredentials } from "../../../support/s3_policies.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { environment, grantsOf, MockBucket } from "../../object_stores/mock_bucket.ts";
import { cli, type RunVerb, withNode, withStub } from "../harness.ts";

function filesIn(directory: string): string[] {
  return [...Deno.readDirSync(directory)].flatMap(({ name, isDirectory }) =>
    isDirectory ? filesIn(`${directory}/${name}`) : `${directory}/${name}`
  );
}

/** Leaves two full backups, of which the second has a table, and returns the cluster's timeline. */
async function backUp(run: RunVerb): Promise<string> {
  for (const words of ["put k 1", "backup full", "put k 2", "backup full", "status --strict"]) {
    const { exitCode, stderr } = await run(words.split(" "));
    equal(exitCode, 0, `${words}: ${stderr}`);
  }
  return JSON.parse((await run(["backup", "list", "-o", "json"])).stdout).past;
}

function flipTables(directory: string): void {
  const tables = filesIn(directory).filter((path) => /backup\/.*sst$/.test(path));
  ok(tables.length > 0);
  for (const path of tables) {
    Deno.writeFileSync(
      path,
      Deno.readFileSync(path).map((byte) => byte ^ 1),
    );
  }
}

Deno.test("what a command finds in the archive is in the status when it returns", async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_findings_" });
  const from = `file://${folder}/archive`;
  try {
    await withNode(async (run, { url }) => {
      const isFailing = async (): Promise<boolean> => {
        const { problems } = await (await fetch(`${url}/v1/overview`)).json();
        return problems.some(({ job }: { job?: string }) => job === "recovery_window");
      };
      await backUp(run);
      equal((await run(["backup", "verify"])).exitCode, 0);
      const flip = (): void => flipTables(`${folder}/archive`);
      equal(await isFailing(), false);

      flip();
      equal((await run(["backup", "verify"])).exitCode, 1);
      equal(await isFailing(), true);
      match((await run(["archive", "status"])).stdout, /recovery window +│ threatened/);
      match((await cli(["backup", "list", "--from", from])).stdout, /it is corrupt/);
      const { jobs } = await (await fetch(`${url}/v1/admin/jobs`)).json();
      deepEqual([jobs[0].state, /checksum/.test(jobs[0].reason)], ["done", true]);
      flip();
      equal((await run(["backup", "verify"])).exitCode, 0);
      equal(await isFailing(), false);

      flip();
      await cli(["restore", "--from", from, "--to", "latest", "--data-dir", `${folder}/restored`]);
      equal(await isFailing(), true);
    }, { archive: from });
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("a kept backup that lacks a log segment is a threat until it is repaired or dropped", async () => {
  await withFolder(async (archive) => {
    await withNode(async (run) => {
      const timeline = await backUp(run);
      const exitCodes = (...lines: string[]): Promise<number[]> =>
        Array.fromAsync(lines, async (line) => (await run(line.split(" "))).exitCode);
      await exitCodes("put k 3", "archive check", "put k 4", "archive check", "backup keep old");
      const log = filesIn(`${archive}/${timeline}/kept/old/log`).sort();
      ok(log.length > 1);
      for (const path of [log[0], log[log.length - 1]]) {
        for (const reader of ["backup verify", `backup verify --from ${archive}`, "backup list"]) {
          deepEqual(await exitCodes("backup verify", "status --strict"), [0, 0]);
          const bytes = Deno.readFileSync(path);
          Deno.removeSync(path);
          const expected = [reader === "backup list" ? 0 : 1, 1];
          deepEqual(await exitCodes(reader, "status --strict"), expected, reader);
          Deno.writeFileSync(path, bytes);
        }
      }
      Deno.removeSync(log[0]);
      match(
        (await run(["backup", "verify"])).stderr,
        /kept backup \S+kept\/old cannot be restored/,
      );
      const drop = `backup expire --yes --drop-timeline ${timeline}/kept/old`;
      deepEqual(await exitCodes(drop, "status --strict", "backup verify"), [0, 0, 0]);
    }, { archive });
  });
});

Deno.test("backup verify repairs lost metadata, also without a cluster", async () => {
  await withFolder(async (archive) => {
    const lose = (): string[] => {
      const paths = filesIn(archive).filter((path) => /\/(config|point)\//.test(path));
      for (const path of paths) Deno.removeSync(path);
      return paths;
    };
    const check = async (run: RunVerb, options: string[]): Promise<void> => {
      const paths = lose();
      ok(paths.length >= 4);
      const { exitCode, stdout } = await run(["backup", "verify", ...options]);
      equal(exitCode, 0);
      match(stdout, /repaired \S+kept\/old\/point\/old/);
      deepEqual(paths.filter((path) => !filesIn(archive).includes(path)), []);
    };
    await withNode(async (run) => {
      await backUp(run);
      await run(["backup", "keep", "old"]);
      await run(["restore-point", "create", "before"]);
      await check(run, []);
      equal((await run(["status", "--strict"])).exitCode, 0);
    }, { archive });
    await check(cli, ["--from", archive]);
  });
});

Deno.test("damage in a shared archive fails only the cluster whose timeline has it", async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_findings_" });
  const [archive, dataDir] = [`${folder}/archive`, `${folder}/second`];
  try {
    // An empty node would refuse to found a cluster beside the first.
    await withNode(async (run) => void await run(["put", "k", "0"]), { dataDir });
    await withNode(async (first) => {
      const timeline = await backUp(first);
      await withNode(async (second) => {
        await second(["backup", "full"]);
        await second(["fencing", "dismiss"]);
        await untilHolds(async () => void await backUp(second));
        flipTables(`${archive}/${timeline}`);
        const { exitCode, stdout } = await second(["backup", "verify"]);
        equal(exitCode, 0);
        match(stdout, /in a timeline of another cluster\)\nnone of these findings is a threat/);
        equal((await second(["status", "--strict"])).exitCode, 0);
        await untilHolds(async () => equal((await first(["status", "--strict"])).exitCode, 1));
        equal((await first(["backup", "verify"])).exitCode, 1);

        flipTables(`${archive}/${timeline}`);
        equal((await first(["backup", "verify"])).exitCode, 0);
        equal((await first(["status", "--strict"])).exitCode, 0);
      }, { archive, dataDir });
    }, { archive });
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("a timeline that needs another key does not fail a cluster's verification", async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_findings_" });
  const settingsOf = (name: string): Record<string, string> => {
    const archiveKeyFile = `${folder}/${name}.key`;
    Deno.writeTextFileSync(archiveKeyFile, crypto.getRandomValues(new Uint8Array(32)).toHex());
    return { archive: `${folder}/${name}`, archiveKeyFile };
  };
  try {
    await withNode(async (run) => void await backUp(run), settingsOf("other"));
    await withNode(async (run) => {
      await backUp(run);
      cpSync(`${folder}/other`, `${folder}/own`, { recursive: true });
      const { exitCode, stdout, stderr } = await run(["backup", "verify"]);
      equal(exitCode, 0, stderr);
      match(stdout, /key.*in a timeline of another cluster/);
      equal((await run(["status", "--strict"])).exitCode, 0);
    }, settingsOf("own"));
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("backup verify --from says which findings have reached no cluster", async () => {
  await using bucket = new MockBucket();
  using _credentials = exportCredentials(environment);
  const { store } = openStore(bucket.url("Writer"), { environment: (name) => environment[name] });
  const verify = (policy: "Reader" | "Writer") =>
    cli(["backup", "verify", "--from", bucket.url(policy)], { environment });
  const log = async (): Promise<string[]> =>
    (await store.list("")).map(({ name }) => name).filter((name) => name.includes("/log/"));
  await withNode(async (run) => {
    await backUp(run);
    for (const _ of [1, 2, 3]) {
      await run(["put", "k", "3"]);
      await run(["archive", "check"]);
    }
    await store.delete((await log()).slice(-2)[0]);
    const readOnly = await verify("Reader");
    equal(readOnly.exitCode, 1);
    match(readOnly.stderr, /warning: the findings could not be recorded.*`ankylo backup verify`/);
    const { exitCode, stderr } = await verify("Writer");
    deepEqual([exitCode, stderr.includes("warning")], [1, false]);
    equal((await run(["status", "--strict"])).exitCode, 1);
    equal((await run(["backup", "verify"])).exitCode, 1);
  }, { archive: bucket.url("Writer") });
  // An open request saves the wait for the stopped cluster.
  await requestSurvey(store, timelineOf((await log())[0]));
  match((await verify("Writer")).stderr, /warning: no running cluster has responded.* timeline \d/);
});

Deno.test("a read-only command with --from tells the cluster in ANKYLO_URL", async () => {
  using _credentials = exportCredentials(environment);
  for (const isDeleted of [true, false]) {
    await using bucket = new MockBucket();
    const { store } = openStore(bucket.url("Writer"), { environment: (name) => environment[name] });
    await withNode(async (run) => {
      await backUp(run);
      for (const _ of [1, 2, 3]) {
        await run(["put", "k", "3"]);
        await run(["archive", "check"]);
      }
      const [{ name }] = (await store.list("")).filter(({ name }) => name.includes("/log/"))
        .slice(-2);
      await (isDeleted ? store.delete(name) : store.put(name, new Uint8Array(99)));
      const verify = ["backup", "verify", "--from", bucket.url("Reader")];
      equal((await cli(verify, { environment })).exitCode, 1);
      equal((await run(["status", "--strict"])).exitCode, 0);
      const { exitCode, stderr } = await run(verify, { environment });
      deepEqual([exitCode, stderr.includes("the cluster verifies it now")], [1, !isDeleted]);
      await untilHolds(async () => equal((await run(["status", "--strict"])).exitCode, 1));
    }, { archive: bucket.url("Writer") });
  }
});

Deno.test("a refused archive check fails the status, also after a restart, until one passes", async () => {
  await using bucket = new MockBucket();
  using _credentials = exportCredentials(environment);
  await withFolder(async (dataDir) => {
    const settings = { archive: bucket.url("Writer"), dataDir };
    const threat = /the last check failed: .*run `ankylo archive check`/;
    await withNode(async (run) => {
      await backUp(run);
      const grants = grantsOf("Writer");
      bucket.policies.set("Writer", grants.filter(([action]) => action !== "s3:DeleteObject"));
      equal((await run(["archive", "check"])).exitCode, 1);
      match((await run(["status"])).stdout, threat);
      bucket.policies.set("Writer", grants);
      equal((await run(["archive", "check", "--strict"])).exitCode, 0);
      equal((await run(["status", "--strict"])).exitCode, 0);
      bucket.policies.set("Writer", grants.filter(([action]) => action !== "s3:DeleteObject"));
      equal((await run(["archive", "check"])).exitCode, 1);
    }, settings);
    await withNode(async (run) => {
      equal((await run(["status", "--strict"])).exitCode, 1);
      await untilHolds(async () => match((await run(["status"])).stdout, threat));
    }, settings);
  });
});

Deno.test("status --strict passes right after a first start, and then a restore works", async () => {
  const archive = await Deno.makeTempDir({ prefix: "ankylo_findings_" });
  try {
    await withNode(async (run) => {
      equal((await run(["status", "--strict"])).exitCode, 0);
      equal((await cli(["restore", "--from", archive, "--to", "latest", "--dry-run"])).exitCode, 0);
    }, { archive });
  } finally {
    await Deno.remove(archive, { recursive: true });
  }
});

Deno.test("a command prints why its job waits", async () => {
  const states = [{ state: "running" }, { state: "running", waiting: "StorageFull" }];
  const answer = () =>
    Response.json({ id: "a-1", state: "failed", reason: "stopped", ...states.shift() });
  await withStub(answer, async (run) => {
    match((await run(["backup", "full"])).stderr, /^waiting: StorageFull\n/);
  });
});
