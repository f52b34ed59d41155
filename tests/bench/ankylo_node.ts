/**
 * A node of ours for the parts that ask more of it than keys: how it is filled by batches, and what it
 * tells about itself.
 *
 * @module
 */
import { Api, inPieces } from "../datasets/api.ts";
import { type Peer, startPeer } from "./peers.ts";
import { keyText, valueText } from "./protocols.ts";

/** Options of a fill. */
export interface FillOptions {
  /** The number of the first key. */
  readonly firstKey: number;
  readonly keyCount: number;
  readonly valueSizeBytes: number;
}

/** The figures of `/v1/status` that are looked at. */
export interface NodeFigures {
  readonly tree: {
    readonly compactionDebtBytes: number;
    readonly frozenMemtableCount: number;
  };
}

const batchSizeBytes = 1_048_576;
const batchKeyCountMax = 1_000;
const pollMs = 100;

/** A running node. */
export class AnkyloNode {
  readonly peer: Peer;
  readonly api: Api;
  readonly directory: string;

  private constructor(peer: Peer, directory: string) {
    this.peer = peer;
    this.api = new Api({ url: `http://127.0.0.1:${peer.port}` });
    this.directory = directory;
  }

  /** Starts a node in an empty folder. */
  static async start(
    directory: string,
    serveArguments: readonly string[],
  ): Promise<AnkyloNode> {
    return new AnkyloNode(
      await startPeer("ankylo", directory, { arguments: serveArguments }),
      directory,
    );
  }

  /** Ends it, and removes its folder. */
  async remove(): Promise<void> {
    await this.peer.kill();
    Deno.removeSync(this.directory, { recursive: true });
  }

  /** Gives the keys from 0 on a value each, in batches. */
  async fillWith(
    keyCount: number,
    entryOf: (keyNumber: number) => { key: string; value: unknown },
  ): Promise<void> {
    await inPieces(Array.from({ length: keyCount }, (_, index) => index), {
      sizeOfPiece: batchKeyCountMax,
      workerCount: 4,
      work: async (piece) => {
        await this.api.batch(piece.map((number) => ({ op: "set", ...entryOf(number) })));
      },
    });
    await this.settle();
  }

  /** Declares an index, whose build begins. */
  async declareIndex(prefix: string, fields: string): Promise<void> {
    const path = `/v1/admin/indexes?prefix=${prefix}&fields=${fields}`;
    await this.api.json("PUT", path, { status: 202 });
  }

  /** Tells whether all indexes are whole. */
  async isBuilt(): Promise<boolean> {
    const { indexes } = await this.api.json<{ indexes: { state: string }[] }>(
      "GET",
      "/v1/admin/indexes",
    );
    return indexes.every(({ state }) => state === "ready");
  }

  /** Returns what the node tells about itself. */
  async figures(): Promise<NodeFigures> {
    return (await this.api.json<{ statistics: NodeFigures }>("GET", "/v1/status")).statistics;
  }

  /** Resolves once flushes and compactions have caught up. */
  async settle(): Promise<void> {
    await until("the node to settle", async () => {
      const { tree } = await this.figures();
      return tree.compactionDebtBytes === 0 && tree.frozenMemtableCount === 0;
    });
  }
}

/** Default time limit of a wait. */
const waitMsMax = 180_000;

/** Asks over and over until the answer is yes. @throws where it never is. */
export async function until(
  what: string,
  ask: () => Promise<boolean>,
  pauseMs = pollMs,
): Promise<void> {
  if (!await comes(ask, waitMsMax, pauseMs)) throw new Error(`Cannot wait longer for ${what}`);
}

/** Asks over and over. @returns Whether the answer was yes within the time. */
export async function comes(
  ask: () => Promise<boolean>,
  timeoutMs: number,
  pauseMs = pollMs,
): Promise<boolean> {
  const endMs = performance.now() + timeoutMs;
  while (!await ask()) {
    if (performance.now() > endMs) return false;
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
  return true;
}

/** Writes every key once, in batches. @returns How long it took, in milliseconds. */
export async function fillByBatches(api: Api, options: FillOptions): Promise<number> {
  const { firstKey, keyCount, valueSizeBytes } = options;
  const value = valueText(valueSizeBytes);
  const startMs = performance.now();
  const fitting = Math.floor(batchSizeBytes / valueSizeBytes);
  await inPieces(Array.from({ length: keyCount }, (_, index) => firstKey + index), {
    sizeOfPiece: Math.max(1, Math.min(batchKeyCountMax, fitting)),
    workerCount: 4,
    work: async (piece) => {
      await api.batch(piece.map((key) => ({ op: "set", key: keyText(key), value })));
    },
  });
  return performance.now() - startMs;
}
