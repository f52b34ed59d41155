/**
 * Races of the jobs that apply the writes of a link, and clean up after them.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import type { Command } from "../../../server/node/mod.ts";
import { textOf, valueOf } from "../links/clients.ts";
import { whyNotAgreed } from "../links/judge.ts";
import { addLink, askPolicies, settle } from "../links/operator.ts";
import { prefixes, wide } from "../links/plan.ts";
import { onStage } from "../links/simulate_links.ts";
import type { Site } from "../links/site.ts";
import type { Stage } from "../links/stage.ts";
import { eventually, pause } from "../links/world.ts";
import type { RaceScenario } from "./race.ts";

const common = { isPlaced: false, aheadMs: 0, retentionMs: 500, shardCount: 2 };
const link = { caller: "east", called: "west", direction: "both", prefixes } as const;
const plan = {
  sites: [{ name: "east", nodeCount: 1, ...common }, { name: "west", nodeCount: 3, ...common }],
  links: [link],
  upsets: [],
  // With a short log, the other cluster could reach the window first, in a copy.
  ...wide,
};
const key = `${prefixes[0]}k`;

export const linkRaces: readonly RaceScenario[] = [
  {
    race: "link state",
    when: "the next leader applies the same page, and a later one",
    run: (race) =>
      withLink(async (stage) => {
        const [east, west] = stage.sites;
        // Once the leaders have gathered, a transfer moves the work of links too.
        await pause(stage, 8_000);
        await race.lose({
          pass: (durationMs) => pause(stage, durationMs),
          start: () => commit(east, { kind: "put", key, value: valueOf("old") }),
          async interfere() {
            await west.insist(({ cluster }, options) => cluster.run({ kind: "transfer" }, options));
            await commit(east, { kind: "delete", key });
            await settle(stage);
          },
        });
        await expectEverywhere(stage, null);
      }),
  },
  {
    race: "link cleanup",
    when: "the deleted key returns, and the policies change",
    run: (race) =>
      withLink(async (stage) => {
        const [east, west] = stage.sites;
        await commit(east, { kind: "put", key, value: valueOf("old") });
        await race.lose({
          pass: (durationMs) => pause(stage, durationMs),
          start: () => commit(east, { kind: "delete", key }),
          async interfere() {
            await commit(west, { kind: "put", key, value: valueOf("new") });
            ok(await askPolicies(east, { prefix: `${prefixes[0]}merged/`, policy: "merge" }));
            await settle(stage);
          },
        });
        await expectEverywhere(stage, "new");
      }),
  },
];

async function withLink(play: (stage: Stage) => Promise<void>): Promise<void> {
  await onStage(1, { plan }, async (stage) => {
    await addLink(stage, link);
    await settle(stage);
    await play(stage);
  });
}

async function commit(site: Site, command: Command): Promise<void> {
  const { outcome } = await site.insist(({ database }, options) => database.run(command, options));
  equal(outcome, "committed");
}

async function expectEverywhere(stage: Stage, text: string | null): Promise<void> {
  await settle(stage);
  await eventually(stage, 10_000, () => whyNotAgreed(stage));
  for (const site of stage.sites) {
    const { value } = await site.insist(({ database }, options) => database.get(key, options));
    equal(textOf(value), text, site.name);
  }
}
