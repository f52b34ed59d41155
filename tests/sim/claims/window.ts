/**
 * The claim "restorable": `backup list` shows a time within its window and outside its gaps.
 *
 * A restore to that time must equal the history that the clients have recorded, unless the archive has damage that
 * nothing has read yet. Once a command has found damage, the status must not be green either, even after a restart.
 * `backup verify` must fail if a time is lost, and whenever it fails, the status must not be green.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { archivedKeys } from "../../../server/backup/restore/archived_keys.ts";
import { RecoveryTargets } from "../../../server/backup/restore/recovery_target.ts";
import { parseSegmentName } from "../../../storage/archive/segment.ts";
import { ArchiveError, withSelectedLogs } from "../../../storage/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { drawOne } from "../configuration/configuration.ts";
import { checkStatus, expectGreen } from "./green.ts";
import { type Entry, entryOf } from "./history.ts";
import { FalseClaimError, type Stage } from "./stage.ts";

/** Versions from `from` to `to`, inclusive. */
interface Span {
  readonly from: number;
  readonly to: number;
}

/** The restorable times of the primary, as it lists them. */
interface Window {
  readonly timeline: string;
  readonly spans: readonly Span[];
}

/** The age of the newest archived write at which the manual calls an archive late, and a margin. */
const lateMs = 60_000 + 5_000;

/** Restores a timeline, to its end if no version is given. Returns the error if the archive cannot do that. */
export async function restoreTo(
  stage: Stage,
  past: string,
  target?: number,
): Promise<{ readonly entries: Entry[]; readonly version: number } | ArchiveError> {
  try {
    const store = await withSelectedLogs(stage.store);
    const { timeline: { folder }, version } = await RecoveryTargets.find(
      { store, past },
      (targets) => targets.resolve(target),
    );
    const scratch = { disk: new MemoryDisk(), scratchDirectory: "/scratch" };
    const keys = archivedKeys({ store, folder, clock: stage.clock, ...scratch }, { to: version });
    return { entries: await Array.fromAsync(keys, entryOf), version };
  } catch (error) {
    if (error instanceof ArchiveError) return error;
    throw error;
  }
}

/** Restores to some times that the primary lists, which include `suspects`. Returns the window, if one is listed. */
export async function checkWindow(
  stage: Stage,
  suspects: readonly number[] = [],
): Promise<Window | undefined> {
  const { random, primary: { history } } = stage;
  const window = await listWindow(stage);
  if (window === undefined || window.spans.length === 0 || history === undefined) return window;
  const { from, to } = drawOne(random, window.spans);
  const written = history.acknowledged.flatMap(({ version }) => [version - 1, version]);
  const edges = [from, to, ...written.filter((version) => covers(window, version)).slice(-40)];
  const anyTime = from + Math.floor(random.fraction() * (to - from));
  for (const version of [anyTime, drawOne(random, edges), ...suspects]) {
    if (!covers(window, version)) continue;
    const restored = await restoreTo(stage, window.timeline, version);
    const [flaw] = restored instanceof ArchiveError
      ? [`fails: ${restored.message}`]
      : history.differences(restored.entries, version).map((text) => `differs: ${text}`);
    if (flaw !== undefined) {
      throw new FalseClaimError("restorable", `a restore to ${version} ${flaw}`);
    }
    stage.note("checked: restorable");
  }
  return window;
}

