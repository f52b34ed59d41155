/**
 * A failover for each cause that `docs/reference/standbys.md` names under "Fencing", and the return of the old primary.
 *
 * A running primary accepts writes until it has read the promotion record. As the manual demands, the operator keeps
 * clients away from it for that time. Clients can always reach one that was down or had no majority.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { exported, isFenced, reportsRival } from "../../server/backup/fencing/failover.ts";
import { drawOne, drawSize, drawSome } from "../configuration/configuration.ts";
import type { Faults } from "./faults.ts";
import { archiveUrl, type Site } from "./sites.ts";
import type { Stage } from "./stage.ts";

/** Takes the primary out of service. Returns the function that ends the outage. */
type Outage = (stage: Stage) => () => unknown;

/** The manual allows a shorter interruption to go unnoticed. This includes the time to miss a leader. */
const noticedMs = 5_000;
/** The time in which a returning primary must act on the promotion record. */
const fencedMsMax = 20_000;
/** The time limit of the promotion route. */
const promotionMsMax = 60_000;

/** The forms of each cause. */
const causes = {
  "down": {
    "power cut": ({ primary }) => crash(primary, primary.names),
  },
  "suspended": {
    "stopped processes": ({ primary }) => freeze(primary, "pause"),
    "suspended machines": ({ primary }) => freeze(primary, "suspend"),
  },
  "without a majority": {
    "partition": (stage) => {
      for (const name of drawBlockingSet(stage)) stage.primary.hub.isolate(name);
      return () => stage.primary.hub.heal();
    },
    "crashed majority": (stage) => crash(stage.primary, drawBlockingSet(stage)),
  },
  "cut off from the archive": {
    "failing archive": ({ primary }) => cutArchive(primary, "failing"),
    "hanging archive": ({ primary }) => cutArchive(primary, "hanging"),
    "unmounted archive": ({ primary }) => cutArchive(primary, "unmounted"),
  },
  "kept archiving": {
    "false alarm": ({ primary }) => {
      primary.disconnectClients();
      return () => {};
    },
  },
} satisfies Record<string, Record<string, Outage>>;

type Cause = keyof typeof causes;

/** The names under which failovers are counted. */
export const failoverNames: readonly string[] = Object.values(causes).flatMap(Object.keys)
  .map((form) => `failover: ${form}`);

/** Promotes the standby during an outage of the primary. The old primary ends up fenced, or shut down. */
export async function failOver(stage: Stage, faults: Faults): Promise<void> {
  const { sites, sites: { random, clock }, primary, standby, clients } = stage;
  const cause = drawCause(stage);
  const [form, outage] = drawOne(random, Object.entries<Outage>(causes[cause]));
  const isSplitBrain = cause === "kept archiving";
  await faults.settle();
  if (isSplitBrain) await archiveSteadily(stage);
  clients.burst();
  await clock.sleep(random.below(drawOne(random, [60, 1_500])));
  clients.hasFailedOver = true;
  stage.note(`failover: ${form}`);
  const archivedVersion = primary.archiveStatus?.state.position ?? 0;
  const endOutage = outage(stage);
  await clock.sleep((cause === "down" ? 0 : noticedMs) + random.below(2_000));
  if (!isSplitBrain) faults.strike(standby);
  else await checkRefusal(stage);
  await promote(stage, { force: isSplitBrain });
  await faults.settle();
  const lost = await standby.currentState(({ database }) => database.abandoned);
  ok(lost !== undefined && lost.after >= archivedVersion, "The failover has lost archived writes");
  clients.noteLoss(lost);
  await clock.sleep((cause === "without a majority" ? noticedMs : 0) + random.below(2_000));
  stage.trace("the old primary returns");
  await endOutage();
  clients.burst();
  if (isSplitBrain) await endSplitBrain(stage);
  else {
    await sites.until(() => isFenced(primary), fencedMsMax);
    clients.checkExport(await exported(primary), lost);
  }
  primary.reconnectClients();
  clients.burst();
}

/** Replaces the old primary with a new standby on empty disks. */
export async function rebuildStandby({ sites, primary, standby }: Stage): Promise<void> {
  standby.wipe();
  await primary.backedUp();
  standby.configure({
    delayMs: 0,
    replicaCount: undefined,
    isArchiving: sites.random.below(2) === 0,
    follow: `${archiveUrl}/${primary.archiveStatus?.state.past}`,
  });
  await standby.restart(0);
  await sites.until(() => standby.hasReplayed());
}

function drawCause({ sites: { random }, primary, plan }: Stage): Cause {
  const weights: Record<Cause, number> = {
    "down": 2,
    "suspended": 2,
    "without a majority": primary.names.length > 1 ? 4 : 0,
    "cut off from the archive": 2,
    // Rare paths include repeated elections, which may count as an outage.
    "kept archiving": plan.conditions.includes("rare paths") ? 0 : 2,
  };
  const entries = Object.entries(weights) as [Cause, number][];
  return drawOne(random, entries.flatMap(([cause, weight]) => Array<Cause>(weight).fill(cause)));
}

/** Draws nodes without which the others are no majority. At least one node remains. */
function drawBlockingSet({ sites: { random }, primary: { names } }: Stage): string[] {
  const count = drawSize(random, Math.ceil(names.length / 2), names.length - 1);
  return drawSome(random, names, count);
}

function crash(site: Site, names: readonly string[]): () => Promise<void> {
  for (const name of names) site.kill(name);
  return () => site.restart(0, names);
}

function freeze(site: Site, method: "pause" | "suspend"): () => void {
  for (const name of site.names) site.clockOf(name)?.[method]();
  site.mayAcceptWrites = true;
  return () => {
    site.disconnectClients();
    for (const name of site.names) site.clockOf(name)?.resume();
  };
}

function cutArchive(site: Site, fault: Site["archiveFault"]): () => void {
  site.archiveFault = fault;
  return () => site.archiveFault = undefined;
}

/** Waits until the archiver has recovered from earlier faults. */
async function archiveSteadily({ sites, primary }: Stage): Promise<void> {
  await sites.until(() => primary.archiveStatus?.phase === "shipping");
}

/** Only `--force` promotes a standby beside a primary that archives. */
async function checkRefusal({ standby }: Stage): Promise<void> {
  const outcome = await standby.insist(
    async (node, options) => await node.standby?.promote(options),
    promotionMsMax,
  );
  ok(outcome?.isDone === false, "A standby was promoted beside its running primary");
}

async function promote(
  { sites, primary, standby, trace }: Stage,
  request: { readonly force: boolean },
): Promise<void> {
  if (primary.archiveFault !== undefined) primary.disconnectClients();
  let { force } = request;
  await sites.until(async () => {
    const outcome = await standby.insist(
      async (node, options) => await node.standby?.promote({ force, ...options }),
      promotionMsMax,
    );
    if (outcome?.isDone === false) {
      trace(outcome.reason);
      // The loser of an earlier split brain is named, and the operator knows that it is gone.
      force ||= outcome.code === "unfenced" && /run beside/.test(outcome.reason);
    }
    return standby.members.values().some(({ node }) => node.clusterRole.role === "primary");
  });
  await sites.until(() =>
    standby.members.values().every(({ node }) => node.clusterRole.role === "primary")
  );
  trace("the standby is promoted");
}

/** Both clusters must report each other, and neither is fenced. The operator then stops the old one. */
async function endSplitBrain({ sites, primary, standby }: Stage): Promise<void> {
  await sites.until(() => reportsRival(primary) && reportsRival(standby), 60_000);
  for (const { node } of primary.members.values()) equal(node.clusterRole.role, "primary");
  primary.wipe();
}
