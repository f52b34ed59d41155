/**
 * Nodes in virtual time, whose etcd gateway is called without a socket.
 *
 * @module
 */
import { etcdHandler } from "../../../../server/api/etcd/service.ts";
import { type AppConfig, appConfig } from "../../../../server/requests/context/context.ts";
import { openScratch } from "../../../../server/node/mod.ts";
import { RequestServer } from "../../../../server/requests/pipeline/request_server.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";
import type { Json } from "../../../conformance/caller.ts";
import { foundersOf, SimMember, type SimWorld } from "../../../sharding/cluster/sim_members.ts";
import type { DiskImage } from "../../../sim/disk/disk_image.ts";
import { fromJson, toJson } from "./gateway_client.ts";

/** The settings of a node and of its API. */
export type Settings = NonNullable<Parameters<typeof SimMember.open>[3]> & {
  readonly api?: Partial<AppConfig>;
};

/** The gateway of one node. */
export class SimPort {
  readonly member: SimMember;
  readonly server: RequestServer;
  readonly handle: ReturnType<typeof etcdHandler>;

  constructor(member: SimMember, api?: Partial<AppConfig>) {
    const { node, disk, clock, fatal } = this.member = member;
    this.server = new RequestServer({
      database: node.database,
      cluster: node.cluster,
      peers: node.peers,
      node: Object.assign(node, { scratch: () => openScratch({ disk, directory: "/scratch" }) }),
      clock,
      logger: silentLogger,
      config: appConfig(api),
      closing: new AbortController().signal,
      onFatal: (error) => fatal.push(error),
    });
    // The resident size of the test runner must not count.
    Object.assign(this.server.admission.memory, { allows: () => true, canHold: () => true });
    this.handle = etcdHandler(this.server);
  }

  /** Sends a request. The caller advances the time, and reads the response. */
  async post(path: string, body: BodyInit, headers?: HeadersInit): Promise<Response> {
    return await this.handle(
      new Request(`http://localhost${path}`, { method: "POST", body, headers }),
    );
  }

  /** Resolves to a response or an error, once the caller has advanced the time. */
  async send(path: string, body: object): Promise<Json> {
    return fromJson(await (await this.post(`/v3/${path}`, toJson(body))).text());
  }

  call(path: string, body: object): Promise<Json> {
    return this.member.scheduler.until(this.send(path, body));
  }

  /** Returns the revision of a put. */
  async put(key: string, value = "v"): Promise<number> {
    const result = await this.call("kv/put", { key, value });
    if (result.header === undefined) throw new Error(`Cannot put ${key}: ${result.message}`);
    return Number(result.header.revision);
  }
}

/** Starts a cluster: a new one, or from the disks of its nodes. */
export async function openPorts(
  world: SimWorld,
  nodes: number | readonly DiskImage[],
  { api, ...settings }: Settings = {},
): Promise<SimPort[]> {
  const images = typeof nodes === "number" ? Array(nodes).fill(undefined) : nodes;
  const names = images.map((_, at) => `n${at}`);
  const given = { founders: foundersOf(names), ...settings };
  const members = await world.scheduler.until(
    Promise.all(names.map((name, at) => SimMember.open(world, name, images[at], given))),
  );
  await world.scheduler.run(3_000);
  return members.map((member) => new SimPort(member, api));
}
