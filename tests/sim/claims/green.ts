/**
 * The claim "green": `status --strict` exits with 0.
 *
 * The configured number of copies must then exist, the layout must survive the losses that it is meant to, and no
 * known threat may be left out. Conversely, a healthy cluster must become green.
 *
 * @module
 */
import { isBaseBackup, listHistory, readHistory } from "../../../storage/mod.ts";
import { drawOne } from "../configuration/configuration.ts";
import type { Cluster } from "./cluster.ts";
import { copyCount, failurePoints, groupsOf, hasQuorum } from "./redundancy.ts";
import { FalseClaimError, type Stage } from "./stage.ts";
import type { CommandResult } from "./terminal.ts";

/** The time after the last fault in which a healthy cluster must be green. */
export const greenMsMax = 120_000;
/** The time in which a cluster must accept writes again after a loss that it tolerates. */
const failoverMsMax = 30_000;

/** Runs `status --strict` at a random node. A flaw counts if it exists both before and after the command. */
export async function checkStatus(stage: Stage, cluster: Cluster): Promise<CommandResult> {
  const before = flawsOf(stage, cluster);
  const { timeline } = cluster;
  const result = await stage.command("status --strict", cluster.serving);
  const lasting = flawsOf(stage, cluster).filter((flaw) => before.includes(flaw));
  if (result.code === 0 && lasting.length > 0) {
    throw new FalseClaimError("green", `${lasting.join("; ")}\n${result.text}`);
  }
  if (result.code === 0 && !await hasHadBackup(stage, cluster, timeline)) {
    throw new FalseClaimError("green", `nothing can be restored from ${timeline}\n${result.text}`);
  }
  if (result.code === 0) stage.note("checked: green");
  else if (lasting.length > 0) stage.note("checked: not green with a flaw");
  return result;
}

/** Checks the status of random clusters until the run ends. */
export async function monitorStatus(stage: Stage): Promise<never> {
  const random = stage.random.fork("monitor");
  for (;;) {
    await stage.clock.sleep(random.below(drawOne(random, [500, 8_000])));
    const running = stage.clusters.filter(({ serving }) => serving.length > 0);
    if (running.length > 0) await checkStatus(stage, drawOne(random, running));
  }
}

/** Waits until a cluster without faults is green. The operator first accepts a failure point that no placement avoids. */
export async function expectGreen(stage: Stage, cluster: Cluster = stage.primary): Promise<void> {
  const { clock, settings } = stage;
  // The status rightly asks for `--archive` on every data node.
  if (cluster.dataNodes.some((name) => settings.get(name)?.isArchiving === false)) return;
  const crowded = indispensableZone(stage, cluster);
  if (crowded !== undefined && !cluster.acceptedPoints.has(crowded)) await acceptLayout(stage);
  const startMs = clock.monotonicMs();
  for (let pauseMs = 250;; pauseMs = Math.min(2 * pauseMs, 5_000)) {
    const isLast = clock.monotonicMs() - startMs >= greenMsMax;
    const { code, text } = await checkStatus(stage, cluster);
    if (code === 0) return;
    if (isLast) throw new FalseClaimError("becomes green", `after ${greenMsMax} ms\n${text}`);
    await clock.sleep(pauseMs);
  }
}

/** Takes the claim at its word: cuts the power of a node or a zone of a green cluster, which must go on. */
export async function loseDomain(stage: Stage): Promise<void> {
  const { primary, primary: { site }, clock } = stage;
  await expectGreen(stage);
  const domains = [...dispensableDomains(stage, primary)];
  if (domains.length === 0 || (await checkStatus(stage, primary)).code !== 0) return;
  const [domain, nodes] = drawOne(stage.random, domains);
  stage.note(`checked: loss of a ${domain.split(" ")[0]}`, domain);
  for (const name of nodes) site.kill(name);
  const endMs = clock.monotonicMs() + failoverMsMax;
  // A scan needs every shard.
  const works = async (): Promise<boolean> =>
    await stage.writers.write(primary) &&
    (await stage.command("list --count", primary.serving)).code === 0;
  while (!await works()) {
    if (clock.monotonicMs() > endMs) {
      throw new FalseClaimError("green", `losing ${domain} stopped it`);
    }
    await clock.sleep(500);
  }
  await checkStatus(stage, primary);
  await site.restart(0, nodes);
}

/** Tells the primary that its present size is intended. */
export async function acceptLayout(stage: Stage): Promise<void> {
  const { primary } = stage;
  await checkStatus(stage, primary);
  primary.peak = primary.size;
  const domains = new Map([...primary.machines, ...primary.zones]);
  primary.acceptedPoints = new Set(failurePoints(groupsOf(primary.site), domains).keys());
  const { code, text } = await stage.command("cluster-settings --accept-layout");
  if (code !== 0) {
    throw new FalseClaimError("becomes green", `the layout cannot be accepted\n${text}`);
  }
  stage.note("accepted layout");
}

/** Returns the nodes and zones whose loss the layout of a cluster is meant to survive. */
function dispensableDomains({ plan }: Stage, cluster: Cluster): Map<string, string[]> {
  const { machines, zones, peak: { voterCount, zoneCount } } = cluster;
  if (plan.replicaCount < 3) return new Map();
  const domains = [...voterCount >= 3 ? machines : [], ...zoneCount >= 3 ? zones : []];
  return new Map(domains.filter(([domain]) => !cluster.acceptedPoints.has(domain)));
}

/** Returns the one of three or more zones that has half of the votes in every group of the configured size. */
function indispensableZone({ plan }: Stage, { zones, site }: Cluster): string | undefined {
  if (zones.size < 3) return undefined;
  return zones.entries().find(([, nodes]) => {
    const otherCount = site.names.length - nodes.length;
    return nodes.length >= otherCount && 2 * otherCount <= plan.replicaCount;
  })?.[0];
}

/** The timelines of each run that have had a full backup. Later damage counts only once something has read it. */
const backedUp = new WeakMap<Stage, Set<string>>();

/** Returns false if a cluster has written one timeline throughout a command, and its history has no full backup yet. */
async function hasHadBackup(stage: Stage, cluster: Cluster, timeline?: string): Promise<boolean> {
  const known = backedUp.getOrInsert(stage, new Set());
  if (timeline === undefined || timeline !== cluster.timeline || known.has(timeline)) return true;
  const { segments } = await listHistory(stage.store, await readHistory(stage.store, timeline));
  if (segments.some(isBaseBackup)) known.add(timeline);
  return known.has(timeline);
}

/** Returns the reasons why a cluster must not be green. */
function flawsOf(stage: Stage, cluster: Cluster): string[] {
  const groups = groupsOf(cluster.site);
  const copyCountMin = Math.min(stage.plan.replicaCount, cluster.peak.dataCount);
  return [
    ...groups.filter((group) => !hasQuorum(group)).map(({ name }) => `${name} has no quorum`),
    ...groups.filter((group) => !group.isMeta && copyCount(group) < copyCountMin)
      .map(({ name }) => `${name} has fewer than ${copyCountMin} copies`),
    ...failurePoints(groups, dispensableDomains(stage, cluster)).entries()
      .map(([domain, group]) => `losing ${domain} would stop ${group}`),
    ...cluster.threats,
  ];
}
