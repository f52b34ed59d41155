import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import type { AnkyloError, Client, Fence } from "../../../client/mod.ts";
import { sleep } from "../../../client/core/time.ts";
import { inVirtualWorld, unreachable } from "../virtual_world.ts";

function write(db: Client, held: Fence): Promise<string> {
  return db.atomic().fence(held).add("count", 1).commit();
}

function isLost({ code, problem }: AnkyloError): boolean {
  return code === "gone" && problem?.code === "lock_lost";
}

// Guarantee: LCK-3
Deno.test("a lock fences writes across renewals, and not after it is taken again", () =>
  inVirtualWorld(async ({ join }) => {
    const { db } = join();
    const former = await db.lock("a", async (lock) => {
      await write(db, lock);
      await sleep(70_000);
      await write(db, lock);
      await db.transaction((tx) => void tx.fence(lock).add("count", 1));
      return lock;
    }, { holder: "ada" });
    await rejects(write(db, former), isLost);
    await db.lock("a", async () => {
      await sleep(15_000);
      let runCount = 0;
      await rejects(db.transaction((tx) => void tx.fence(former).add("count", ++runCount)), isLost);
      equal(runCount, 1);
    }, { holder: "ada" });
    equal(await db.get("count"), 3);
  }));

Deno.test("a lock or a lease that has expired fences no write", () =>
  inVirtualWorld(async ({ join, store }) => {
    const [holder, { db }] = [join(), join()];
    await using lease = await holder.db.lease("10s");
    await holder.db.lock("a", async ({ key, token }) => {
      const fences = [{ key, token }, { id: lease.id }];
      await sleep(15_000);
      for (const fence of fences) await write(db, fence);
      holder.network = unreachable;
      await sleep(31_000);
      for (const fence of fences) await rejects(write(db, fence), isLost);
      holder.network = store;
    });
    equal(await db.get("count"), 2);
  }));

Deno.test("fence() rejects what is neither a lock nor a lease", () =>
  inVirtualWorld(({ join }) => {
    const { db } = join();
    for (const given of [undefined, "lock/a", { token: "0" }, { key: "lock/a" }, { id: "" }]) {
      throws(() => db.atomic().fence(given as Fence), { code: "invalid" });
    }
    return Promise.resolve();
  }));

Deno.test("a renewed lock reports an overwrite", () =>
  inVirtualWorld(async ({ join }) => {
    const { db } = join();
    await db.lock("a", async ({ key, signal }) => {
      await sleep(70_000);
      equal(signal.aborted, false);
      await db.delete(key);
      await sleep(11_000);
      deepEqual(
        [signal.reason.code, signal.reason.problem.code],
        ["conflict", "precondition_failed"],
      );
    });
  }));
