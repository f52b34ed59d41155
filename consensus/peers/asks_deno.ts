/**
 * Questions of nodes that may not be members yet: one question and one answer a connection.
 *
 * Invariants:
 *
 *  1. At most `askCountMax` questions are answered at once, each of at most `questionSizeBytesMax`.
 *  2. A connection is closed that brings no question in time, or does not read its answer.
 *
 * @module
 */
import { ConsensusError } from "../errors.ts";
import type { PeerConnection } from "./connection_deno.ts";
import type { TransportHandler } from "./transport.ts";

const askCountMax = 64;
const questionSizeBytesMax = 1_048_576;
const patienceMs = 5_000;

/** Asks over an open connection, and closes it. @throws {ConsensusError} `outcome_unknown`. */
export async function askOver(
  connection: PeerConnection,
  question: Uint8Array,
  options: { readonly address: string; readonly timeoutMs: number },
): Promise<Uint8Array> {
  const { address, timeoutMs } = options;
  const timer = setTimeout(() => connection.close(), timeoutMs);
  try {
    connection.send(question);
    const answer = await connection.next().catch(() => undefined);
    if (answer !== undefined) return answer.slice();
    throw new ConsensusError(
      "outcome_unknown",
      `No response from ${address}: the outcome is unknown`,
    );
  } finally {
    clearTimeout(timer);
    connection.close();
  }
}

/** Answers questions. */
export class AskServer {
  readonly #connections = new Set<PeerConnection>();

  /** Answers the question of a connection, and closes it. */
  async serve(connection: PeerConnection, handler: TransportHandler): Promise<void> {
    if (this.#connections.size >= askCountMax) return connection.close();
    this.#connections.add(connection);
    connection.frameSizeBytesMax = questionSizeBytesMax;
    let timer = setTimeout(() => connection.close(), patienceMs);
    try {
      const question = await connection.next().catch(() => undefined);
      clearTimeout(timer);
      if (question === undefined) return;
      connection.send(await handler.asked(question.slice()));
      // The other side closes once it has read the answer.
      timer = setTimeout(() => connection.close(), patienceMs);
      await connection.next().catch(() => undefined);
    } finally {
      clearTimeout(timer);
      this.#connections.delete(connection);
      connection.close();
    }
  }

  close(): void {
    for (const connection of this.#connections) connection.close();
  }
}
