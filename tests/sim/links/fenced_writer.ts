/**
 * The holder of a lock under a linked prefix, which sends fenced writes to every cluster.
 *
 * @module
 */
import { drawOne } from "../configuration/configuration.ts";
import { Application } from "./application.ts";
import { prefixes } from "./plan.ts";
import type { Site } from "./site.ts";
import type { Stage } from "./stage.ts";
import { pause } from "./world.ts";

/** A failed check, and the results of an outage. */
const expectedStatuses: readonly number[] = [409, 408, 410, 429, 503, 504];

/** Returns a step that takes a cluster's lock from its last holder. Only the new token may commit, and only there. */
export function fencedWriter(
  stage: Stage,
): (site: Site) => Promise<void> {
  const formerTokens = new Map<Site, string>();
  const application = new Application(stage, "lock holders");
  // The client would not send a token that it knows to be stale, or that of another cluster.
  const commit = async (site: Site, body: object): Promise<string | undefined> => {
    const headers = { "ankylo-timeout": "2s", "content-type": "application/json" };
    const init = { method: "POST", headers, body: JSON.stringify(body) };
    const response = await application.fetchOf(site)("http://node/v1/txn", init).catch(() =>
      undefined
    );
    const text = await response?.text() ?? "";
    if (response?.status === 200) return JSON.parse(text).versionstamp;
    if (
      response && !expectedStatuses.includes(response.status) && !text.includes('"storage_failed"')
    ) {
      stage.wrongs.push(`A transaction in ${site.name} fails with ${text}`);
    }
    await pause(stage, 50);
    return undefined;
  };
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
      const target = drawOne(stage.random, [site, ...stage.sites]);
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
