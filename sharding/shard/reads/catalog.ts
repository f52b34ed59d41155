/**
 * Reads the catalog of all shards as one.
 *
 * @module
 */
import { type Catalog, emptyCatalog } from "../../../storage/mod.ts";
import { joinedCatalog } from "../model/declarations.ts";
import { receivedCatalog, sentCatalog } from "../model/sent_indexes.ts";
import { reachHere } from "./calls.ts";
import type { ShardCall, ShardRead } from "./dispatcher.ts";

const catalogCall: ShardCall<{ readonly at: number }, Catalog> = {
  name: "catalog",
  async answer({ at }, { shard, deadlineMs }) {
    await reachHere(shard, at, { deadlineMs });
    return sentCatalog(shard.replica.catalog);
  },
};

/** Returns a catalog that has every declaration up to a version. */
export const catalogRead: ShardRead<{ readonly at: number }, Catalog> = {
  call: catalogCall,
  read: (_, { replica }) => replica.horizons.catalog ?? emptyCatalog,
  async gather({ at }, placed, { deadlineMs }) {
    const asked = placed.shardsOf({}).map((shard) =>
      shard.ask(catalogCall, { at }, { deadlineMs })
    );
    return joinedCatalog((await Promise.all(asked)).map(receivedCatalog)) ?? emptyCatalog;
  },
};
