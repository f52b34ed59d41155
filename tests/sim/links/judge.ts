/**
 * Holds linked clusters against each other and against the oracle, once all is well again.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import type { StoredValue } from "../../../server/node/mod.ts";
import { groupDirectory } from "../../../sharding/cluster/directory/data_folder.ts";
import type { Conflict } from "../../../sharding/shard/conflicts/conflicts.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import {
  BlockCache,
  Engine,
  InlineCompactionExecutor,
  MemoryBudget,
  treeOptions,
  versionMax,
} from "../../../storage/mod.ts";
import { compareReplicas } from "../cluster/cluster_judge.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SimDisk } from "../disk/sim_disk.ts";
import { dataDirectory } from "../node/single_node.ts";
import { scanToLimit } from "../checkers/scan_to_limit.ts";
import { idOf, textOf } from "./clients.ts";
import { endsOf } from "./operator.ts";
import { whyNotHeld } from "./oracle.ts";
import { sourcesOf, unlinkedPrefix } from "./plan.ts";
import { Failure, type Site } from "./site.ts";
import type { Stage } from "./stage.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** All that a client can read of a cluster, at one version. */
export interface Reading {
  readonly site: string;
  readonly version: number;
  readonly isPrevious: boolean;
  readonly values: ReadonlyMap<string, StoredValue & { readonly text: string | null }>;
  readonly conflicts: ReadonlyMap<string, readonly Conflict[]>;
}

const limit = 100_000;

/** Reads a cluster. */
export function readSite(site: Site): Promise<Reading> {
  return site.insist(async ({ database }, options) => {
    const { entries, version } = await scanToLimit(database, {}, { ...options, limit });
    const question = { range: {}, limit, sizeBytesMax: 2 ** 24 };
    const { conflicts } = await database.read("conflicts", question, { ...options, at: version });
    return {
      site: site.name,
      isPrevious: site.plan.isPrevious === true,
      version,
      values: new Map(entries.map((one) => [one.key, { ...one, text: textOf(one) }])),
      conflicts: Map.groupBy(conflicts, ({ key }) => key),
    };
  });
}

/** Returns the first thing that the clusters lack, or have and should not; undefined if there is none. */
export async function whyNotAgreed(stage: Stage): Promise<string | undefined> {
  const { history, plan, sites } = stage;
  const readings = await Promise.all(sites.map(readSite));
  const versions = readings.map(({ version }) => version);
  const [versionMin, versionMax] = [Math.min(...versions), Math.max(...versions)];
  // Expiry is a time of the writing cluster. Between the clocks a value is over in some clusters only.
  const between = new Set(
    history.writes.filter(({ expiry }) =>
      expiry && expiry[0] <= versionMax && expiry[1] > versionMin
    )
      .map(({ key }) => key),
  );
  const written = new Set(history.writes.map(({ key }) => key));
  const keys = new Set([
    ...written,
    ...readings.flatMap(({ values, conflicts }) => [...values.keys(), ...conflicts.keys()]),
  ]);
  for (const key of keys) {
    for (const reading of readings) {
      const { site, version, values, conflicts } = reading;
      const sources = sourcesOf(plan, site, key);
      const shown = values.get(key)?.text ?? null;
      const lost = (conflicts.get(key) ?? []).map(({ lost }) =>
        idOf(lost.label ?? lost.token, key)
      );
      const held = { site, key, shown, lost, sources, version, versionMax };
      const why = written.has(key) ? whyNotHeld(held, history) : undefined;
      if (why !== undefined) return `${why}\n${readings.map((one) => lineOf(one, key)).join("\n")}`;
      const other = readings.find((one) =>
        sources.has(one.site) && sourcesOf(plan, one.site, key).has(site) &&
        !agree([one, reading], key)
      );
      if (other === undefined || between.has(key)) continue;
      return `Clusters differ in ${key}:\n${lineOf(reading, key)}\n${lineOf(other, key)}`;
    }
  }
  return await whyNotChecked(stage, between);
}

/** The previous release shows the same values, but lists fewer conflicts. */
function agree([one, other]: readonly Reading[], key: string): boolean {
  if (one.isPrevious === other.isPrevious) return factsOf(one, key) === factsOf(other, key);
  const [left, right] = [one, other].map(({ values }) => values.get(key));
  return left?.text === right?.text && left?.expiresAt === right?.expiresAt;
}

function factsOf({ values, conflicts }: Reading, key: string): string {
  const { text, expiresAt } = values.get(key) ?? {};
  const losers = (conflicts.get(key) ?? []).map(({ name, shown, lost }) => {
    const { op, cluster, version, rank, token, label, value } = lost;
    return [name, op, cluster, version, rank, token, label, textOf(value), shown.op, shown.cluster];
  });
  return JSON.stringify([text, expiresAt, losers]);
}

function lineOf(reading: Reading, key: string): string {
  return `${reading.site} at ${reading.version}: ${factsOf(reading, key)}`;
}

/** Has one end of each link of both ways compare. */
async function whyNotChecked(stage: Stage, between: ReadonlySet<string>) {
  for (const link of stage.plan.links.filter(({ direction }) => direction === "both")) {
    const [site, name] = endsOf(stage, link)[stage.random.below(2)];
    const check = await site.ask((node, options) => node.links.check(name, options), 5_000);
    if (check instanceof Failure) return `${site.name} cannot check ${name}: ${check.error.stack}`;
    const differing = check.differing.filter((key) => !between.has(key));
    if (differing.length > 0) return `${site.name} and ${name} differ in ${differing}`;
    if (check.keyCount === 0) return `${site.name} and ${name} have compared no key`;
    stage.count("keys checked", check.keyCount);
  }
  return undefined;
}

/** All replicas of a shard are equal, and no tree has anything beside a key that is not linked. */
export async function judgeTrees({ scheduler, plan, count }: Stage, site: Site): Promise<void> {
  count("replicas compared", await compareReplicas(site.members, scheduler));
  if (plan.links.some(({ prefixes }) => prefixes.includes(""))) return;
  const groupIds = new Set<number>();
  for (const member of site.members) {
    const { node } = member;
    ok(node !== undefined, `${member.name} is down`);
    const fresh = shardProgress(node).filter(({ groupId }) => !groupIds.has(groupId));
    if (fresh.length > 0) await node.flush();
    for (const { groupId } of fresh) {
      groupIds.add(groupId);
      const clock = new SimClock(scheduler);
      const disk = new SimDisk((member.disk?.image ?? member.image).fork(), { clock });
      const engine = await Engine.open({
        disk,
        clock,
        logger: silentLogger,
        directory: groupDirectory(dataDirectory, groupId),
        options: treeOptions(),
        memory: new MemoryBudget(2 ** 20),
        blockCache: new BlockCache(0),
        executor: new InlineCompactionExecutor({ disk, clock }),
        isReadOnly: true,
        onFatal: () => {},
      });
      const cursor = engine.cursor({ start: "m", end: "n", version: versionMax });
      for (; cursor.isValid; cursor.next()) {
        equal(cursor.key.includes(unlinkedPrefix), false, `${member.name} has ${cursor.key}`);
        count("entries of links");
      }
      cursor.close();
      await engine.close();
    }
  }
}
