import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { GroupHost, NodeLog, PeerChannel } from "../../../../consensus/mod.ts";
import { Archives } from "../../../../server/backup/archiving/archives.ts";
import { CleanStop } from "../../../../server/backup/archiving/clean_stop.ts";
import { Node } from "../../../../server/node/node.ts";
import { Repair } from "../../../../server/node/repair.ts";
import { type Service, ServiceRunner } from "../../../../server/node/startup/service_runner.ts";
import { ShardWorkers } from "../../../../server/node/startup/shard_workers.ts";
import { Router } from "../../../../sharding/router/router.ts";
import { Sampler } from "../../../../sharding/shard/maintenance/sampler.ts";
import { SeededRandom, silentLogger } from "../../../../storage/env/mod.ts";
import { InlineCompactionExecutor } from "../../../../storage/merge/executor.ts";
import { Engine } from "../../../../storage/mod.ts";
import { foundersOf, simWorld } from "../../../sharding/cluster/sim_members.ts";
import { DiskImage } from "../../../sim/disk/disk_image.ts";
import { SimDisk } from "../../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../../sim/node/single_node.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { target, TestStore } from "../../backup/archive_fixture.ts";

/** The order matters for safety. Change it only for a reason that `service_order.ts` gives. */
const serviceNames = [
  "settings",
  "archive positions",
  "oracle",
  "router",
  "shard set",
  "write rates",
  "cluster control",
  "archives",
  "fencing",
  "promotion readiness",
  "call retries",
  "resharder",
  "standby",
  "peer check",
  "cluster version",
  "file guard",
  "maintenance",
  "links",
  "job monitor",
];

/** The disk and archive of a node with two shards, which can be opened repeatedly. */
class Host {
  readonly world = simWorld();
  readonly clock = new SimClock(this.world.scheduler);
  readonly disk = new SimDisk(new DiskImage(), { clock: this.clock });
  readonly #store = new TestStore();
  readonly #fatal: unknown[] = [];

