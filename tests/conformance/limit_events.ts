/**
 * The owners' own steps, without limits and under a full quota, a full disk or a limited token.
 *
 * @module
 */
import { errorOf, escaped, until } from "./caller.ts";
import { isApplicable } from "./cells.ts";
import { deletePrefix } from "./history_events.ts";
import { mutationEvents } from "./mutation_events.ts";
import { finish, use } from "./owner_steps.ts";
import { type Event, onEach, type Scene, type Way } from "./scene.ts";

const useEach = onEach(use.http);
const finishEach = onEach(finish.http);

export const limitEvents = {
  use: { title: "Use", ways: { http: useEach, cli: onEach(use.cli) } },
  finish: { title: "Finish", ways: { http: finishEach, cli: onEach(finish.cli) } },

  quotaWrite: { title: "Full quota: write", ways: { http: underFullQuota(everyWrite) } },
  quotaUse: { title: "Full quota: use", ways: { http: underFullQuota(useEach) } },
  quotaFinish: {
    title: "Full quota: finish",
    ways: { http: underFullQuota(finishEach), prefix: underFullQuota(deletePrefix) },
  },

  diskWrite: { title: "Full disk: write", ways: { http: onFullDisk(everyWrite) } },
  diskUse: { title: "Full disk: use", ways: { http: onFullDisk(useEach) } },
  diskFinish: {
    title: "Full disk: finish",
    ways: { http: onFullDisk(finishEach), prefix: onFullDisk(deletePrefix) },
  },

  writeTokenUse: {
    title: "Another token with `write`: use",
    ways: { http: withToken((prefix) => ({ prefix, can: "write" }), useEach) },
  },
  writeTokenFinish: {
    title: "Another token with `write`: finish",
    ways: { http: withToken((prefix) => ({ prefix, can: "write" }), finishEach) },
  },
  forbiddenToken: {
    title: "A token without `write`",
    ways: {
      "read only": withToken((prefix) => ({ prefix, can: "read" }), everything),
      "another prefix": withToken(() => ({ prefix: "other/", can: "admin" }), everything),
    },
  },
} satisfies Record<string, Event>;

/** Attempts every mutation that stores a value, as a transaction. */
async function everyWrite(scene: Scene): Promise<void> {
  for (const [op, { ways: { transaction } }] of Object.entries(mutationEvents)) {
    if (op !== "delete" && isApplicable<Way>(transaction)) await transaction(scene);
  }
}

async function everything(scene: Scene): Promise<void> {
  for (const way of [everyWrite, useEach, finishEach]) await way(scene);
}

function underFullQuota(way: Way): Way {
  return async (scene) => {
    const { root } = scene.node;
    const path = `/v1/admin/quotas?prefix=${escaped(scene.fixture.prefix)}`;
    await root.http(`PUT ${path}`, { body: { bytes: "1B" } });
    await untilWritesGet(scene, "quota_exceeded");
    await way(scene);
    await root.http(`DELETE ${path}`);
    await untilWritesGet(scene, undefined);
  };
}

function onFullDisk(way: Way): Way {
  return async (scene) => {
    const { disk } = scene.node;
    disk.isFull = true;
    try {
      await untilWritesGet(scene, "disk_full");
      await way(scene);
    } finally {
      disk.isFull = false;
    }
    await untilWritesGet(scene, undefined);
  };
}

/** Waits until a write to each item's shard has an outcome. The writes change nothing. */
function untilWritesGet(scene: Scene, code: string | undefined): Promise<void> {
  return scene.prepare(({ key }, root) => {
    const write = { op: "set", key, value: 0, ifMatch: "0".repeat(19) + "1" };
    return until(async () => await errorOf(root.batch(write)) === (code ?? "precondition_failed"));
  });
}

function withToken(permission: (prefix: string) => object, way: Way): Way {
  return async (scene) => {
    const { name, prefix } = scene.fixture;
    const body = { name, rights: [permission(prefix)] };
    scene.token = (await scene.node.root.http("POST /v1/admin/tokens", { body })).token;
    await way(scene);
  };
}