/** Deletes or corrupts an object of the window, lets a command find that, and puts the object back. */
export async function damageArchive(stage: Stage): Promise<void> {
  const { primary, primary: { site }, store, random, clock } = stage;
  for (let left = random.below(3); left > 0; left--) {
    await clock.sleep(random.below(2_000));
    await stage.command(`backup ${drawOne(random, ["full", "incremental"])}`);
  }
  await clock.sleep(2_500);
  await expectGreen(stage);
  const window = await checkWindow(stage);
  ok(window !== undefined, "A green cluster does not list its backups");
  const objects = (await store.list("")).flatMap(({ name }) => {
    const version = parseSegmentName(name)?.segment.to ?? 0;
    const isNewest = version >= (window.spans.at(-1)?.to ?? 0);
    return covers(window, version) && !isNewest ? { name, version } : [];
  });
  if (objects.length === 0) return;
  const kinds = Map.groupBy(objects, ({ name }) => name.includes("/backup/"));
  const { name, version } = drawOne(random, drawOne(random, [...kinds.values()]));
  const bytes = await store.get(name);
  ok(bytes !== undefined);
  const isDeleted = random.below(2) === 0;
  stage.note(isDeleted ? "deleted object" : "corrupt object", name);
  await (isDeleted ? store.delete(name) : store.put(name, bytes.map((byte) => byte ^ 1)));
  const suspects = [version - 1, version, version + 1].filter((one) => covers(window, one));
  const restores = await Promise.all(suspects.map((one) => restoreTo(stage, window.timeline, one)));
  const lost = suspects.filter((_, index) => restores[index] instanceof ArchiveError);

  const reader = isDeleted && random.below(2) === 0 ? "list" : "verify";
  const verified = reader === "verify" ? await stage.command("backup verify") : undefined;
  if (verified?.code === 0 && lost.length > 0) {
    throw new FalseClaimError("restorable", `${lost[0]} is lost\n${verified.text}`);
  }
  const hasFailed = verified?.text.includes("Archive verification failed") === true;
  const listed = await checkWindow(stage, suspects);
  const threat = `\`backup ${reader}\` has run since ${name} was damaged, and ${lost[0]} is lost`;
  if (hasFailed || (lost.length > 0 && listed !== undefined)) {
    primary.threats.add(threat);
    stage.note("checked: damage that was read");
  }
  await checkStatus(stage, primary);
  if (random.below(2) === 0) {
    await site.restart(0, random.below(2) === 0 ? site.names : [drawOne(random, site.names)]);
    for (const pauseMs of [0, 1_000, 4_000]) {
      await clock.sleep(pauseMs);
      await checkStatus(stage, primary);
    }
    await checkWindow(stage, suspects);
  }
  primary.threats.delete(threat);
  await store.put(name, bytes);
  await stage.sites.until(async () => {
    await clock.sleep(2_000);
    return (await stage.command("backup verify")).code === 0;
  });
}

/** Cuts the primary off from its archive until the status must report that. */
export async function cutArchiveForLong(stage: Stage): Promise<void> {
  const { primary, primary: { site }, clock, random } = stage;
  const threat = `no write has been archived for ${lateMs} ms`;
  site.archiveFault = drawOne(random, ["failing", "unmounted"] as const);
  await stage.sites.until(() => stage.writers.write(primary));
  await clock.sleep(lateMs);
  primary.threats.add(threat);
  await checkStatus(stage, primary);
  primary.threats.delete(threat);
  site.archiveFault = undefined;
}

async function listWindow(stage: Stage): Promise<Window | undefined> {
  if (stage.primary.serving.length === 0) return undefined;
  const { code, stdout } = await stage.command("backup list --output json");
  if (code !== 0) return undefined;
  const { past: timeline, from, to, gaps } = JSON.parse(stdout);
  if (from === null) return { timeline, spans: [] };
  const inner = gaps.flatMap((gap: { from: string; to: string }) => [gap.from, gap.to]);
  const bounds = [from, ...inner, to].map(versionOf);
  const spans = Array.from(
    { length: bounds.length / 2 },
    (_, index) => ({ from: bounds[2 * index], to: bounds[2 * index + 1] }),
  );
  return { timeline, spans };
}

/** Converts a time with microseconds, as commands print it. */
export function versionOf(time: string): number {
  return Number(Temporal.Instant.from(time).epochNanoseconds / 1_000n);
}

function covers({ spans }: Window, version: number): boolean {
  return spans.some(({ from, to }) => from <= version && version <= to);
}