  /** Returns a host whose directory has a key. */
  static async withData(): Promise<Host> {
    const host = new Host();
    const node = await host.open();
    await host.world.scheduler.until(node.database.run(putText("key", "value"), host.#soon));
    await host.close(node);
    return host;
  }

  open(): Promise<Node> {
    const { disk, clock, world } = this;
    return world.scheduler.until(Node.open({
      disk,
      clock,
      dataDirectory,
      random: new SeededRandom(++world.startCount),
      logger: silentLogger,
      executor: new InlineCompactionExecutor({ disk, clock }),
      nodeName: "a",
      layout: { shardCount: 2 },
      options: { log: { segmentSizeBytes: 16_384 }, keepsLocalSnapshot: true },
      archives: [{ target, store: this.#store, everyMs: 100, backlogBytesMax: 1e9, flags: {} }],
      cluster: {
        founders: foundersOf(["a"]),
        transport: world.hub.transport("a"),
        introduction: () => ({ role: "data", zone: "", peerAddress: "a", apiUrl: "" }),
      },
      onFatal: (error) => this.#fatal.push(error),
    }));
  }

  close(node: Node): Promise<void> {
    return this.world.scheduler.until(node.close());
  }

  /** Checks that no file or lock is open, no task runs, and the directory opens again with its data. */
  async checkReleased(label: string): Promise<void> {
    const { scheduler } = this.world;
    equal(this.disk.openFileCount, 0, `${label}: open files and locks`);
    const { operationCount } = this.disk;
    // A timer that was already set may still fire, but must not set another.
    await scheduler.run(60_000);
    const { firedCount } = scheduler;
    await scheduler.run(2 * 3_600_000);
    equal(scheduler.firedCount, firedCount, `${label}: timers`);
    equal(this.disk.operationCount, operationCount, `${label}: use of the unlocked directory`);
    deepEqual(this.#fatal, [], label);

    const node = await this.open();
    const { value } = await scheduler.until(node.database.get("key", this.#soon));
    equal(new TextDecoder().decode(value?.bytes), "value", label);
    await this.close(node);
  }

  get #soon(): { deadlineMs: number } {
    return { deadlineMs: this.clock.monotonicMs() + 20_000 };
  }
}

type Method = (this: unknown, ...inputs: never[]) => unknown;

/** Replaces a method until the result is disposed of. `around` receives a function that calls the original. */
function intercept(
  owner: object,
  name: string,
  around: (original: () => unknown) => unknown,
): Disposable {
  const original: Method = Reflect.get(owner, name);
  Reflect.set(owner, name, function (this: unknown, ...inputs: never[]): unknown {
    return around(() => original.apply(this, inputs));
  });
  return { [Symbol.dispose]: () => void Reflect.set(owner, name, original) };
}

/** Passes each service of a starting node through a function, until the result is disposed of. */
function mapServices(change: (service: Service) => Service): Disposable {
  const { start } = ServiceRunner.prototype;
  ServiceRunner.prototype.start = function (services): void {
    start.call(this, services.map(change));
  };
  return { [Symbol.dispose]: () => ServiceRunner.prototype.start = start };
}

function fail(): never {
  throw new Error("planted");
}

Deno.test("A node completes its archives, stops its services in reverse, and closes its data last", async () => {
  const host = await Host.withData();
  const log: string[] = [];
  using patches = new DisposableStack();
  patches.use(mapServices((service) => ({
    ...service,
    start: (onStop) => {
      log.push(service.name);
      service.start?.(onStop);
    },
    stop: () => {
      log.push(service.name);
      return service.stop?.();
    },
  })));
  const node = await host.open();
  deepEqual(log.splice(0), serviceNames);

  const steps = [
    ["last flush", CleanStop.prototype, "run"],
    ["shard workers", Sampler.prototype, "stop"],
    ["routing", Router.prototype, "stop"],
    ["groups", GroupHost.prototype, "close"],
    ["tree", Engine.prototype, "close"],
    ["log", NodeLog.prototype, "close"],
    ["channel", PeerChannel.prototype, "close"],
    ["drain", ServiceRunner.prototype, "drain"],
  ] as const;
  for (const [label, owner, name] of steps) {
    patches.use(intercept(owner, name, (original) => {
      ok(host.disk.openFileCount > 0, `${label} runs under the lock`);
      log.push(label);
      return original();
    }));
  }
  await host.close(node);
  patches.dispose();
  // The stop of the peer check is one that its start has registered, so its entry in the log comes later.
  const isTimely = (name: string): boolean => name !== "peer check";
  deepEqual(log.filter(isTimely), [
    "last flush",
    ...serviceNames.filter(isTimely).reverse(),
    ...["shard workers", "routing", "groups", "tree", "tree", "log", "channel", "drain"],
  ]);
  await host.checkReleased("a clean shutdown");
});

Deno.test("A node leaves nothing behind if any service fails to start", async () => {
  const host = await Host.withData();
  for (const name of serviceNames) {
    for (const isStartedFirst of [false, true]) {
      {
        using _ = mapServices((service) => {
          const start = (onStop: AsyncDisposableStack): void => {
            if (isStartedFirst) service.start?.(onStop);
            fail();
          };
          return service.name === name ? { ...service, start } : service;
        });
        await rejects(host.open(), /planted/, name);
      }
      await host.checkReleased(name);
    }
  }
});

Deno.test("A node leaves nothing behind if opening or building a part fails", async () => {
  const host = await Host.withData();
  const steps = [
    [SimDisk.prototype, "lock"],
    [PeerChannel.prototype, "start"],
    [NodeLog, "open"],
    [Engine, "open"],
    [GroupHost.prototype, "openGroup"],
    [PeerChannel.prototype, "identify"],
    [ShardWorkers.prototype, "start"],
    [Repair.prototype, "start"],
    [Archives.prototype, "targets"],
  ] as const;
  for (const [owner, name] of steps) {
    {
      using _ = intercept(owner, name, fail);
      await rejects(host.open(), /planted/, name);
    }
    await host.checkReleased(name);
  }
});

Deno.test("A node closes everything else if a service fails to stop, and reports the failure", async () => {
  const host = await Host.withData();
  for (const name of serviceNames) {
    {
      using _ = mapServices((service) => {
        const stop = async (): Promise<void> => {
          await service.stop?.();
          fail();
        };
        return service.name === name ? { ...service, stop } : service;
      });
      await rejects(host.close(await host.open()), /planted/, name);
    }
    await host.checkReleased(name);
  }
});

Deno.test("A node closes everything else if the last flush, or one of its shards, fails", async () => {
  const host = await Host.withData();
  const steps = [
    [CleanStop.prototype, "run"],
    [Repair.prototype, "stop"],
    [Engine.prototype, "close"],
    [GroupHost.prototype, "close"],
  ] as const;
  for (const [owner, name] of steps) {
    {
      const node = await host.open();
      let callCount = 0;
      using _ = intercept(owner, name, async (original) => {
        await original();
        if (++callCount === 1) fail();
      });
      await rejects(host.close(node), /planted/, name);
    }
    await host.checkReleased(name);
  }
});
