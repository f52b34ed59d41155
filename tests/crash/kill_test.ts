import { equal } from "node:assert/strict";
import { ServerProcess, withServers } from "../support/server_process.ts";
import { numbersTo, withShare } from "../support/share.ts";
import { smallTree, Writers } from "./writers.ts";

Deno.test(
  "kill -9 under load loses nothing acknowledged, again and again",
  withShare({ few: 2, sweep: 6 }, (share) =>
    withServers(smallTree, async (start, options) => {
      const writers = new Writers();
      for (const round of share.of(numbersTo(20))) {
        const server = await start();
        await writers.check(server);
        const running = writers.run(server, { round, writerCount: 16, valueSizeBytes: 400 });
        await writers.until(200 + round * 30);
        await server.kill();
        await running;
        // A start takes some 200 ms on an idle machine: most of these kills come in the middle of it.
        await ServerProcess.startAndKill(options, 100 + round * 15);
      }
      const server = await start();
      await writers.check(server);
      equal(await server.stop(), 0);
    })),
);
