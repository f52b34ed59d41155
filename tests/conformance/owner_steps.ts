/**
 * What the owner of each kind does with it: an application, a lease holder, a worker or a lock holder.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { type Caller, escaped } from "./caller.ts";
import { type Item, itemIdOf, newTtl, queueOf } from "./fixture.ts";
import { type Kind, lockValue } from "./kinds.ts";
import type { Step } from "./scene.ts";

/** The same step over HTTP and with the CLI. */
interface OwnerStep {
  readonly http: Step;
  readonly cli: Step;
}

const update: OwnerStep = {
  http: ({ key }, caller) => caller.batch({ op: "merge", key, value: { n: 7 } }),
  cli: ({ key }, caller) => caller.cli(["patch", key, '{"n":7}']),
};

const touch: OwnerStep = {
  http: ({ key }, caller) => caller.batch({ op: "touch", key, ttl: newTtl }),
  cli: ({ key }, caller) => caller.cli(["touch", key, newTtl]),
};

const remove: OwnerStep = {
  http: ({ key }, caller) => caller.http(`DELETE /v1/kv/${escaped(key)}`),
  cli: ({ key }, caller) => caller.cli(["del", key]),
};

const renewLease: OwnerStep = {
  http: (_, caller, { leases }) => caller.http(`PUT /v1/leases/${leases.original}`),
  cli: (_, caller, { leases }) => caller.cli(["lease", "renew", leases.original]),
};

const revokeLease: OwnerStep = {
  http: (_, caller, { leases }) => caller.http(`DELETE /v1/leases/${leases.original}`),
  cli: (_, caller, { leases }) => caller.cli(["lease", "revoke", leases.original]),
};

const take: OwnerStep = {
  http: async (item, caller) =>
    rename(item, await caller.http(`POST ${queuePath(item)}/take?for=1h&wait=1m`)),
  cli: (item, caller) => queueCommand(item, caller, ["take", "--lease=1h", "--wait=1m"]),
};

/** A take that finds nothing, which the command reports as a failure. */
const pollOverHttp: Step = (item, caller) => caller.http(`POST ${queuePath(item)}/take`);
const poll: OwnerStep = { http: pollOverHttp, cli: pollOverHttp };

const extend: OwnerStep = {
  http: async (item, caller) =>
    rename(item, await caller.http(`PUT ${queuePath(item)}/${itemIdOf(item)}?for=2h`)),
  cli: (item, caller) => queueCommand(item, caller, ["extend", itemIdOf(item), "--lease=2h"]),
};

const release: OwnerStep = {
  http: (item, caller) =>
    caller.http(`POST /v1/queues/${escaped(queueOf(item))}/release`, {
      body: { id: itemIdOf(item) },
    }),
  cli: (item, caller) => caller.cli(["queue", "release", queueOf(item), itemIdOf(item)]),
};

const redrive: OwnerStep = {
  http: (item, caller) =>
    caller.http(`POST /v1/queues/${escaped(queueOf(item))}/redrive`, { body: {} }),
  cli: (item, caller) => caller.cli(["queue", "redrive", queueOf(item)]),
};

const acknowledge: OwnerStep = {
  http: async (item, caller) =>
    equal((await caller.http(`DELETE ${queuePath(item)}/${itemIdOf(item)}`)).deleted, true),
  cli: (item, caller) => caller.cli(["queue", "ack", queueOf(item), itemIdOf(item)]),
};

const renewLock: OwnerStep = {
  async http(item, caller) {
    const renewal = { op: "set", key: item.key, value: lockValue, ttl: newTtl };
    item.version = (await caller.batch({ ...renewal, ifMatch: item.version })).versionstamp;
  },
  async cli(item, caller) {
    const args = ["put", item.key, lockValue, "--ttl", newTtl, "--if-match", item.version];
    item.version = (await caller.cli(args)).trim();
  },
};

const releaseLock: OwnerStep = {
  http: ({ key, version }, caller) => caller.batch({ op: "delete", key, ifMatch: version }),
  cli: ({ key, version }, caller) => caller.cli(["del", key, "--if-match", version]),
};

/** The ordinary next step with each kind. */
export const use: OwnerStep = byKind({
  plain: update,
  expiring: touch,
  leased: renewLease,
  indexed: update,
  delayed: poll,
  ready: take,
  named: take,
  moved: take,
  running: extend,
  lastAttempt: release,
  retrying: poll,
  dead: redrive,
  lock: renewLock,
});

/** The step that ends each kind. */
export const finish: OwnerStep = byKind({
  plain: remove,
  expiring: remove,
  leased: revokeLease,
  indexed: remove,
  delayed: acknowledge,
  ready: acknowledge,
  named: acknowledge,
  moved: acknowledge,
  running: acknowledge,
  lastAttempt: acknowledge,
  retrying: acknowledge,
  dead: acknowledge,
  lock: releaseLock,
});

function byKind(steps: Readonly<Record<Kind, OwnerStep>>): OwnerStep {
  return {
    http: (item, caller, fixture) => steps[item.kind].http(item, caller, fixture),
    cli: (item, caller, fixture) => steps[item.kind].cli(item, caller, fixture),
  };
}

function queuePath(item: Item): string {
  return `/v1/queue/${escaped(queueOf(item))}`;
}

async function queueCommand(item: Item, caller: Caller, [name, ...args]: string[]): Promise<void> {
  const output = await caller.cli(["queue", name, queueOf(item), ...args, "-o", "json"]);
  rename(item, JSON.parse(output));
}

function rename(item: Item, { id }: { readonly id: string }): void {
  item.key = item.prefix + id;
}
