/**
 * The lock protocol of releases before 0.2.0, which has no queue. Its holders and today's must exclude each other.
 *
 * @module
 */
import { isConflict } from "../../client/core/errors.ts";
import type { Client } from "../../client/mod.ts";

/** Takes `lock/NAME` as those releases do, renews it once, runs a function with its token, and releases it. */
export async function withOlderLock(
  db: Client,
  name: string,
  run: (token: string) => Promise<void>,
): Promise<void> {
  const key = `lock/${name}`;
  const take = (ifVersion: string | null) => db.set(key, "held", { ttl: "30s", ifVersion });
  let token: string | undefined;
  while (!token) {
    try {
      token = await take(null);
    } catch (error) {
      if (!isConflict(error)) throw error;
      const from = error.problem?.versionstamp as string | null;
      if (from === null) continue;
      for await (const _ of db.watch({ start: key, end: `${key}\0` }, { from })) break;
    }
  }
  const version = await take(token);
  await run(token);
  await db.delete(key, { ifVersion: version });
}
