/**
 * One seed of linked clusters: two or three of them, all writing the same keys.
 *
 * 1. Each cluster writes alone. Then the links are made, while clients go on.
 * 2. Without faults, a write is sent at most three times.
 * 3. Faults strike the way between the clusters, their nodes, and their pasts (`faults.ts`). A client moves
 *    between the clusters with its session (`traveller.ts`).
 * 4. Within 10 s of the healing all agree with each other and with the oracle (`judge.ts`), and stay so.
 *    Every write of `mixed_writes.ts` is accounted for, also beside a site of the previous release.
 *    No undo has lost a write that it did not select (`undoer.ts`).
 * 5. Some conflicts are decided in one cluster, and end in all.
 *
 * Some seeds also run a queue in all clusters, and end with the loss of one (`linked_queue.ts`).
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { decodeMessage } from "../../../server/links/message.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { type TellLine, Trace } from "../cluster/trace.ts";
import { drawOne, drawSubset } from "../configuration/configuration.ts";
import { PowerLossError, Scheduler } from "../time/scheduler.ts";
import { Clients, textOf } from "./clients.ts";
import { type Fault, siteFaults, upsets, wayFaults } from "./faults.ts";
import { judgeTrees, readSite, whyNotAgreed } from "./judge.ts";
import { LinkedQueue } from "./linked_queue.ts";
import { MixedWrites } from "./mixed_writes.ts";
import { addLink, linksOf, setPolicies, settle, tendLinks } from "./operator.ts";
import { whyNotGone } from "./oracle.ts";
import { drawPlan, isLossless, type Plan, sourcesOf, wide } from "./plan.ts";
import { Site } from "./site.ts";
import type { Stage } from "./stage.ts";
import { Traveller } from "./traveller.ts";
import { Undoer } from "./undoer.ts";
import { eventually, pause, type World } from "./world.ts";
import { type Step, Way } from "./way.ts";
import { judgeLeaks } from "../checkers/leak_judge.ts";

// What a process without power still had under way ends nowhere.
globalThis.addEventListener("unhandledrejection", (event) => {
  if (event.reason instanceof PowerLossError) event.preventDefault();
});

/** Result of one seed. */
export interface LinksReport {
  /** Faults, and things that were judged. */
  readonly counts: ReadonlyMap<string, number>;
  readonly simulatedMs: number;
  /** Equal where all that happened was. */
  readonly fingerprint: number;
}

/** Options of a run. */
export interface LinksOptions {
  /** Takes a line for each event. */
  readonly tell?: TellLine;
  /** Replaces parts of the plan that is drawn. */
  readonly plan?: Partial<Plan>;
}

/** Within this time of the healing, all clusters agree. */
const agreedMsMax = 10_000;
const sentCountMax = 3;
const echoedCount = 10;
const lookMs = 100;
const runMsMax = 600_000;

/** Runs one seed. Rejects where anything is not as it should be. */
export function simulateLinks(seed: number, options: LinksOptions = {}): Promise<LinksReport> {
  return onStage(seed, options, async (stage) => {
    const { sites, plan, history } = stage;
    const clients = new Clients(stage);
    await Promise.all(sites.map((site) => clients.act(site, 15)));
    const queue = plan.hasQueue ? new LinkedQueue(stage) : undefined;
    await Promise.all(sites.map((site) => queue?.enqueueSome(site)));
    let isOver = false;
    const running = [...sites, ...sites].map((site) => clients.run(site, () => isOver));
    for (const link of plan.links) await addLink(stage, link);
    stage.isBusy = false;
    await settle(stage);
    await setPolicies(stage);
    if (plan.hasFieldAdds) await Promise.all(sites.map(enableUpdates));
    await judgeEchoes(stage, clients);
    // Beside the previous release, sessions have no tags.
    const traveller = plan.sites.some((site) => site.isPrevious) ? undefined : new Traveller(stage);
    await traveller?.begin();
    stage.isBusy = true;
    if (traveller) running.push(traveller.run(() => isOver));
    const mixed = new MixedWrites(stage);
    if (isLossless(plan)) running.push(...[1, 2].map(() => mixed.run(() => isOver)));
    const undoer = new Undoer(stage);
    if (isLossless(plan)) running.push(...[1, 2, 3].map(() => undoer.run(() => isOver)));
    const stopQueue = queue?.start();
    await strike(stage);
    isOver = true;
    await Promise.all([...running, stopQueue?.(), ...sites.map((site) => site.ready())]);
    stage.note("nemesis", "has healed all");
    await eventually(stage, agreedMsMax, async () => {
      return await tendLinks(stage) ?? await whyNotAgreed(stage);
    });
    await queue?.drain(sites);
    await provokeConflict(stage, clients);
    await pause(stage, 1_000);
    await eventually(stage, 0, () => whyNotAgreed(stage));
    await Promise.all(sites.map((site) => clients.look(site)));
    equal(whyNotGone(history), undefined);
    await eventually(stage, 0, () => mixed.whyNotAccounted());
    await eventually(stage, 0, () => undoer.whyNotKept());
    await decide(stage);
    await Promise.all(sites.map((site) => judgeTrees(stage, site)));
    await queue?.loseCluster();
  });
}

