/**
 * Tries peer certificates in a TLS handshake with themselves. Only that shows whether the runtime accepts their key
 * type, signature algorithm and extensions. It runs in memory, so it needs no network permission.
 *
 * @module
 */
import { duplexPair } from "node:stream";
import tls from "node:tls";
import type { PeerTls } from "./stream_deno.ts";

const trialMsMax = 5_000;

/** Returns why two nodes with these certificates could not connect; undefined if they could. Never rejects. */
export async function whyHandshakeFails(peerTls: PeerTls): Promise<string | undefined> {
  const ends = duplexPair();
  const { promise: failure, resolve } = Promise.withResolvers<string | undefined>();
  const fail = (error: unknown): void =>
    resolve(error instanceof Error ? error.message : String(error));
  const timer = setTimeout(() => fail("it did not finish"), trialMsMax);
  let client: tls.TLSSocket | undefined;
  try {
    const options = { ...peerTls, rejectUnauthorized: true };
    // The server finishes last, and the client reads its greeting only if it has accepted the server too.
    tls.createServer({ ...options, requestCert: true }, (socket) => {
      socket.on("error", fail).write("?");
    }).on("tlsClientError", fail).emit("connection", ends[0]);
    client = tls.connect({ ...options, socket: ends[1], checkServerIdentity: () => undefined });
    client.on("error", fail).once("data", () => resolve(undefined));
  } catch (error) {
    fail(error);
  }
  const why = await failure;
  clearTimeout(timer);
  client?.destroy();
  for (const end of ends) end.destroy();
  return why;
}
