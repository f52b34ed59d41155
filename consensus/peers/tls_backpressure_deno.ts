/**
 * Backpressure for sockets of `node:tls`. In Deno, a paused TLS socket keeps reading into an unbounded buffer, and
 * pausing its TCP socket has no effect either.
 *
 * @module
 */
import type { TLSSocket } from "node:tls";

interface SocketInternals {
  readonly _handle?: { readonly _parent?: { readStop(): void; readStart(): void } };
}

/** Stops reading from the network while a connected socket is paused. */
export function propagatePauses(socket: TLSSocket): void {
  let isStopped = false;
  const follow = (): void => {
    if (isStopped === socket.isPaused() || socket.destroyed) return;
    isStopped = !isStopped;
    const tcp = (socket as SocketInternals)._handle?._parent;
    if (isStopped) tcp?.readStop();
    else tcp?.readStart();
  };
  socket.on("pause", follow).on("resume", follow);
}
