/**
 * Decides which watches get a large commit next. The delay of one client must not depend on how many watches another
 * has, or on whether it reads them.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import type { WatchRequest } from "../api/database.ts";

/** Describes the client of a watch. */
export type WatchClient = Partial<Pick<WatchRequest, "owner" | "connection" | "isCongested">>;

const turnCountMax = 256;
const connectionCountMax = 4;
/** A client that is always congested still gets its events, one watch at a time. */
const congestedTurnMs = 10_000;

/** Returns the watches of clients with few of them first. */
export function inFairOrder<Item>(
  items: readonly Item[],
  clientOf: (item: Item) => WatchClient,
): Item[] {
  const byOwner = Map.groupBy(items, (item) => clientOf(item).owner);
  const ownedCountOf = ({ owner }: WatchClient): number => byOwner.get(owner)?.length ?? 0;
  // Without tokens each native watch has its own owner, so all owners of a single one count as one connection.
  const connectionOf = (client: WatchClient): string | undefined =>
    client.connection ?? (ownedCountOf(client) > 1 ? client.owner : undefined);
  const byConnection = Map.groupBy(items, (item) => connectionOf(clientOf(item)));
  const loadOf = (client: WatchClient): number =>
    ownedCountOf(client) + (byConnection.get(connectionOf(client))?.length ?? 0);
  return [...Map.groupBy(items, (item) => loadOf(clientOf(item)))]
    .sort(([left], [right]) => left - right)
    .flatMap(([, group]) => group);
}

/** The turns at one reader. */
export class Turns {
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** When a congested client was first passed over, since one last had a turn. */
  #congestedAtMs: number | undefined;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Returns the watches of the next read. If there are none, the caller asks again later. */
  next<Item>(waiting: readonly Item[], clientOf: (item: Item) => WatchClient): Item[] {
    const { ready = [], congested = [] } = Object.groupBy(
      waiting,
      (item) => clientOf(item).isCongested?.() === true ? "congested" : "ready",
    );
    const counts = new Map<string, number>();
    const turn = inFairOrder(ready, clientOf).filter((item) => {
      const { connection } = clientOf(item);
      if (connection === undefined) return true;
      const count = (counts.get(connection) ?? 0) + 1;
      counts.set(connection, count);
      return count <= connectionCountMax;
    }).slice(0, turnCountMax);
    const nowMs = this.#clock.monotonicMs();
    if (congested.length === 0) this.#congestedAtMs = undefined;
    else if (nowMs - (this.#congestedAtMs ??= nowMs) >= congestedTurnMs) {
      this.#congestedAtMs = undefined;
      turn.push(inFairOrder(congested, clientOf)[0]);
    }
    return turn;
  }
}
