/**
 * A country that is deleted by mistake, and comes back: `deno run -A tests/datasets/cities_recovery.ts`.
 *
 *  1. Imports places into a node with an archive, and writes some of them again.
 *  2. Deletes a country. Others go on writing elsewhere.
 *  3. Finds the first delete in the archived log, and brings the country back as it was just before.
 *  4. Compares everything: the country is as it was, and nothing else has changed.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { parseVersionstamp, versionstampText } from "../../server/formats/times.ts";
import { runCommand } from "../support/command_process.ts";
import { ServerProcess } from "../support/server_process.ts";
import { Api, inPieces, setOperation } from "./api.ts";
import { type Place, places } from "./places.ts";

/** Options of the job. */
export interface RecoveryOptions {
  /** An empty folder. */
  readonly dataDirectory: string;
  /** Number of places (default all). */
  readonly placeCountMax?: number;
  /** Is told of every step done. */
  onStep(text: string): void;
}

/** Figures for the caller to print. */
export interface RecoveryReport {
  readonly placeCount: number;
  readonly country: string;
  readonly deletedCount: number;
}

const batchCount = 1_000;
const pageCount = 5_000;

/** Runs the whole job. @throws AssertionError at the first difference. */
export async function runRecovery(options: RecoveryOptions): Promise<RecoveryReport> {
  const { dataDirectory, placeCountMax, onStep } = options;
  const archive = `file://${dataDirectory}/archive`;
  const server = await ServerProcess.start({
    dataDirectory,
    arguments: [
      ...["--data-dir", `${dataDirectory}/node`],
      ...["--archive", archive, "--archive-every", "100ms"],
    ],
  });
  try {
    const api = new Api(server);
    const truth = new Map<string, unknown>();
    const write = async (list: readonly Place[]) => {
      await inPieces(list, {
        sizeOfPiece: batchCount,
        workerCount: 4,
        work: async (piece) => void await api.batch(piece.map(setOperation)),
      });
      for (const { key, value } of list) truth.set(key, value);
    };
    const all = places(1, placeCountMax);
    await write(all);
    await write(places(2, placeCountMax).filter((_, index) => index % 7 === 0));
    // The log is archived from when the archive begins, which may be later than the first writes.
    await protectedNow(api, "imported");
    onStep(`imported ${all.length} places, and wrote some of them again`);

    const countries = [...Map.groupBy(all, ({ country }) => country)];
    const [country, list] = countries.reduce((most, one) =>
      one[1].length > most[1].length ? one : most
    );
    await runCommand("del", "--prefix", `city/${country}/`, "--yes", "--url", server.url);
    equal((await api.list(`city/${country}/`, { limit: pageCount })).length, 0);
    await write(
      places(3, placeCountMax).filter((place) => place.country !== country).slice(0, 500),
    );
    onStep(`deleted ${list.length} places of ${country}, and went on writing`);

    await protectedNow(api, "deleted");
    const found = await runCommand(
      ...["archive", "find", "--prefix", `city/${country}/`, "--op", "delete"],
      ...["--limit", "100000", "--from", archive, "-o", "json"],
    );
    const deletes = found.trim().split("\n").map((line) => JSON.parse(line));
    equal(deletes.length, list.length);
    const versions = deletes.map(({ versionstamp }) => parseVersionstamp(versionstamp) ?? 0);
    const before = versionstampText(Math.min(...versions) - 1);
    onStep("found the first delete");

    await runCommand(
      ...["restore", "--prefix", `city/${country}/`, "--to", before],
      ...["--from", archive, "--url", server.url, "--yes"],
    );
    const now = new Map(
      (await api.list("", { limit: pageCount })).map(({ key, value }) => [key, value]),
    );
    equal(now.size, truth.size);
    for (const [key, value] of truth) deepEqual(now.get(key), value, key);
    onStep("the country is back, and all else as it was");
    equal(await server.stop(), 0, "the exit code after SIGTERM");
    return { placeCount: all.length, country, deletedCount: list.length };
  } finally {
    await server.kill();
  }
}

/** Resolves once the archive has a full backup, and all that was written until now. */
async function protectedNow(api: Api, name: string): Promise<void> {
  for (let attempt = 1;; attempt++) {
    // An attempt without an answer may have used its name.
    const path = `/v1/admin/restore-points?name=${name}-${attempt}`;
    const { status, body } = await api.send("POST", path);
    if (status === 200) return;
    // On a busy machine the archive may need longer than a request has.
    ok(status < 500 || status === 503 || status === 504, body);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

if (import.meta.main) {
  const dataDirectory = Deno.makeTempDirSync({ prefix: "ankylo_recovery_" });
  const started = performance.now();
  const print = (text: string) => {
    const seconds = ((performance.now() - started) / 1_000).toFixed(1);
    Deno.stdout.writeSync(new TextEncoder().encode(`${seconds.padStart(6)} s  ${text}\n`));
  };
  try {
    const placeCountMax = Number(Deno.args[0] ?? Infinity);
    const report = await runRecovery({ dataDirectory, placeCountMax, onStep: print });
    print(JSON.stringify(report));
  } finally {
    Deno.removeSync(dataDirectory, { recursive: true });
  }
}
