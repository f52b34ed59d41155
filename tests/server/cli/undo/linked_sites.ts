/**
 * Linked sites in this process, for the tests of `ankylo undo` and `ankylo restore`. Each has the tokens `admin`, `app`
 * and `script`.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { untilHolds } from "../../../cluster/cluster_life.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { type RunVerb, withNode } from "../harness.ts";
import { Commands } from "./commands.ts";

const secretOf = (name: string): string => name.repeat(16);

/** One site, whose commands use the token `admin`. */
export class Site extends Commands {
  constructor(readonly name: string, readonly url: string, run: RunVerb) {
    super(run, ["--token", secretOf("admin")]);
  }

  /** Commits mutations with a token. */
  async commit(token: string, ...mutations: object[]): Promise<void> {
    const response = await fetch(`${this.url}/v1/txn`, {
      method: "POST",
      headers: { authorization: `Bearer ${secretOf(token)}`, "content-type": "application/json" },
      body: JSON.stringify({ mutations }),
    });
    const text = await response.text();
    equal(response.status, 200, text);
  }
}

/** Waits until each site has the writes that all of them have made. */
export async function sync(...sites: Site[]): Promise<void> {
  const round = crypto.randomUUID();
  const marks = Object.fromEntries(sites.map(({ name }) => [`sync/${name}`, round]));
  for (const site of sites) await site.write({ [`sync/${site.name}`]: round });
  for (const site of sites) {
    await untilHolds(async () => deepEqual(await site.values("sync/"), marks));
  }
}

/** Checks the keys under `u/` at every site. */
export async function expectAt(sites: Site[], values: Record<string, unknown>): Promise<void> {
  await sync(...sites);
  for (const site of sites) deepEqual(await site.values(), values, site.name);
}

/** Runs some work while the link between two sites is paused. */
export async function apart<Result>(
  [near, far]: Site[],
  work: () => Promise<Result>,
): Promise<Result> {
  await near.text(`link pause ${far.name}`);
  const result = await work();
  await near.text(`link resume ${far.name}`);
  return result;
}

/** Starts sites, and links each to the next. @param flagsOf Returns further settings of the first. */
export function withSites(
  names: readonly string[],
  test: (sites: Site[]) => Promise<void>,
  flagsOf: (folder: string) => Record<string, unknown> = () => ({}),
): Promise<void> {
  return withFolder((folder) => {
    const accessTokenFile = `${folder}/tokens`;
    const lines = ["admin", "app", "script"].map((name) => `${name}:${secretOf(name)}\n`);
    Deno.writeTextFileSync(accessTokenFile, lines.join(""), { mode: 0o600 });
    const start = async (sites: Site[]): Promise<void> => {
      const name = names.at(sites.length);
      if (name !== undefined) {
        const flags = { accessTokenFile, ...sites.length === 0 && flagsOf(folder) };
        return await withNode((run, { url }) => start([...sites, new Site(name, url, run)]), flags);
      }
      for (const [place, far] of sites.slice(1).entries()) {
        const near = sites[place];
        const line = `link add ${far.name} ${far.url} --as ${near.name} --peer-token-file -`;
        const stdin = secretOf("admin");
        const added = await near.run([...line.split(" "), ...near.flags], { stdin });
        equal(added.exitCode, 0, added.stderr);
      }
      await sync(...sites);
      await test(sites);
    };
    return start([]);
  });
}
