/**
 * Transports over loopback, and waits without a clock.
 *
 * @module
 */
import { PeerConnection } from "../../../consensus/peers/connection_deno.ts";
import { dialStream, type PeerStream } from "../../../consensus/peers/stream_deno.ts";
import {
  TcpTransport,
  type TcpTransportOptions,
} from "../../../consensus/peers/transport_tcp_deno.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { RecordingHandler } from "../../suites/transport_suite.ts";

/** The cluster of every test. */
export const clusterId = "00112233445566778899aabbccddeeff";
/** Secret of all members. */
export const secret = "correct horse";

/** A node over TCP. */
export interface TcpNode {
  readonly nodeId: number;
  readonly transport: TcpTransport;
  readonly handler: RecordingHandler;
}

/** Starts a node without peers. */
export async function tcpNode(
  nodeId: number,
  options: Partial<TcpTransportOptions> = {},
): Promise<TcpNode> {
  const transport = new TcpTransport({
    listen: "127.0.0.1:0",
    secret,
    logger: silentLogger,
    ...options,
  });
  const handler = new RecordingHandler();
  await transport.start(handler);
  transport.identify({ nodeId, clusterId });
  return { nodeId, transport, handler };
}

/** Tells nodes the addresses of each other. */
export function introduce(nodes: readonly TcpNode[]): void {
  const peers = nodes.map(({ nodeId, transport }) => ({ nodeId, address: transport.address }));
  for (const { transport } of nodes) transport.setPeers(peers);
}

/** Waits until a condition is true, without a limit. */
export async function until(isSo: () => boolean): Promise<void> {
  while (!isSo()) await new Promise((resolve) => setTimeout(resolve, 1));
}

/** Opens a connection that sends nothing by itself. */
export async function strange(
  address: string,
): Promise<{ stream: PeerStream; connection: PeerConnection }> {
  const stream = await dialStream(address, { timeoutMs: 5_000 });
  return { stream, connection: new PeerConnection(stream, { queueSizeBytesMax: 1_048_576 }) };
}

/** Reads until the other side has closed. Returns the number of bytes. */
export async function drained(stream: PeerStream): Promise<number> {
  const target = new Uint8Array(65_536);
  let sizeBytes = 0;
  try {
    for (;;) {
      const count = await stream.read(target);
      if (count === null) return sizeBytes;
      sizeBytes += count;
    }
  } catch {
    return sizeBytes;
  }
}
