/**
 * A node in virtual time with the memory plan of the real one, whose ports are called without a socket.
 *
 * @module
 */
import { buildApp } from "../../server/app.ts";
import { nodeOptions } from "../../server/assembly/node_options.ts";
import { readConfig } from "../../server/mod.ts";
import { SimPort } from "../server/api/etcd/sim_port.ts";
import type { GeneratedRequest } from "../server/every_route/vocabulary.ts";
import { foundersOf, SimMember, type SimWorld } from "../sharding/cluster/sim_members.ts";
import { memoryLimitBytes } from "./case.ts";
import type { CountingClock } from "./counting_clock.ts";
import { shardCount } from "./datasets.ts";
import type { Subject } from "./subject.ts";

export class SimulatedNode implements Subject {
  /** The most that the pools have reserved together, whenever a request or a sleep has ended. */
  reservedBytesMax = 0;
  readonly port: SimPort;
  readonly #clock: CountingClock;
  readonly #app: ReturnType<typeof buildApp>;

  private constructor(port: SimPort, clock: CountingClock) {
    this.port = port;
    this.#clock = clock;
    this.#app = buildApp(port.server.context, port.server);
  }

  /** The caller advances the time. */
  static async open(world: SimWorld, clock: CountingClock): Promise<SimulatedNode> {
    const config = readConfig({
      flags: { memoryLimit: `${memoryLimitBytes}`, retention: "1h", etcdListen: "127.0.0.1:0" },
    });
    const member = await SimMember.open(world, "n", undefined, {
      ...{ founders: foundersOf(["n"]), shardCount, options: nodeOptions(config), clock },
    });
    await clock.sleep(3_000);
    return new SimulatedNode(new SimPort(member, { memoryLimitBytes }), clock);
  }

  async send({ port, target, ...rest }: GeneratedRequest, signal?: AbortSignal): Promise<Response> {
    const request = new Request(`http://localhost${target}`, { ...rest, signal });
    // Each request arrives in its own callback.
    await this.#clock.sleep(0);
    const response = await (port === "api" ? this.#app.fetch(request) : this.port.handle(request));
    this.#sample();
    return response;
  }

  async sleep(delayMs: number): Promise<void> {
    await this.#clock.sleep(delayMs);
    this.#sample();
  }

  workMs(): number {
    return this.#clock.workMs;
  }

  #sample(): void {
    const usedBytes = Object.values(this.port.server.memory).reduce(
      (sum, pool) => sum + pool.usedBytes,
      0,
    );
    this.reservedBytesMax = Math.max(this.reservedBytesMax, usedBytes);
  }
}
