/**
 * Events that end jobs in other ways than by a plain acknowledgement.
 *
 * @module
 */
import { escaped } from "./caller.ts";
import { itemIdOf, queueOf } from "./fixture.ts";
import { use } from "./owner_steps.ts";
import { type Event, onEach, type Step, type Way } from "./scene.ts";

const acknowledge: Step = (item, caller) =>
  caller.http("POST /v1/txn", {
    body: { mutations: [{ op: "ack", queue: queueOf(item), id: itemIdOf(item) }] },
  });

export const queueEvents = {
  cancel: {
    title: "Cancel by `jobId`",
    ways: {
      http: onEach((item, caller) =>
        caller.http(`DELETE /v1/queues/${escaped(queueOf(item))}/jobs/${escaped(`${item.jobId}`)}`)
      ),
    },
  },
  transactionAck: { title: "`ack` in a transaction", ways: { http: onEach(acknowledge) } },
  transactionAckInUse: {
    title: "`ack` in a transaction, of a job used since",
    ways: {
      async http(scene) {
        const before = structuredClone(scene.fixture.items);
        await scene.prepare(use.http);
        await scene.each(({ kind }, caller, fixture) => acknowledge(before[kind], caller, fixture));
      },
    },
  },
  purgeDead: { title: "Purge of dead jobs", ways: { http: purge("dead") } },
  deadPrefixDelete: {
    title: "Prefix delete of `QUEUE/dead/`",
    ways: {
      http: onEach(({ prefix }, caller) =>
        caller.http(`DELETE /v1/kv?prefix=${escaped(`${prefix}dead/`)}`)
      ),
    },
  },
  purgeWaiting: { title: "Purge of waiting jobs", ways: { http: purge("waiting") } },
} satisfies Record<string, Event>;

function purge(state: "dead" | "waiting"): Way {
  return onEach((item, caller) =>
    caller.http(`POST /v1/queues/${escaped(queueOf(item))}/purge?state=${state}`)
  );
}
