/**
 * The claim "complete": a stopping node logs `archive_complete`, or all nodes stop without a doubt about the archive.
 *
 * The archive must then have every write that was acknowledged before the stop. If the stop ends the quorum of a
 * group, that includes the writes during it.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { ArchiveError } from "../../../storage/mod.ts";
import { drawOne, drawSome } from "../configuration/configuration.ts";
import { archiveUrl } from "../switchover/sites.ts";
import { expectGreen } from "./green.ts";
import { newestVersion } from "./history.ts";
import { groupsOf, hasQuorum } from "./redundancy.ts";
import { FalseClaimError, type Stage } from "./stage.ts";
import { restoreTo } from "./window.ts";

/** The time in which a stopping node finishes its requests. */
const drainMs = 20;

/** Stops the primary's nodes, in turn or together, perhaps while its archive is behind. Then starts them again. */
export async function stopCleanly(stage: Stage): Promise<void> {
  const { primary, primary: { site }, writers, random, clock } = stage;
  await expectGreen(stage);
  await site.backedUp();
  const { timeline, history } = primary;
  ok(timeline !== undefined && history !== undefined);
  await obstruct(stage);

  const check = async (claim: string, count: number): Promise<void> => {
    const needed = newestVersion(history.acknowledged.slice(0, count));
    const restored = await restoreTo(stage, timeline);
    const [flaw] = restored instanceof ArchiveError
      ? [`the restore fails: ${restored.message}`]
      : restored.version < needed
      ? [`the archive ends at ${restored.version}, before the acknowledged write ${needed}`]
      : history.differences(restored.entries, restored.version);
    if (flaw !== undefined) throw new FalseClaimError("complete", `${claim}, but ${flaw}`);
    stage.note("checked: complete");
  };
  const confirmed = new Set<string>();
  site.onLog = (name, event) => event === "archive_complete" && confirmed.add(name);
  const isTogether = random.below(3) === 0;
  let isInDoubt = false;
  const stop = async (name: string): Promise<void> => {
    await clock.sleep(random.below(drawOne(random, [5, 500])));
    const node = site.members.get(name)?.node;
    ok(node !== undefined);
    writers.start(primary);
    primary.stopping.add(name);
    await clock.sleep(drainMs);
    const countBefore = history.acknowledged.length;
    writers.start(primary);
    await node.close();
    site.kill(name);
    isInDoubt ||= node.isArchiveInDoubt;
    if (!confirmed.has(name)) return;
    const isLast = !isTogether && !groupsOf(site).every((group) => hasQuorum(group));
    await check(`${name} logged archive_complete`, isLast ? Infinity : countBefore);
  };
  const names = drawSome(random, primary.serving, primary.serving.length);
  // A witness has no data to look at, so it relies most on what the others tell it.
  const holdsData = (name: string): number => Number(primary.dataNodes.includes(name));
  if (random.below(2) === 0) names.sort((left, right) => holdsData(left) - holdsData(right));
  if (isTogether) await Promise.all(names.map(stop));
  else for (const name of names) await stop(name);
  if (isInDoubt) stage.note("stop with a doubt");
  else await check("no node has reported a doubt", Infinity);

  [site.onLog, site.archiveFault] = [undefined, undefined];
  primary.stopping.clear();
  await site.restart(0);
}

/** Mostly keeps the next writes from the archive, and waits for some. */
async function obstruct(stage: Stage): Promise<void> {
  const { primary, primary: { site }, random, clock } = stage;
  const obstacle = drawOne(random, ["crashed archiver", "crashed archiver", "cut archive", ""]);
  const archiver = site.members.values().find(({ node }) => node.archives.status(archiveUrl));
  if (obstacle === "") return;
  if (obstacle === "cut archive" || site.names.length < 3) site.archiveFault = "failing";
  else if (archiver !== undefined) site.kill(archiver.name);
  stage.note(`stop with a ${site.archiveFault ? "cut archive" : obstacle}`);
  for (let left = 10; left > 0 && !await stage.writers.write(primary); left--) {
    await clock.sleep(500);
  }
}