/** The first update needs all members. Until then, a cluster with a member down may get writes without their marks. */
async function enableUpdates(site: Site): Promise<void> {
  const mutations = [{ op: "field_max", key: site.name, field: ["n"], digits: "1" }] as const;
  const command = { kind: "transaction", checks: [], mutations, reads: [] } as const;
  await site.insist(({ database }, options) => database.run(command, options));
}

/** Starts the clusters of a plan, and plays something on them. */
export async function onStage(
  seed: number,
  options: LinksOptions,
  play: (stage: Stage) => Promise<void>,
): Promise<LinksReport> {
  const random = new SeededRandom(seed);
  const scheduler = new Scheduler();
  const trace = new Trace(scheduler, options.tell);
  const over = new AbortController();
  const counts = new Map<string, number>();
  const plan = { ...drawPlan(random.fork("plan")), ...options.plan };
  trace.note("run", "plan", plan);
  const world: World = {
    ...{ scheduler, random, plan, over: over.signal, wrongs: [] },
    note(who, what, fields) {
      const { reason = "" } = (fields ?? {}) as { reason?: string };
      if (what === "cluster_event" && reason.startsWith("the links are resynchronizing")) {
        stage.mayCopy = true;
      }
      trace.note(who, what, fields);
    },
    count: (what, by = 1) => void counts.set(what, (counts.get(what) ?? 0) + by),
  };
  const way = new Way(world, (name) => sites.find((site) => site.name === name)?.members ?? []);
  const sites: Site[] = plan.sites.map((site, place) =>
    new Site(world, site, { way, hasArchive: place === 0 && plan.upsets.includes("restore") })
  );
  // A giver forgets a delete that all have met, though it never hears of its conflicts. A copy then removes it.
  const hasForgotten = plan.links.some(({ direction }) => direction !== "both") &&
    (plan.upsets.length > 0 || plan.logSizeBytesMax < wide.logSizeBytesMax);
  const history = { writes: [], sights: [], undoings: [], hasForgotten };
  const stage = {
    ...world,
    sites,
    way,
    history,
    isLinked: false,
    hasPolicies: false,
    calm: undefined,
    mayCopy: plan.logSizeBytesMax < wide.logSizeBytesMax,
    isBusy: true,
  };
  const wrong = new Promise<void>((resolve) => {
    const look = () => world.wrongs.length > 0 ? resolve() : scheduler.after(lookMs, look);
    look();
  });
  try {
    const playing = Promise.all(sites.map(begin)).then(() => play(stage));
    await scheduler.until(Promise.race([playing, wrong]), runMsMax);
    ok(world.wrongs.length === 0, world.wrongs[0]);
    await scheduler.until(judgeLeaks(sites.flatMap(({ members }) => members), scheduler));
    return { counts, simulatedMs: scheduler.nowMs, fingerprint: trace.crc };
  } finally {
    for (const site of sites) site.kill();
    over.abort();
  }
}

async function begin(site: Site): Promise<void> {
  await site.ready();
  if (!site.plan.isPlaced) return;
  const order = { kind: "rebalance", replicaCount: 2 } as const;
  await site.insist((node, options) => node.cluster.run(order, options));
}

