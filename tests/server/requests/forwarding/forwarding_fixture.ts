/**
 * A node whose application passes requests on to two others, over a network in memory. A test
 * answers for the others.
 *
 * @module
 */
import type { Hono } from "npm:hono@5.0.10";
import { type AppConfig, appConfig } from "../../../../server/requests/context/context.ts";
import { PassedRequests } from "../../../../server/requests/forwarding/passed_requests.ts";
import { Timeouts } from "../../../../server/requests/exchange/timeouts.ts";
import type { ArchiveAdmin, PeerChannel } from "../../../../server/node/mod.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { channelOver, MemoryHub } from "../../../consensus/memory_transport.ts";
import { FlowingClock } from "../../../sim/time/flowing_clock.ts";
import { application } from "../../../support/server/application.ts";
import { idleNode, noArchives } from "../../../support/server/harness.ts";
import { memberView, MemoryCluster } from "../../../support/server/memory_cluster.ts";
import { MemoryDatabase } from "../../../support/server/memory_database.ts";

/** A request as another node gets it. */
export interface Sent {
  /** The name of the node that got it. */
  readonly to: string;
  readonly method: string;
  /** Path and query, as the client sent them. */
  readonly target: string;
  readonly headers: Headers;
  readonly body: string;
  readonly signal: AbortSignal;
}

/** Answers for another node. */
export type Answer = (sent: Sent, count: number) => Response | Promise<Response>;

/** The nodes node1 (the application under test), node2 (the leader) and node3. */
export class Forwarding {
  readonly clock = new FlowingClock();
  readonly hub = new MemoryHub(this.clock);
  readonly channels = [1, 2, 3].map((id) => channelOver(this.hub.transport(`n${id}`), this.clock));
  readonly cluster = new MemoryCluster();
  readonly sent: Sent[] = [];
  readonly app: Hono;
  readonly #closing = new AbortController();
  readonly #timeouts = new Timeouts(this.clock, this.#closing.signal);

  private constructor(answer: Answer, given: Given) {
    const { holdsData = false } = given;
    this.cluster.holdsData = holdsData;
    this.cluster.shown = [
      memberView("node1", { role: holdsData ? "data" : "witness" }),
      memberView("node2"),
      memberView("node3"),
    ];
    this.cluster.lead(2);
    this.app = this.#buildApp(this.channels[0], given);
    for (const id of [2, 3]) {
      new PassedRequests({
        context: { peers: this.channels[id - 1], clock: this.clock, config: appConfig() },
        timeouts: this.#timeouts,
        answer: async (request) => {
          const { method, url, headers, signal } = request;
          const target = url.slice("http://peer".length);
          const body = await request.text();
          const sent = { to: `node${id}`, method, target, headers, body, signal };
          this.sent.push(sent);
          return await answer(sent, this.sent.length);
        },
      });
    }
  }

  static async open(answer: Answer, given: Given = {}): Promise<Forwarding> {
    const forwarding = new Forwarding(answer, given);
    for (const [place, channel] of forwarding.channels.entries()) {
      await channel.start();
      channel.identify({ nodeId: place + 1, clusterId: "c" });
      channel.setPeers(forwarding.peers);
    }
    await forwarding.clock.sleep(5);
    return forwarding;
  }

  get peers(): { nodeId: number; address: string }[] {
    return [1, 2, 3].map((nodeId) => ({ nodeId, address: `n${nodeId}` }));
  }

  /** Closes the connections of the application's node, and opens them again. */
  async reconnect(): Promise<void> {
    this.channels[0].setPeers([]);
    await this.clock.sleep(5);
    this.channels[0].setPeers(this.peers);
  }

  /** Aborts what waits for the application, as a server that stops. */
  stop(): void {
    this.#closing.abort();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.stop();
    for (const channel of this.channels) await channel.close();
    await this.clock.halt();
  }

  #buildApp(peers: PeerChannel, { config, archives = noArchives() }: Given): Hono {
    return application({
      database: new MemoryDatabase(this.clock),
      cluster: this.cluster,
      peers,
      node: idleNode({ archives }),
      clock: this.clock,
      logger: silentLogger,
      config: appConfig(config),
      closing: this.#closing.signal,
      onFatal(error) {
        throw error;
      },
    }).app;
  }
}

interface Given {
  /** Set if node1 holds data too. */
  readonly holdsData?: boolean;
  readonly config?: Partial<AppConfig>;
  readonly archives?: ArchiveAdmin;
}
