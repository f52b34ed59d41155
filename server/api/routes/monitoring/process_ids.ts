/**
 * The IDs by which a client recognizes the node at an advertised address.
 *
 * A copy of a data directory has the cluster ID, the node IDs and the advertised addresses of its
 * original. So each process draws an ID at startup, and the other members learn it over their peer
 * connections. Equal IDs prove that an address leads to a process of the running cluster.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import type { AppContext } from "../../../requests/context/context.ts";

/** On the wire: never rename. */
const callKind = "process_id";
/** An outdated ID matches no address, so it only costs a hop. */
const refreshMs = 1_000;
const callMsMax = 250;

/** The ID of this process, and those last heard from the other members. */
export class ProcessIds {
  readonly own = randomBytes(16).toString("hex");
  readonly #context: Pick<AppContext, "clock" | "cluster" | "peers">;
  readonly #asked = new Map<number, { atMs: number; id: Promise<string | undefined> }>();

  constructor(context: Pick<AppContext, "clock" | "cluster" | "peers">) {
    this.#context = context;
    context.peers.handle(callKind, () => Promise.resolve(new TextEncoder().encode(this.own)));
  }

  /** Returns the ID of a member's process; undefined if it has never responded. */
  async of(nodeId: number): Promise<string | undefined> {
    const { clock, cluster, peers } = this.#context;
    if (nodeId === cluster.identity.nodeId) return this.own;
    if (!peers.isConnected(nodeId)) return;
    const atMs = clock.monotonicMs();
    const last = this.#asked.get(nodeId);
    if (last !== undefined && atMs - last.atMs < refreshMs) return await last.id;
    const id = peers.call(nodeId, callKind, new Uint8Array(), { deadlineMs: atMs + callMsMax })
      .then((bytes) => new TextDecoder().decode(bytes), () => last?.id);
    this.#asked.set(nodeId, { atMs, id });
    return await id;
  }
}
