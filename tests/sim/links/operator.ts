/**
 * The operator of linked clusters: makes the links of the plan, resumes them, and waits until they run.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { LinkView } from "../../../server/node/mod.ts";
import { drawOne } from "../configuration/configuration.ts";
import {
  homedPrefix,
  keptPrefix,
  type LinkPlan,
  mergedPrefix,
  prefixes,
  sourcesOf,
} from "./plan.ts";
import { Failure, type Site } from "./site.ts";
import { siteOf, type Stage } from "./stage.ts";
import { eventually } from "./world.ts";
import { urlOf } from "./way.ts";

/** Beside faults, links take a while. */
const settledMsMax = 60_000;

/** Returns both ends of a link: a cluster, and its name for the link. */
export function endsOf(stage: Stage, { caller, called }: LinkPlan): [Site, string][] {
  return [[siteOf(stage, caller), called], [siteOf(stage, called), caller]];
}

/** Returns the links of a cluster. */
export async function linksOf(site: Site): Promise<readonly LinkView[]> {
  return (await site.insist((node, options) => node.links.list(options))).links;
}

/** Makes a link. */
export async function addLink(stage: Stage, link: LinkPlan): Promise<void> {
  const { caller, called, direction, prefixes } = link;
  const wish = { url: urlOf(called), as: caller, ownUrl: urlOf(caller), direction, prefixes };
  stage.note("operator", "adds", link);
  await siteOf(stage, caller).insist(
    (node, options) => node.links.put(called, wish, options),
    8_000,
  );
}

/** Gives an order. A link that is not there needs none. */
export async function order(
  stage: Stage,
  [site, name]: [Site, string],
  what: "pause" | "resume" | "remove",
): Promise<void> {
  stage.note("operator", what, { site: site.name, name });
  await site.insist((node, options) =>
    node.links.order(name, what, options).catch((error) => {
      if (error.code !== "not_found") throw error;
    })
  );
}

/** Makes the links that are missing, and resumes those that wait for it. Returns the first that does not run. */
export async function tendLinks(stage: Stage): Promise<string | undefined> {
  let why: string | undefined;
  for (const link of stage.plan.links) {
    for (const [site, name] of endsOf(stage, link)) {
      const view = (await linksOf(site)).find((view) => view.name === name);
      const isSetBack = view?.reason === "peer_rolled_back";
      if (isSetBack && !stage.history.undoings.some(({ isRestore }) => !isRestore)) {
        stage.wrongs.push(`${site.name} says ${view.detail}, and nobody was set back`);
      }
      if (isSetBack) stage.count("setbacks found");
      if (view === undefined && site.name === link.caller) await addLink(stage, link);
      else if (view?.state === "paused" || isSetBack) await order(stage, [site, name], "resume");
      if (view?.state === "running" && view.copies.length === 0) continue;
      why ??= `The link of ${site.name} to ${name} is ${JSON.stringify(view)}`;
    }
  }
  return why;
}

/** Asks a cluster over HTTP about the policies, or sets that of a prefix. Returns the answer if it is 200. */
export async function askPolicies(
  site: Site,
  change?: { readonly prefix: string; readonly policy: string; readonly home?: string },
): Promise<string | undefined> {
  const { prefix, ...body } = change ?? {};
  const url = `http://localhost/v1/admin/conflicts${prefix ? `?prefix=${prefix}` : ""}`;
  const headers = { "content-type": "application/json" };
  const init = change && { method: "PUT", headers, body: JSON.stringify(body) };
  const answer = await site.ask(async (node) => {
    const member = site.members.find((member) => member.node === node);
    const response = await member?.door?.(new Request(url, init));
    const text = await response?.text();
    return response?.status === 200 ? text : undefined;
  }, 5_000);
  return answer instanceof Failure ? undefined : answer;
}

/** Has one cluster set the policies, and waits until all have them. */
export async function setPolicies(stage: Stage): Promise<void> {
  const { sites, random, plan } = stage;
  if (plan.links.some(({ direction }) => direction !== "both")) return;
  const [site, { name: home }] = [drawOne(random, sites), drawOne(random, sites)];
  const changes = [
    { prefix: mergedPrefix, policy: "merge" },
    { prefix: keptPrefix, policy: "both" },
    { prefix: homedPrefix, policy: "home", home },
  ];
  for (const change of changes) {
    ok(await askPolicies(site, change), `${site.name} does not take ${JSON.stringify(change)}`);
  }
  await eventually(stage, 10_000, async () => {
    const all = await Promise.all(sites.map((site) => askPolicies(site)));
    const lacking = all.findIndex((text) => !changes.every(({ prefix }) => text?.includes(prefix)));
    return lacking < 0 ? undefined : `${sites[lacking].name} has the policies ${all[lacking]}`;
  });
  stage.hasPolicies = true;
}

/** Resolves once all links run, and a key of each cluster has come to all that take from it. */
export async function settle(stage: Stage): Promise<void> {
  const { sites, plan, scheduler } = stage;
  const value = { bytes: new Uint8Array(0), contentType: "text/plain" };
  // The second brings what clusters have learned of clocks by the first.
  for (const _round of [1, 2]) {
    const name = `marker/${scheduler.nowMs}/`;
    const markers = sites.flatMap((site) =>
      prefixes.map((prefix) => ({ site, key: prefix + name + site.name }))
    );
    await Promise.all(
      markers.map(({ site, key }) =>
        site.insist((node, options) => node.database.run({ kind: "put", key, value }, options))
      ),
    );
    await eventually(stage, settledMsMax, async () => {
      const why = await tendLinks(stage);
      if (why !== undefined) return why;
      for (const site of sites) {
        const keys = markers.filter((one) => sourcesOf(plan, site.name, one.key).has(one.site.name))
          .map(({ key }) => key);
        const read = await site.ask((node, options) => node.database.getMany(keys, options));
        const missing = read instanceof Failure ? 0 : read.values.indexOf(undefined);
        if (missing >= 0) return `${keys[missing]} has not come to ${site.name}`;
      }
      return undefined;
    });
  }
  stage.note("operator", "finds all links running");
  stage.isLinked = true;
  stage.calm = {};
}
