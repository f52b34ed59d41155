/**
 * The claim "safe": the `--dry-run` of `remove` or `drain` names every node and zone that the cluster could no longer
 * lose. No other may appear at any step of the change, nor when a removed node is stopped as the command returns.
 *
 * @module
 */
import { drawOne } from "../configuration/configuration.ts";
import type { SiteNodeOptions } from "../switchover/sites.ts";
import { acceptLayout, checkStatus, expectGreen } from "./green.ts";
import { failurePoints, groupsOf, hasQuorum, memberNames } from "./redundancy.ts";
import { FalseClaimError, type Stage } from "./stage.ts";

/** Shorter than any step, each of which needs a round trip. */
const lookMs = 2;
/** How long a change is watched after its command has returned. */
const aftermathMs = 1_500;

/** Removes a node, which runs or has just crashed. The operator then replaces it, or accepts the smaller layout. */
export async function removeNode(
  stage: Stage,
  { isDead }: { readonly isDead: boolean },
): Promise<void> {
  const { primary, primary: { site }, random, clock } = stage;
  await expectGreen(stage);
  const name = drawOne(random, site.names);
  const isNeeded = isDead
    ? !groupsOf(site).every((group) => hasQuorum(group, [name]))
    : primary.dataNodes.every((other) => other === name);
  if (isNeeded) return await addNode(stage);
  if (isDead) {
    site.kill(name);
    await clock.sleep(drawOne(random, [0, 300, 5_000]));
  }
  const remove = async (): Promise<boolean> => {
    const others = primary.serving.filter((other) => other !== name);
    if (others.length === 0) return false;
    const { code, text } = await stage.command(`remove ${name}`, others);
    if (code !== 0) return false;
    if (/keep the node running/.test(text)) await untilOutOfGroups(stage, name);
    site.retire(name);
    return true;
  };
  const isDone = random.below(4) === 0
    ? await duringFault(stage, remove)
    : await previewed(stage, `remove ${name}`, remove);
  if (!isDone && !await finishRemoval(stage, name, remove)) return;
  stage.note(isDead ? "removal of a dead node" : "removal of a live node");
  await checkStatus(stage, primary);
  await clock.sleep(random.below(3_000));
  await checkStatus(stage, primary);
  const { size, peak } = primary;
  const isSmaller = size.voterCount < 3 || size.zoneCount < peak.zoneCount ||
    size.dataCount < stage.plan.replicaCount;
  if (random.below(2) === 0) await addNode(stage, stage.settings.get(name));
  else if (isSmaller) await acceptLayout(stage);
}

/** Moves the replicas off a node, and allows them back. */
export async function drainNode(stage: Stage): Promise<void> {
  await expectGreen(stage);
  const name = drawOne(stage.random, stage.primary.dataNodes);
  const words = `drain ${name} --shards`;
  await previewed(stage, words, async () => (await stage.command(words)).code === 0);
  await stage.command(`drain ${name} --undo`);
}

/** Joins a node, by default a data node in a zone that is in use. */
export async function addNode(stage: Stage, like?: SiteNodeOptions): Promise<void> {
  const { primary, primary: { site }, random, settings } = stage;
  const name = `new${settings.size}`;
  settings.set(name, like ?? { zone: settings.get(drawOne(random, site.names))?.zone });
  stage.note("new node", name);
  const joining = site.join(name, drawOne(random, primary.serving));
  await checkStatus(stage, primary);
  await joining;
  await checkStatus(stage, primary);
  await stage.sites.until(() => memberNames(site).includes(name));
  await stage.clock.sleep(2_000);
  // A later removal has ended the acceptance of failure points that this node brings back.
  if (primary.acceptedPoints.size > 0) await acceptLayout(stage);
  await expectGreen(stage);
  primary.noteSize();
}

/** Makes a change after its dry run, and watches every step. Returns false if the change has failed. */
async function previewed(
  stage: Stage,
  words: string,
  change: () => Promise<boolean>,
): Promise<boolean> {
  const { primary, primary: { site }, clock } = stage;
  const preview = await stage.command(`${words} --dry-run`);
  if (preview.code !== 0) return await change();
  const domains = new Map([...primary.machines, ...primary.zones]);
  const before = groupsOf(site);
  const known = failurePoints(before, domains);
  const working = before.filter((group) => hasQuorum(group)).map(({ name }) => name);
  let endMs = Infinity;
  const changing = change().finally(() => endMs = clock.monotonicMs() + aftermathMs);
  const refute = (truth: string): never => {
    const when = endMs === Infinity ? "during" : "after";
    throw new FalseClaimError("safe", `${when} \`${words}\`, ${truth}\n${preview.text}`);
  };
  const watch = async (): Promise<void> => {
    for (; clock.monotonicMs() < endMs; await clock.sleep(lookMs)) {
      const groups = groupsOf(site);
      const stopped = groups.find((group) => working.includes(group.name) && !hasQuorum(group));
      if (stopped !== undefined) refute(`${stopped.name} has no quorum`);
      for (const [domain, group] of failurePoints(groups, domains)) {
        if (known.has(domain) || preview.text.includes(`losing ${domain} `)) continue;
        refute(`losing ${domain} would stop ${group}`);
      }
    }
  };
  const [isDone] = await Promise.all([changing, watch()]);
  stage.note(/no new single point/.test(preview.text) ? "checked: safe" : "checked: warnings");
  return isDone;
}

async function duringFault(stage: Stage, change: () => Promise<boolean>): Promise<boolean> {
  const faults = stage.faults();
  faults.strike();
  await stage.clock.sleep(stage.random.below(300));
  const isDone = await change();
  await faults.settle().catch((error) => {
    // The fault has tried to restart the removed node.
    if (!/was removed from the cluster/.test(`${error}`)) throw error;
  });
  const { site } = stage.primary;
  await stage.clock.sleep(1_000);
  for (const name of site.members.keys()) if (!site.names.includes(name)) site.kill(name);
  return isDone;
}

/** Repeats a failed removal. Returns false if the node remains a member, and then runs. */
export async function finishRemoval(
  stage: Stage,
  name: string,
  remove: () => Promise<boolean>,
): Promise<boolean> {
  const { site } = stage.primary;
  for (let left = 3; left > 0; left--) {
    await stage.clock.sleep(3_000);
    if (!memberNames(site).includes(name)) {
      await untilOutOfGroups(stage, name);
      site.retire(name);
      return true;
    }
    if (await remove()) return true;
  }
  stage.note("refused removal");
  if (!site.members.has(name)) await site.start(name);
  return false;
}

async function untilOutOfGroups({ sites, primary: { site } }: Stage, name: string): Promise<void> {
  await sites.until(() =>
    groupsOf(site).every(({ membership, holders }) =>
      [...membership?.voters ?? [], ...membership?.votersOutgoing ?? []]
        .every((nodeId) => holders.get(nodeId) !== name)
    )
  );
}
