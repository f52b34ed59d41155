/**
 * Clusters that a failover could overlook, for the claim "fenced": the archive has no timeline of theirs, or the standby
 * cannot read it. Their clocks may be wrong.
 *
 * One that reads the archive must be fenced by the next failover. One that uses another archive must be named.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { readIdentity } from "../../../sharding/cluster/directory/identity.ts";
import { promote } from "../../server/backup/fencing/failover.ts";
import { drawOne } from "../configuration/configuration.ts";
import { dataDirectory } from "../node/single_node.ts";
import { onlyRecords, restore, settledTimeline } from "../switchover/offline_tools.ts";
import { archiveUrl, type SiteOptions } from "../switchover/sites.ts";
import type { Cluster } from "./cluster.ts";
import { entryOf, History } from "./history.ts";
import type { Stage } from "./stage.ts";

/** Loses the primary, and replaces it with a restored or promoted cluster that is then lost too. */
export async function loseSuccessor(
  stage: Stage,
  { isListed }: { readonly isListed: boolean },
): Promise<void> {
  const { sites, primary, random, clock } = stage;
  const timeline = await settledTimeline(sites, primary.site);
  const [isPromoted, isElsewhere] = [random.below(2) === 0, !isListed && random.below(2) === 0];
  const name = `rival${stage.clusters.length}-`;
  // A later standby adopts the latest time in the archive, and is not green until its own clock has caught up.
  const clockAheadMs = drawOne(random, [0, 60_000, 60_000, -60_000, -600_000]);
  const options: SiteOptions = {
    clockAheadMs,
    ...isElsewhere ? { archive: `s3://${name}` } : !isListed && { beforeArchiveCall: onlyRecords },
  };
  const kind = `${isPromoted ? "promotion" : "restore"} that is ${isListed ? "lost" : "unlisted"}`;
  stage.note(kind, name);
  if (clockAheadMs !== 0) stage.note("successor with a wrong clock", `${clockAheadMs} ms`);
  let rival: Cluster;
  if (isPromoted) {
    const follow = `${archiveUrl}/${timeline}`;
    const nodes = Array(drawOne(random, [1, 1, 3])).fill({});
    rival = await stage.open(name, nodes, { ...options, delayMs: 0, follow });
    await sites.until(() => rival.site.hasReplayed());
    primary.stop();
    await promote(rival.site, { force: true });
  } else {
    primary.stop();
    rival = stage.adopt(await restore(sites, timeline, { ...stage.siteOptions, ...options }));
  }
  const entries = (await rival.site.scan()).entries.map(entryOf);
  ok(primary.history !== undefined);
  rival.history = new History({ entries, parent: primary.history });
  await sites.until(() => stage.writers.write(rival));
  if (isListed) await settledTimeline(sites, rival.site);
  await clock.sleep(random.below(3_000));
  const [{ disk }] = rival.site.members.values();
  if (isElsewhere) rival.unreachableId = readIdentity(disk, dataDirectory)?.clusterId ?? "no ID";
  rival.stop();
  rival.site.beforeArchiveCall = undefined;
}
