/**
 * An in-memory database and its clients in virtual time, for tests of locks and leases.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { memory } from "../../client/memory.ts";
import { type Client, connect } from "../../client/mod.ts";
import { sleep } from "../../client/core/time.ts";
import { recorded, virtualTime } from "./stand_ins.ts";

/** A client whose network a test controls. */
export interface Member {
  readonly db: Client;
  readonly asked: ReturnType<typeof recorded>["asked"];
  /** Carries its requests. Replace it to add a fault. */
  network: typeof fetch;
}

/** The database, and a way to connect to it. */
export interface World {
  readonly store: typeof fetch;
  join(urls?: readonly string[]): Member;
}

/** A network on which every connection is refused. */
export const unreachable: typeof fetch = () => Promise.reject(new TypeError("Connection refused"));

/** Runs a test in virtual time, which the wall clock follows. */
export async function inVirtualWorld(test: (world: World) => Promise<void>): Promise<void> {
  using time = virtualTime();
  const { now } = Date;
  const startMs = now();
  Date.now = () => startMs + Math.floor(performance.now());
  const store = memory();
  const clients: Client[] = [];
  const join = (urls: readonly string[] = ["http://test"]) => {
    const { asked, fetch } = recorded((input, init) => member.network(input, init));
    const member: Member = { db: connect(urls, { fetch, routing: false }), asked, network: store };
    clients.push(member.db);
    return member;
  };
  try {
    await time.run(
      test({ store, join }).finally(() =>
        Promise.all(clients.map((db) => db[Symbol.asyncDispose]()))
      ),
    );
  } finally {
    Date.now = now;
  }
}

/** Lets virtual time pass until a condition holds. */
export async function until(isSo: () => boolean | Promise<boolean>): Promise<void> {
  for (let count = 0; !await isSo(); count++) {
    ok(count < 1_000, "it never happens");
    await sleep(100);
  }
}

/** Resolves with the time at which a signal aborts. */
export function abortOf(signal: AbortSignal): Promise<number> {
  return new Promise((resolve) =>
    signal.addEventListener("abort", () => resolve(performance.now()))
  );
}