/** Counts the keys that are sent for some writes. The counts begin anew if the work moves to another node. */
async function judgeEchoes(stage: Stage, clients: Clients): Promise<void> {
  const { sites, random, plan: { links: [{ caller, called, direction }] } } = stage;
  const sentCounts = async () =>
    (await Promise.all(sites.map(linksOf))).flat().map(({ counts }) => counts.sentKeys);
  const giver = sites.filter(({ name }) => name === (direction === "in" ? called : caller))[0];
  await eventually(stage, agreedMsMax, async () => {
    await pause(stage, 500);
    const before = await sentCounts();
    const messages = new Set<Uint8Array>();
    const watch = ({ bytes }: Step) => void messages.add(bytes);
    stage.way.watchers.add(watch);
    for (let count = 0; count < echoedCount; count++) {
      await clients.putNew(count % 2 === 0 ? giver : drawOne(random, sites));
      await pause(stage, 0, 100);
    }
    await pause(stage, 1_000);
    const sent = (await sentCounts()).map((count, place) => count - before[place]);
    stage.way.watchers.delete(watch);
    // Neither the expiry of an earlier key nor the full copy that a small log forces is an echo of these writes.
    const unrelated = [...messages].flatMap((bytes) => {
      const { keys = [], page } = decodeMessage(new Uint8Array(bytes));
      const isCopy = stage.mayCopy && page?.from.position === 0;
      return keys.filter(({ key }) => isCopy || key.includes("/brief/"));
    });
    const total = sent.reduce((sum, count) => sum + count) - unrelated.length;
    if (total < echoedCount / 2 || sent.some((count) => count < 0)) return `[${sent}] were sent`;
    ok(total <= sentCountMax * echoedCount, `[${sent}] keys were sent for ${echoedCount} writes`);
    stage.count("keys sent for counted writes", total);
    stage.count("counted writes", echoedCount);
    return undefined;
  });
}

/** Makes a subset of the faults, in three lanes. Resolves once the last is mended. */
async function strike(stage: Stage): Promise<void> {
  const { scheduler, random, plan } = stage;
  const endMs = scheduler.nowMs + plan.durationMs;
  const make = async (name: string, fault: Fault) => {
    stage.note("nemesis", name);
    stage.count(`fault: ${name}`);
    await fault(stage);
  };
  let isUpset = true;
  const lane = async (faults: Record<string, Fault>, quietMsMax: number) => {
    const all = Object.keys(faults);
    for (const name of all) stage.count(`fault: ${name}`, 0);
    const names = drawSubset(random.fork(all[0]), all, { countMin: 2 });
    // Links that were upset need some peace to come to an end.
    while (scheduler.nowMs < endMs + (isUpset ? plan.durationMs : 0)) {
      const name = drawOne(random, names);
      await make(name, faults[name]);
      await pause(stage, 1, quietMsMax);
    }
  };
  const upset = async () => {
    for (const name of plan.upsets) {
      await pause(stage, 0, 3_000);
      await make(name, upsets[name]);
    }
    isUpset = false;
  };
  await Promise.all([lane(wayFaults, 1_500), lane(siteFaults, 1_000), upset()]);
}

/** Writes concurrently at all sites, if the faults happen to have left no conflict to decide. */
async function provokeConflict(stage: Stage, clients: Clients): Promise<void> {
  const { sites } = stage;
  for (let round = 0; round < 20; round++) {
    const readings = await Promise.all(sites.map(readSite));
    if (readings.some(({ conflicts }) => conflicts.size > 0)) return;
    await Promise.all([...sites, ...sites].map((site) => clients.act(site, 15)));
    await eventually(stage, agreedMsMax, () => whyNotAgreed(stage));
  }
}

/** Decides a conflict of some keys. Each must end, with the chosen value, wherever the decision comes. */
async function decide(stage: Stage): Promise<void> {
  const { sites, random, plan } = stage;
  const readings = await Promise.all(sites.map(readSite));
  const [most] = readings.toSorted((left, right) => right.conflicts.size - left.conflicts.size);
  const site = sites[readings.indexOf(most)];
  ok(most.conflicts.size > 0, "The run has had no conflict");
  stage.count("keys with conflicts", most.conflicts.size);
  const plain = [...most.conflicts].filter(([key]) => key.includes("plain/")).slice(0, 4);
  const decisions = await Promise.all(plain.map(async ([key, conflicts]) => {
    const conflict = drawOne(random, conflicts);
    const command = {
      ...{ kind: "resolve", key, name: conflict.name } as const,
      take: drawOne(random, ["lost", "shown"] as const),
    };
    stage.note(site.name, "decides", command);
    await site.insist((node, options) => node.database.run(command, options));
    return { ...command, text: textOf(conflict[command.take].value) };
  }));
  await eventually(stage, agreedMsMax, async () => {
    for (const { site: name, values, conflicts } of await Promise.all(sites.map(readSite))) {
      for (const { key, name: id, text } of decisions) {
        const isPeer = sourcesOf(plan, name, key).has(site.name) &&
          sourcesOf(plan, site.name, key).has(name);
        const isOpen = conflicts.get(key)?.some((conflict) => conflict.name === id) === true;
        const shown = values.get(key)?.text ?? null;
        if (isPeer && (isOpen || shown !== text)) return `${name} has ${shown} in ${key}: ${id}`;
      }
    }
    return undefined;
  });
  stage.count("conflicts decided", decisions.length);
}
