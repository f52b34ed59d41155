/**
 * A server that has stopped leaves no timer behind, whatever its background work was waiting for.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { createServer, readConfig } from "../../server/mod.ts";
import { silentLogger, SystemClock } from "../../storage/env/mod.ts";
import { isLongRun } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { smallNode } from "./cli/harness.ts";

/** Records where each pending timer and sleep was started. */
class RecordingClock extends SystemClock {
  readonly pending = new Set<Error>();

  override sleep(delayMs: number) {
    const origin = new Error(`sleep of ${delayMs} ms`);
    this.pending.add(origin);
    return super.sleep(delayMs).finally(() => this.pending.delete(origin));
  }

  override setTimer(delayMs: number, fire: () => void) {
    const origin = new Error(`timer of ${delayMs} ms`);
    this.pending.add(origin);
    const timer = super.setTimer(delayMs, () => {
      this.pending.delete(origin);
      fire();
    });
    return {
      cancel: () => {
        this.pending.delete(origin);
        timer.cancel();
      },
    };
  }
}

Deno.test(
  "a node that is stopped just after a restart leaves no timer",
  { ignore: !isLongRun },
  () =>
    withFolder(async (dataDir) => {
      // The etcd port begins with a read, which polls until the versions reserved by the previous run have passed.
      const listen = "127.0.0.1:0";
      const flags = { ...smallNode, dataDir, shards: "2", listen, etcdListen: listen };
      for (const delayMs of [100, 0, 1, 2, 3, 5, 8, 12, 20, 30, 50, 0, 1, 2, 3, 5]) {
        const clock = new RecordingClock();
        const parts = { clock, logger: silentLogger };
        const server = createServer({ config: readConfig({ flags }), parts });
        await server.start();
        await setTimeout(delayMs);
        await server.stop();
        deepEqual(Array.from(clock.pending, ({ stack }) => stack), []);
      }
    }),
);
