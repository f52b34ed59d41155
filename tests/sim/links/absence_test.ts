import { deepEqual, equal, ok } from "node:assert/strict";
import type { Mutation } from "../../../server/node/mod.ts";
import { isSweep, numbersTo, withShare } from "../../support/share.ts";
import { valueOf } from "./clients.ts";
import { readSite } from "./judge.ts";
import { addLink, linksOf, settle } from "./operator.ts";
import { prefixes } from "./plan.ts";
import { onStage } from "./simulate_links.ts";
import { Failure, type Site } from "./site.ts";
import type { Stage } from "./stage.ts";
import { pause } from "./world.ts";

const keyCount = 2_000;
const valueSizeBytes = 256;
const hourMs = 3_600_000;
const common = { nodeCount: 3, isPlaced: false, aheadMs: 0, retentionMs: 500 };
const link = { caller: "east", called: "west", direction: "both", prefixes } as const;
const plan = {
  sites: [{ name: "east", shardCount: 1, ...common }, { name: "west", shardCount: 2, ...common }],
  links: [link],
  upsets: [],
  logSizeBytesMax: 100,
  awayMs: 6 * hourMs,
};

const keyOf = (number: number) => `p/${String(number).padStart(5, "0")}`;

async function write(site: Site, mutations: readonly Mutation[]): Promise<number> {
  const command = { kind: "transaction", checks: [], mutations, reads: [] } as const;
  const result = await site.insist((node, options) => node.database.run(command, options));
  ok(result.outcome === "committed");
  return result.version;
}

/** Nothing runs meanwhile, as the heartbeats of hours would take minutes. */
async function letPass(stage: Stage, durationMs: number): Promise<void> {
  for (const site of stage.sites) site.kill();
  for (const member of stage.sites.flatMap(({ members }) => members)) member.jump(durationMs);
  for (const site of stage.sites) site.start();
  await Promise.all(stage.sites.map((site) => site.ready()));
}

Deno.test(
  "after a day's absence with the log gone, only differences travel",
  { ignore: !isSweep },
  withShare({ few: 1, sweep: 1 }, async (share) => {
    for (const seed of share.of(numbersTo(5))) await stayAway(seed);
  }),
);

async function stayAway(seed: number): Promise<void> {
  await onStage(seed, { plan }, async (stage) => {
    const { sites, way, random } = stage;
    const [east, west] = sites;
    const wanted = new Map<string, string>();
    const set = (number: number): Mutation => {
      const [key, text] = [keyOf(number), random.bytes(valueSizeBytes / 2).toHex()];
      wanted.set(key, text);
      return { op: "set", key, value: valueOf(text) };
    };
    const remove = (number: number): Mutation => {
      wanted.delete(keyOf(number));
      return { op: "delete", key: keyOf(number) };
    };
    for (let first = 0; first < keyCount; first += 50) {
      await write(east, Array.from({ length: 50 }, (_, place) => set(first + place)));
    }
    await addLink(stage, link);
    await settle(stage);
    ok(way.sizeBytes > keyCount * valueSizeBytes);

    way.absent = "west";
    await pause(stage, 100);
    const versions: number[][] = [];
    for (const start of [100, 1_100]) {
      versions.push([
        await write(east, [set(start), set(start + 1), remove(start + 200), set(keyCount + start)]),
        await write(west, [set(start + 400), remove(start + 600)]),
      ]);
      await letPass(stage, 12 * hourMs);
    }
    await pause(stage, 12_000);
    for (const [place, site] of sites.entries()) {
      await Promise.all(site.members.map(({ node }) => node?.vacuum()));
      const at = versions[0][place];
      const read = await site.ask((node, options) => node.database.get("p/", { ...options, at }));
      equal(read instanceof Failure && read.error.code, "version_vacuumed");
    }

    const before = way.sizeBytes;
    way.absent = undefined;
    await settle(stage);
    const sizeBytes = way.sizeBytes - before;
    const sent = (await Promise.all(sites.map(linksOf))).flat().map(({ counts }) =>
      counts.sentKeys
    );
    ok(
      sizeBytes < keyCount * valueSizeBytes / 6,
      `${sizeBytes} bytes have travelled, in ${sent} keys`,
    );
    for (const { values, conflicts } of await Promise.all(sites.map(readSite))) {
      const texts = [...values].filter(([key]) => !key.includes("marker"));
      deepEqual(new Map(texts.map(([key, { text }]) => [key, text])), wanted);
      equal(conflicts.size, 0);
    }
  });
}
