/**
 * A front's database over ports to data threads, all in one thread and in virtual time.
 *
 * @module
 */
import { FrontDatabase } from "../../../server/threads/front_database.ts";
import { Port, portEnds } from "../../../server/transport/thread_channels/port.ts";
import { serveDatabase, type ServedConfig } from "../../../server/threads/served_database.ts";
import type { Clock } from "../../../storage/env/mod.ts";

/** A front. */
export type SimFront = ReturnType<typeof simFront>;

/** Connects a front. Its database is `ready` once time has passed. */
export function simFront(threads: readonly ServedConfig[], clock: Clock, number = 0) {
  const open = (end: ConstructorParameters<typeof Port>[0]) =>
    new Port(end, (error) => {
      throw error;
    }, (run) => clock.defer(run));
  const pairs = threads.map(() => portEnds().map(open));
  const ports = pairs.map(([near]) => near);
  threads.forEach((thread, index) => serveDatabase(pairs[index][1], thread));
  const close = () => pairs.flat().forEach((port) => port.close());
  return {
    database: new FrontDatabase({ ports, number, clock }),
    ports,
    served: pairs.map(([, far]) => far),
    close,
    [Symbol.dispose]: close,
  };
}
