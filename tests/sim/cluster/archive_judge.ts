/**
 * Restores from the archive of a simulated cluster, once it is well again, and holds what comes back against what
 * clients have seen.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { listTimelineRecords } from "../../../storage/archive/timeline.ts";
import { type Segment, segmentsIn } from "../../../storage/archive/segment.ts";
import { restorableSpansOf, type Span } from "../../../storage/archive/restorable_spans.ts";
import { restoredState, type RestoredValue } from "../../support/restored_state.ts";
import { ringPrefix, whyNoRing } from "../shards/ring.ts";
import { accountKeys, type ClusterStage, setPrefix, sleep } from "./cluster_clients.ts";
import {
  archiverOf,
  archiveTarget,
  readState,
  runJob,
  type SeenState,
  type SimArchive,
} from "./sim_archive.ts";

/** Restores of a run beside that of its end. */
const restoreCountMax = 8;
/** After a start of all nodes the archiver watches for 70 s, and compares for a minute. */
const readyMsMax = 240_000;
/** Events that a cluster remembers. */
const eventCountMax = 1_000;

/** Restores to many versions. Returns how many. @throws where anything is not as it was. */
export async function judgeArchive(stage: ClusterStage, archive: SimArchive): Promise<number> {
  const { store } = archive;
  store.calm();
  const last = await endOfLog(stage, archive);
  const names = (await store.list("")).map(({ name }) => name);
  let restoredCount = 0;
  const all = await listTimelineRecords(store);
  ok(all.length > 0, "The archive has no past");
  for (const { name } of all) {
    const folder = `${name}/`;
    const segments = segmentsIn(names.filter((one) => one.startsWith(folder)));
    const reach = restorableSpansOf(segments);
    const isIn = (version: number) =>
      reach.some(({ from, to }) => from <= version && version <= to);
    for (const to of drawVersions(stage, archive, reach)) {
      const { values, reached, leftOut } = await restoredState({ ...archive, folder }, to);
      if (reached < to) {
        ok(archive.isLossy, `${name} leads to ${reached}, and not to ${to}: ${leftOut}`);
        continue;
      }
      restoredCount++;
      judgeState(values, to, { last, seen: archive.seen });
    }
    if (name !== last.past) continue;
    const isPromised = isIn(last.version) || archive.isLossy;
    ok(isPromised, `${name} leads to ${JSON.stringify(reach)}, and not to ${last.version}`);
    // Of what is given up, some pieces may be left.
    if (!archive.isExpiring) judgeHoles(stage, segments, reach);
  }
  return restoredCount;
}

/** Has all archived, with a full backup behind it. Returns the last state, and its past. */
async function endOfLog(
  stage: ClusterStage,
  archive: SimArchive,
): Promise<SeenState & { readonly past: string }> {
  const { scheduler } = stage;
  let backedUp: string | undefined;
  for (const endMs = scheduler.nowMs + readyMsMax; scheduler.nowMs < endMs;) {
    await sleep(stage, 200);
    const member = archiverOf(stage);
    const status = member?.node?.archives.status(archiveTarget);
    if (member?.node === undefined || status?.phase !== "shipping") continue;
    if (!status.isProtected) {
      // The first backup of a past is made by itself.
      const { past } = status.state;
      // A request joins a running backup, of which a lossy store may already have dropped tables.
      const mayLackTables = archive.isLossy && status.job?.kind === "full";
      if (backedUp !== past && await runJob(stage, "full") && !mayLackTables) backedUp = past;
      continue;
    }
    const last = await readState(stage, archive, member);
    if (last === undefined) continue;
    const options = { version: last.version, ...member.deadline(20_000) };
    const archived = await member.node.archives.archived(archiveTarget, options)
      .catch(() => undefined);
    const { state, isProtected } = member.node?.archives.status(archiveTarget) ?? {};
    if (archived !== undefined && isProtected === true && state !== undefined) {
      return { ...last, past: state.past };
    }
  }
  const status = archiverOf(stage)?.node?.archives.status(archiveTarget);
  throw new Error(`The archive does not get on: ${JSON.stringify(status)}`);
}

/** Draws versions that can be had: some that were seen, ends of spans, and others. */
function drawVersions(
  { random }: ClusterStage,
  { seen }: SimArchive,
  reach: readonly Span[],
): Set<number> {
  const isIn = (version: number) => reach.some(({ from, to }) => from <= version && version <= to);
  const wanted = [
    ...seen.map(({ version }) => version).filter(isIn),
    ...reach.flatMap(({ from, to }) => [from, to, from + random.below(to - from + 1)]),
  ];
  const drawn = new Set<number>();
  for (let count = 0; count < restoreCountMax && wanted.length > 0; count++) {
    drawn.add(wanted[random.below(wanted.length)]);
  }
  return drawn;
}

/** Checks a restored state: it must be the one that was seen, and whole at any version. */
function judgeState(
  values: ReadonlyMap<string, RestoredValue>,
  to: number,
  { last, seen }: { readonly last: SeenState; readonly seen: readonly SeenState[] },
): void {
  for (const state of seen) {
    if (state.version !== to) continue;
    const have = [...values].map(([key, { version, bytes }]) =>
      `${key} ${version} ${crc32(bytes)}`
    );
    const want = [...state.entries].map(([key, text]) => `${key} ${text}`);
    const missing = want.filter((line) => !have.includes(line));
    const strange = have.filter((line) => !want.includes(line));
    const isSame = missing.length + strange.length === 0;
    ok(isSame, `At ${to}, ${missing.slice(0, 3)} are missing, ${strange.slice(0, 3)} are strange`);
  }
  // Nobody deletes or changes what is in the set.
  const lines = (state: Iterable<readonly [string, number]>) =>
    [...state].filter(([key, version]) => key.startsWith(setPrefix) && version <= to)
      .map(([key, version]) => `${key} ${version}`).sort().join("\n");
  const versions = [...last.entries].map(([key, text]) => [key, Number.parseInt(text)] as const);
  equal(lines([...values].map(([key, { version }]) => [key, version])), lines(versions));
  const sum = accountKeys.reduce((sum, key) => sum + Number(textOf(values.get(key)) || 0), 0);
  equal(sum, 0, `The accounts at ${to}`);
  const ring = [...values].filter(([key]) => key.startsWith(ringPrefix))
    .map(([key, value]) => ({ key, text: textOf(value) }));
  const wrong = ring.length === 0 ? undefined : whyNoRing([{ version: to, entries: ring }]);
  equal(wrong, undefined);
}

function textOf(value: RestoredValue | undefined): string {
  return new TextDecoder().decode(value?.bytes);
}

/** Each hole in the log must have been declared. */
function judgeHoles(
  stage: ClusterStage,
  segments: readonly Segment[],
  reach: readonly Span[],
): void {
  const log = segments.filter(({ job }) => job === undefined)
    .sort((left, right) => left.from - right.from);
  const holes: Span[] = [];
  let end = log.at(0)?.from ?? 0;
  for (const { from, to } of log) {
    if (from > end) holes.push({ from: end, to: from });
    end = Math.max(end, to);
  }
  const events = archiverOf(stage)?.node?.cluster.events({ limit: eventCountMax }) ?? [];
  // The cluster has forgotten those before.
  if (events.length === eventCountMax) return;
  const gaps = events.filter(({ kind }) => kind === "archive_gap");
  ok(
    holes.length <= gaps.length,
    `The log has more holes than declared gaps: ${JSON.stringify({ holes, gaps, reach })}`,
  );
}
