/**
 * The recovery from a versioned bucket whose objects were deleted or overwritten. The gate runs it against a mock, and
 * the sweep against MinIO.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match } from "node:assert/strict";
import { openStore } from "../../server/object_stores/open_store.ts";
import { untilHolds } from "../cluster/cluster_life.ts";
import { cli, type CliOutcome, type RunVerb, withNode } from "../server/cli/harness.ts";
import { exportCredentials } from "../support/s3_policies.ts";
import { withFolder } from "../support/temporary_folder.ts";

/** An archive's URL, and credentials for it. */
export interface BucketAccess {
  readonly url: string;
  readonly environment: Readonly<Record<string, string>>;
}

/** An empty archive in a versioned bucket. */
export interface VersionedArchive {
  /** Has the manual's policy "Writer". */
  readonly writer: BucketAccess;
  /** Has the policy "Version reader". */
  readonly reader: BucketAccess;
  /** Has both. */
  readonly owner: BucketAccess;
  /** Returns a value that differs after any write or deletion. */
  state(): unknown;
}

/** What the nodes' credentials can do to every object. */
export const damages = ["deleted", "overwritten"] as const;

const accessToken = "the-token-of-this-test-0123456789";
const asAdmin = { environment: { ANKYLO_TOKEN: accessToken } };

/** Asserts that a command has succeeded, and returns its output. */
export async function passes(running: Promise<CliOutcome>): Promise<string> {
  const { exitCode, stdout, stderr } = await running;
  equal(exitCode, 0, stdout + stderr);
  return stdout;
}

/** The commands of docs/runbooks/restore.md. */
const runbook = {
  verify: 'ankylo backup verify --from s3://bucket/shop --archive-as-of "yesterday 14:05"',
  list: 'ankylo backup list --from s3://bucket/shop --archive-as-of "yesterday 14:05"',
  restore:
    'ankylo restore --from s3://bucket/shop --archive-as-of "yesterday 14:05" --to latest --data-dir /var/lib/ankylo',
};

/** Damages an archive, restores it as of an earlier time, and lets the restored cluster archive to it again. */
export async function checkRecovery(
  { writer, reader, owner, state }: VersionedArchive,
  damage: typeof damages[number],
): Promise<void> {
  using _credentials = exportCredentials(writer.environment);
  await withFolder(async (folder) => {
    // One of the two runs is encrypted.
    const archiveKeyFile = damage === "deleted" ? `${folder}/key` : undefined;
    Deno.writeTextFileSync(`${folder}/key`, "1".repeat(64), { mode: 0o600 });
    const keys = archiveKeyFile === undefined ? [] : ["--key-file", archiveKeyFile];
    const settings = { archive: writer.url, accessToken, ...archiveKeyFile && { archiveKeyFile } };
    const asOf = await fillArchive(settings);
    const { store } = openStore(writer.url, { environment: (name) => writer.environment[name] });
    for (const { name } of await store.list("")) {
      await (damage === "deleted" ? store.delete(name) : store.put(name, new Uint8Array(99)));
    }
    const current = (...args: string[]): Promise<CliOutcome> =>
      cli([...args, "--from", writer.url, ...keys], writer);
    const dataDir = `${folder}/restored`;
    const restore = ["restore", "--to", "latest", "--data-dir", dataDir];
    const failed = await current(...restore);
    equal(failed.exitCode, 1);
    if (damage === "deleted") match(failed.stderr, /not_covered.*--archive-as-of/);

    const before = await state();
    const source = ["--archive-as-of", asOf, ...keys];
    const fromRunbook = (
      line: string,
      access: BucketAccess,
      ...more: string[]
    ): Promise<CliOutcome> => {
      const words: Record<string, string> = {
        "s3://bucket/shop": access.url,
        '"yesterday 14:05"': asOf,
        "/var/lib/ankylo": dataDir,
      };
      const [, ...args] = line.match(/"[^"]*"|\S+/g) ?? [];
      return cli([...args.map((word) => words[word] ?? word), ...keys, ...more], access);
    };
    for (const access of [reader, owner]) await passes(fromRunbook(runbook.verify, access));
    const earlier = (...args: string[]): Promise<CliOutcome> =>
      cli([...args, "--from", reader.url, ...source], reader);
    const { backups } = JSON.parse(
      await passes(fromRunbook(runbook.list, reader, "--output", "json")),
    );
    match(await passes(earlier("backup", "info", backups[0].name)), /full/);
    match(await passes(earlier("backup", "--output", "table")), /ankylo restore .*--archive-as-of/);
    const { exitCode, stderr } = await fromRunbook(runbook.restore, reader, "--with-tokens");
    equal(exitCode, 0, stderr);
    match(stderr, /overwriting of [1-9]\d* objects, and [1-9]\d* newer objects/);
    match(stderr, /API tokens (revoked, rotated|rotated, revoked): revoked or replaced since/);
    doesNotMatch(stderr, /warning/);
    deepEqual(await state(), before);

    {
      using _owner = exportCredentials(owner.environment);
      await withNode(async (run) => {
        const environment = { ...owner.environment, ...asAdmin.environment };
        const whole = ["restore", "--to", "latest", "--with-tokens", "--from", owner.url];
        await passes(run([...whole, ...source], { environment }));
        equal((await asking(run)("get", "k")).trim(), "2");
        const tokens = await asking(run)("token", "list");
        deepEqual(tokens.match(/kept|revoked|rotated/g), ["kept"]);
      }, { accessToken, ...archiveKeyFile && { archiveKeyFile } });
      deepEqual(await state(), before);
    }

    await withNode(async (run, { url }) => {
      const ask = asking(run);
      equal((await ask("get", "k")).trim(), "2");
      match(await ask("token", "list"), /kept/);
      await ask("put", "k", "4");
      const environment = { ...reader.environment, ...asAdmin.environment, ANKYLO_URL: url };
      const live = ["restore", "--to", "latest", "--key", "k", "--yes", "--from", reader.url];
      await passes(cli([...live, ...source], { environment }));
      equal((await ask("get", "k")).trim(), "2");
      await ask("put", "k", "5");
      await ask("backup", "full");
      await untilHolds(async () => void await ask("status", "--strict"));
    }, { ...settings, dataDir });
    await passes(current("restore", "--to", "latest", "--data-dir", `${folder}/again`));
    await withNode(async (run) => equal((await passes(run(["get", "k"]))).trim(), "5"), {
      dataDir: `${folder}/again`,
    });
  });
}

/** Runs a cluster, and returns a time at which its archive had k = 2 and three valid tokens. */
async function fillArchive(settings: Readonly<Record<string, string>>): Promise<string> {
  let asOf = "";
  await withNode(async (run) => {
    const ask = asking(run);
    for (const name of ["kept", "revoked", "rotated"]) {
      await ask("token", "create", name, "--write", "shop/");
    }
    await ask("put", "k", "1");
    await ask("backup", "full");
    await ask("put", "k", "2");
    await ask("archive", "check");
    asOf = new Date().toISOString();
    await ask("token", "revoke", "revoked");
    await ask("token", "rotate", "rotated");
    await ask("put", "k", "3");
    await ask("archive", "check");
  }, settings);
  return asOf;
}

function asking(run: RunVerb): (...args: string[]) => Promise<string> {
  return (...args) => passes(run(args, asAdmin));
}
