/**
 * Compares undo with a model on random histories, while the application writes and responses get lost.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { promote } from "../../server/backup/fencing/failover.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { onStage, retentionMs, type Stage } from "./stage.ts";

/** A write that had an effect. */
interface ModelWrite {
  readonly value: number | undefined;
  readonly isSelected: boolean;
}

const keys = Array.from({ length: 60 }, (_, at) => `${at % 10 === 0 ? "v" : "u"}/${at}`).sort();

for (const shardCount of [1, 4]) {
  for (const source of ["retained", "archive"]) {
    for (const event of ["no promotion", "a switchover", "a failover"]) {
      // A failover ends the retained history.
      if (source === "retained" && event === "a failover") continue;
      const isPlaced = shardCount === 4 && event === "no promotion" && source === "retained";
      const shape = { shardCount, ...isPlaced && { nodeCount: 4, replicaCount: 3 } };
      Deno.test(
        `undo agrees with its model: ${shardCount} shards, ${source}, ${event}`,
        withShare({ few: 1, sweep: 3 }, async (share) => {
          for (const seed of share.of(numbersTo(25))) {
            await onStage(seed, shape, (stage) => compare(stage, { source, event }));
          }
        }),
      );
    }
  }
}

async function compare(
  stage: Stage,
  { source, event }: { readonly source: string; readonly event: string },
): Promise<void> {
  const { pair } = stage;
  const { clock } = pair.sites;
  const random = pair.sites.random.fork(`history ${source} ${event}`);
  const pick = <Item>(items: readonly Item[]): Item => items[random.below(items.length)];
  const [by, op] = [pick(["script", undefined]), pick(["put", "delete", undefined] as const)];
  const clients = { app: stage.connect("app"), script: stage.connect("script") };
  const histories: Record<string, ModelWrite[]> = Object.fromEntries(keys.map((key) => [key, []]));
  let [isInPeriod, lastValue] = [false, 0];

  const write = async (token: "app" | "script", puts: Map<string, boolean>): Promise<void> => {
    const atomic = clients[token].atomic();
    for (const [key, isPut] of puts) {
      const value = isPut ? ++lastValue : undefined;
      if (isPut) atomic.set(key, value);
      else atomic.delete(key);
      const isSelected = isInPeriod && key.startsWith("u/") && (by ?? token) === token &&
        op !== (isPut ? "delete" : "put");
      if (value !== histories[key].at(-1)?.value) histories[key].push({ value, isSelected });
    }
    await atomic.commit();
  };
  /** Three writers share the keys, so that the order of each key's writes is known. */
  const inParallel = (writer: (own: readonly string[]) => Promise<void>) =>
    Promise.all([0, 1, 2].map((lane) => writer(keys.filter((_, at) => at % 3 === lane))));
  const writeSome = (count: number) =>
    inParallel(async (own) => {
      for (let left = count; left > 0; left--) {
        const some = Array.from({ length: 1 + random.below(3) }, () => pick(own));
        const puts = new Map(some.map((key) => [key, random.below(5) < 3]));
        await write(pick(["app", "script"] as const), puts);
      }
    });

  await writeSome(15);
  const since = await stage.mark();
  isInPeriod = true;
  await writeSome(8);
  if (event === "a switchover") await pair.switchOver();
  if (event === "a failover") {
    await clock.sleep(3_000);
    pair.east.kill("east0");
    await promote(pair.west, { force: true });
    // The old clients could not tell whether the lost primary had applied their next write.
    for (const name of ["app", "script"] as const) {
      await (clients[name] = stage.connect(name)).get("v");
    }
  }
  await writeSome(8);
  const until = await stage.mark();
  isInPeriod = false;
  if (source === "archive" && event !== "a failover") await clock.sleep(3 * retentionMs);
  await writeSome(2);

  // The application writes while the history is read, and again before the first commits.
  const touched = new Set<string>();
  const interfere = () =>
    inParallel(async (own) => {
      const key = pick(own);
      touched.add(key);
      await clock.sleep(random.below(20));
      await write("app", new Map([[key, true]]));
      if (random.below(2) === 0) await write("app", new Map([[key, false]]));
    });
  let [writing, roundCount] = [interfere(), 0];
  stage.beforeCommit = async () => {
    if (++roundCount > 3) return;
    await writing;
    writing = interfere();
    await clock.sleep(random.below(60));
  };
  stage.clients.losesResponse = () => random.below(12) === 0;
  const request = { since, until, by, op };
  const first = await stage.undo(request);
  await writing;
  stage.beforeCommit = () => {};
  equal(first.source, source);

  const valuesOf = (valueOf: (history: ModelWrite[]) => number | undefined) =>
    Object.fromEntries(
      keys.map((key) => [key, valueOf(histories[key])]).filter(([, value]) => value !== undefined),
    );
  deepEqual(await stage.values(keys), valuesOf((history) => model(history).value));
  const untouched = (some: readonly string[]) => some.filter((key) => !touched.has(key));
  const conflicts = keys.filter((key) => model(histories[key]).isSkipped);
  deepEqual(untouched(first.changed), untouched(conflicts));

  const repeat = await stage.undo(request);
  deepEqual([repeat.reverted, repeat.changed], [[], first.changed]);
  await stage.undo({ since: until, op: "undo" });
  deepEqual(await stage.values(keys), valuesOf((history) => history.at(-1)?.value));
}

/** A key loses its trailing selected writes, unless another write has built on the effect of a selected one. */
function model(history: readonly ModelWrite[]): { value: number | undefined; isSkipped: boolean } {
  const intended = (end: number) =>
    history.slice(0, end).findLast(({ isSelected }) => !isSelected)?.value;
  const isSkipped = history.some(({ isSelected }, at) =>
    !isSelected && history[at - 1]?.value !== intended(at)
  );
  return { value: isSkipped ? history.at(-1)?.value : intended(history.length), isSkipped };
}
