/**
 * Changes the settings of a simulated cluster, and observes its history.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { Node, OperatorSettings } from "../../../server/node/mod.ts";
import type { Site, Sites } from "../../sim/switchover/sites.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { commit } from "../backup/switchover/continuity_fixture.ts";

export const hourMs = 3_600_000;

export function nodeOf(site: Site, name: string = site.names[0]): Node {
  const member = site.members.get(name);
  ok(member !== undefined, `${name} is down`);
  return member.node;
}

export async function store(
  site: Site,
  settings: OperatorSettings,
  reset?: readonly (keyof OperatorSettings)[],
): Promise<void> {
  const command = { kind: "set", settings, reset, author: "ops" } as const;
  const outcome = await site.insist(({ cluster }, options) => cluster.run(command, options));
  ok(outcome.isDone, JSON.stringify(outcome));
}

export async function lead(site: Site, to: string): Promise<void> {
  await commit(site, putText("led", to));
  await site.insist(({ cluster }, options) => cluster.run({ kind: "transfer", to }, options));
  await commit(site, putText("led", to));
  ok(nodeOf(site, to).cluster.isDataLeader);
}

/** Overwrites a key for 30 seconds, and tells whether its first version is still readable on all nodes with data. */
export async function keepsHistory({ clock }: Sites, site: Site): Promise<boolean> {
  const version = await commit(site, putText("history", "first"));
  for (let count = 0; count < 30; count++) {
    await commit(site, putText("history", "later"));
    await clock.sleep(1_000);
  }
  return site.members.values().filter(({ node }) => node.cluster.holdsData)
    .every(({ node }) => node.database.retention().oldestVersion <= version);
}
