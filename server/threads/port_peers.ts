/**
 * Ports in the shape of the channel between nodes, so that whole requests pass between threads as between nodes.
 *
 * @module
 */
import type { NodeId, PeerChannel } from "../../sharding/mod.ts";
import type { PassingPeers } from "../forwarding/passed_bodies.ts";
import { type Port, threadEnded } from "./port.ts";

type Handler = Parameters<PeerChannel["handle"]>[1];

/** The ports of one thread, each under a number. Calls have no deadline: they end with their port. */
export class PortPeers implements PassingPeers {
  readonly #ports = new Map<NodeId, Port>();
  readonly #handlers = new Map<string, Handler>();
  readonly #observers: Parameters<PeerChannel["onPeer"]>[0][] = [];

  /** Adds a port until it closes. @param id Never used before: a front that is started anew gets another. */
  add(id: NodeId, port: Port): void {
    this.#ports.set(id, port);
    for (const [kind, handler] of this.#handlers) this.handle(kind, handler);
    port.onClose(() => {
      this.#ports.delete(id);
      for (const observer of this.#observers) observer.down?.(id);
    });
  }

  handle(kind: string, handler: Handler): void {
    this.#handlers.set(kind, handler);
    for (const [id, port] of this.#ports) {
      port.handle(kind, (body: Uint8Array) => handler(id, body, { deadlineMs: Infinity }));
    }
  }

  call(id: NodeId, kind: string, body: Uint8Array): Promise<Uint8Array> {
    return this.#ports.get(id)?.call(kind, body) ??
      Promise.reject(threadEnded());
  }

  onPeer(observer: Parameters<PeerChannel["onPeer"]>[0]): void {
    this.#observers.push(observer);
  }

  isConnected(id: NodeId): boolean {
    return this.#ports.has(id);
  }
}
