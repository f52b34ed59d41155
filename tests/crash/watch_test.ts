import { deepEqual, equal, ok } from "node:assert/strict";
import { Watcher } from "../datasets/watcher.ts";
import { type ServerProcess, withServers } from "../support/server_process.ts";
import { isSweep, numbersTo, withShare } from "../support/share.ts";
import { get, put, smallTree, Writers } from "./writers.ts";

async function putForAWhile(server: ServerProcess, key: string, ttl: string): Promise<void> {
  equal(await put(server, `${key}?ttl=${ttl}`, "for a while"), 200);
}

/** Checks that the watch told every acknowledged write, and every change once. */
function checkWatch({ commits }: Watcher, { acknowledged }: Writers): void {
  const told = new Set<string>();
  for (const { op, key, value, versionstamp } of commits.flatMap(({ events }) => events)) {
    ok(op === "set" || op === "expire", op);
    const line = `${op} ${key} ${value ?? versionstamp}`;
    ok(!told.has(line), `${line} was told twice`);
    told.add(line);
  }
  deepEqual(acknowledged.filter(({ key, value }) => !told.has(`set ${key} ${value}`)), []);
}

Deno.test(
  "over kill -9 a watch misses nothing, and what has expired stays away",
  { ignore: !isSweep },
  withShare(2, (share) =>
    withServers(smallTree, async (start) => {
      const writers = new Writers();
      const watcher = new Watcher({ prefix: "" });
      const rounds: number[] = [];
      for (const round of share.of(numbersTo(12))) {
        const server = await start();
        for (const earlier of rounds) {
          equal(await get(server, `brief/${earlier}`), undefined, "it had expired before the kill");
        }
        rounds.push(round);
        await writers.check(server);
        await watcher.connect(server.url);
        await putForAWhile(server, `brief/${round}`, "20ms");
        // It may expire while no server runs.
        await putForAWhile(server, `open/${round}`, "150ms");
        const running = writers.run(server, { round, writerCount: 8, valueSizeBytes: 300 });
        await writers.until(250);
        const vacuum = await fetch(`${server.url}/v1/admin/vacuum`, { method: "POST" });
        ok(vacuum.ok, await vacuum.text());
        while (await get(server, `brief/${round}`) !== undefined);
        await server.kill();
        await running;
        await watcher.broken();
      }
      const server = await start();
      await watcher.connect(server.url);
      const expired = () =>
        watcher.commits.flatMap(({ events }) => events).filter(({ op }) => op === "expire");
      await watcher.until(() => expired().length === 2 * rounds.length, "every expiry");
      await writers.check(server);
      await put(server, "last", "1");
      const isLast = () => watcher.commits.at(-1)?.events.at(-1)?.key === "last";
      await watcher.until(isLast, "the last write");
      checkWatch(watcher, writers);
      equal(watcher.connectionCount, rounds.length + 1);
      equal(await server.stop(), 0);
      await watcher.close();
    })),
);
