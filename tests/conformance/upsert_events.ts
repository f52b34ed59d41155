/**
 * Upserts of keys that exist, and of keys that have just gone. Quotas, a full disk and limited tokens are in
 * `limit_events.ts`, which attempts every mutation.
 *
 * @module
 */
import { errorOf, escaped, until } from "./caller.ts";
import { deletePrefix } from "./history_events.ts";
import { linkOthers, replicated } from "./link_events.ts";
import { type Event, on, onEach, type Scene, type Step, type Way } from "./scene.ts";

/** Writes `{"n":7}` if the key is absent or has a smaller `n`. */
const upsert: Step = ({ key }, caller) =>
  caller.http("POST /v1/txn", {
    body: {
      checks: [{ key, where: ["n<7"], orAbsent: true }],
      mutations: [{ op: "merge", key, value: { n: 7 }, upsert: true }],
    },
  });

export const upsertEvents = {
  orAbsent: {
    title: "A write with `orAbsent`",
    ways: {
      transaction: onEach(upsert),
      client: onEach(({ key }, caller) =>
        caller.client((db) => db.merge(key, { n: 7 }, { where: ["n!=7"], orAbsent: true }))
      ),
      cli: onEach(({ key }, caller) =>
        caller.cli(["patch", key, '{"n":7}', "--upsert", "--where", "n!=7", "--or-absent"])
      ),
    },
  },
  upsertOfGone: {
    title: "An upsert of a deleted or expired key",
    ways: {
      "after a prefix delete": upsertAfter(deletePrefix),
      "after the expiry": upsertAfter(expire),
      async "then restored"(scene) {
        const { name, prefix } = scene.fixture;
        await upsertAfter(deletePrefix)(scene);
        const { versionstamp } = await scene.node.root.http(`PUT /v1/kv/marker/${name}`, {
          body: 0,
        });
        await deletePrefix(scene);
        await scene.node.root.cli(["restore", "--to", versionstamp, "--prefix", prefix]);
      },
    },
  },
  linkedUpsert: {
    title: "Linked: an upsert of a deleted key, at the peer",
    ways: {
      http: on("private", async (scene) => {
        const peer = scene.observed = await scene.nodes.start();
        await linkOthers(scene, peer);
        await upsertAfter(deletePrefix)(scene);
        await replicated(scene, peer);
      }),
    },
  },
} satisfies Record<string, Event>;

function upsertAfter(remove: Way): Way {
  return async (scene) => {
    await remove(scene);
    await scene.each(upsert);
  };
}

function expire(scene: Scene): Promise<void> {
  return scene.prepare(async ({ key }, root) => {
    await root.batch({ op: "touch", key, ttl: "1ms" });
    await until(async () => await errorOf(root.http(`GET /v1/kv/${escaped(key)}`)) !== undefined);
  });
}
