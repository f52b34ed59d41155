/**
 * The holder of a lock under a linked prefix, which sends fenced writes to every cluster.
 *
 * @module
 */
import { oneOf, prefixes } from "./plan.ts";
import type { QueueWorkers } from "./queue_workers.ts";
import type { Site } from "./site.ts";
import type { Stage } from "./stage.ts";
import { pause } from "./world.ts";

/** Returns a step that takes a cluster's lock from its last holder. Only the new token may commit, and only there. */
export function fencedWriter(
  stage: Stage,
  requests: Pick<QueueWorkers, "call">,
): (site: Site) => Promise<void> {
  const formerTokens = new Map<Site, string>();
  const commit = async (site: Site, body: object): Promise<string | undefined> =>
    (await requests.call<{ versionstamp: string }>(site, "POST /v1/txn", { body, others: [409] }))
      ?.versionstamp;
  return async (site) => {
    const key = `${prefixes[0]}lock/${site.name}`;
    const holding = [{ op: "set", key, value: "held" }];
    const token = await commit(site, { mutations: holding });
    if (token === undefined) return;
    if (stage.random.below(2) === 0) {
      const checks = [{ key, versionstamp: token }];
      await commit(site, { checks, mutations: holding, label: `lock ${token}` });
    }
    await pause(stage, 100, 1_000);
    for (const used of [token, formerTokens.get(site) ?? token]) {
      const target = oneOf(stage.random, [site, ...stage.sites]);
      const mutations = [{ op: "set", key: `${prefixes[0]}fenced/${site.name}`, value: used }];
      const version = await commit(target, { checks: [{ key, token: used }], mutations });
      if (version === undefined) continue;
      stage.count("fenced writes");
      if (target === site && used === token) continue;
      stage.wrongs.push(`${target.name} commits under ${used}, but ${key} has the token ${token}`);
    }
    formerTokens.set(site, token);
  };
}
