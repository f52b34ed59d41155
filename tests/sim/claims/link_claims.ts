/**
 * The claims of links, read from the HTTP API and judged by the data of the sites:
 *
 * | Claim      | Said by                                 | Is true if                                                    |
 * | ---------- | --------------------------------------- | ------------------------------------------------------------- |
 * | `drained`  | A wait, a check, or an unforced removal | The receiving site has each key that the sending site had     |
 * | `received` | `receivedUpTo` of a link                | The site has each key that the peer had at that time          |
 * | `ready`    | A health check, or a 404                | A site that was empty has each key from before it was linked  |
 *
 * Keys are only ever added. One counts as present only if it was committed by the moment of the claim, so a key that
 * arrives while the claim is being judged does not help.
 *
 * @module
 */
import { parseTime } from "../../../server/formats/times.ts";
import { scanToLimit } from "../checkers/scan_to_limit.ts";
import type { SimMember } from "../cluster/sim_member.ts";
import { drawOne } from "../configuration/configuration.ts";
import type { LinkPlan } from "../links/plan.ts";
import { Failure, type Site } from "../links/site.ts";
import type { Stage } from "../links/stage.ts";
import { pause } from "../links/world.ts";
import { type Claim, FalseClaimError } from "./stage.ts";

/** One end of a link. */
export interface End {
  readonly site: Site;
  readonly peer: Site;
  readonly prefixes: readonly string[];
  readonly sends: boolean;
  readonly receives: boolean;
}

/** A response, and the newest version of each site when it arrived. */
interface Said {
  readonly status: number;
  readonly body: Record<string, unknown>;
  readonly versions: ReadonlyMap<Site, number>;
  readonly member: SimMember;
}

/** The version of each key of a site. */
type Keys = ReadonlyMap<string, number>;

const responseMsMax = 25_000;

/** Returns both ends of a link. */
export function endsOfLink({ sites }: Stage, link: LinkPlan): End[] {
  const { prefixes, direction } = link;
  const [site, peer] = [link.caller, link.called].flatMap((name) =>
    sites.filter((one) => one.name === name)
  );
  const [sends, receives] = [direction !== "in", direction !== "out"];
  return [
    { site, peer, prefixes, sends, receives },
    { site: peer, peer: site, prefixes, sends: receives, receives: sends },
  ];
}

/** Reads the keys of a site, regardless of its readiness. */
export async function keysOf(site: Site): Promise<Keys | undefined> {
  const found = await site.ask(({ database }, options) =>
    scanToLimit(database, {}, { ...options, limit: 100_000 })
  );
  if (found instanceof Failure) return undefined;
  return new Map(found.entries.map(({ key, version }) => [key, version]));
}

/** Runs a command on a link, and judges it if it succeeds. Returns whether it did. */
export async function checkDrained(
  stage: Stage,
  end: End,
  command: "wait" | "check" | "remove",
): Promise<boolean> {
  const { site, peer } = end;
  const isUndone = undoingWatch(stage);
  const directions = [
    ...end.sends ? [[site, peer]] : [],
    ...end.receives && command !== "wait" ? [[peer, site]] : [],
  ];
  const before = await Promise.all(directions.map(([sender]) => keysOf(sender)));
  const path = `/v1/admin/links/${peer.name}`;
  let said = command === "remove"
    ? await send(stage, site, { method: "DELETE", path })
    : await send(stage, site, { method: "POST", path: `${path}/${command}`, timeout: "6s" });
  while (said?.body.state === "running") {
    await pause(stage, 20);
    said = await send(stage, site, { path: `/v1/admin/jobs/${said.body.id}`, member: said.member });
  }
  const isSuccess = said?.status === 200 && (command !== "check" || said.body.state === "done");
  stage.count(`${command}: ${isSuccess ? "passed" : "did not pass"}`);
  if (said === undefined || !isSuccess) return false;
  for (const [index, [, receiver]] of directions.entries()) {
    const keys = [...before[index]?.keys() ?? []].filter((key) => isLinked(end, key));
    const what = `${command} on ${site.name} succeeds`;
    await judge(stage, { claim: "drained", what, said, site: receiver, keys, isUndone });
  }
  return true;
}

/** Judges how far a site says that it has received. */
export async function checkReceived(stage: Stage, end: End): Promise<void> {
  const { site, peer } = end;
  const isUndone = undoingWatch(stage);
  const said = await send(stage, site, { path: `/v1/admin/links/${peer.name}` });
  const upTo = parseTime(String(said?.body.receivedUpTo));
  if (said === undefined || upTo === undefined) return;
  const keys = [...await keysOf(peer) ?? []]
    .flatMap(([key, version]) => version <= upTo && isLinked(end, key) ? key : []);
  const what = `${site.name} has received from ${peer.name} up to ${upTo}`;
  await judge(stage, { claim: "received", what, said, site, keys, isUndone });
}

/** Asks a new site whether it serves, and judges it if so. Returns whether it does. */
export async function checkReady(
  stage: Stage,
  { site, keys }: { readonly site: Site; readonly keys: readonly string[] },
): Promise<boolean> {
  const isUndone = undoingWatch(stage);
  const path = drawOne(stage.random, ["/readyz", "/primary", `/v1/kv/${keys.at(-1)}`]);
  const said = await send(stage, site, { path });
  if (said?.body.reason === "first_copy") stage.count("refusals during a first copy");
  if (said?.status !== 200 && said?.status !== 404) return false;
  const what = `${path} on ${said.member.name} returns ${said.status}`;
  await judge(stage, { claim: "ready", what, said, site, keys, isUndone });
  return true;
}

function isLinked({ prefixes }: End, key: string): boolean {
  return prefixes.some((prefix) => key.startsWith(prefix));
}

/** Returns a function that tells whether a restore or a rollback has begun since. An earlier one is no excuse. */
function undoingWatch({ history: { undoings } }: Stage): () => boolean {
  const count = undoings.length;
  return () => undoings.length > count;
}

async function judge(
  stage: Stage,
  { claim, what, said, site, keys, isUndone }: {
    readonly claim: Claim;
    readonly what: string;
    readonly said: Said;
    readonly site: Site;
    readonly keys: readonly string[];
    isUndone(): boolean;
  },
): Promise<void> {
  const version = said.versions.get(site) ?? Infinity;
  const found = await keysOf(site);
  if (found === undefined || isUndone()) return;
  const missing = keys.find((key) => !found.has(key) || (found.get(key) ?? 0) > version);
  if (missing !== undefined) {
    throw new FalseClaimError(claim, `${what}, but ${site.name} lacks ${missing}`);
  }
  stage.count(`checked: ${claim}`);
}

/** Returns undefined if the node is down, or does not respond. */
async function send(
  stage: Stage,
  site: Site,
  { method, path, timeout, member = drawOne(stage.random, site.members) }: {
    readonly method?: string;
    readonly path: string;
    readonly timeout?: string;
    readonly member?: SimMember;
  },
): Promise<Said | undefined> {
  const headers = timeout === undefined ? undefined : { "ankylo-timeout": timeout };
  const { door, node } = member;
  const answer = Promise.resolve(
    door?.(new Request(`http://localhost${path}`, { method, headers })),
  )
    .catch((error) => member.node === node ? Promise.reject(error) : undefined);
  const response = await Promise.race([answer, pause(stage, responseMsMax)]);
  if (!response) return undefined;
  const versions = new Map(stage.sites.map((one) => [one, newestVersionOf(one)]));
  const text = await response.text();
  const body = text.startsWith("{") ? JSON.parse(text) : {};
  stage.note(member.name, `${method ?? "GET"} ${path}`, { status: response.status, text });
  return { status: response.status, body, versions, member };
}

/** A node that is down may have applied more than the others. */
function newestVersionOf({ members }: Site): number {
  const versions = members.map(({ node }) =>
    node?.parts.shards.map(({ replica }) => replica.lastVersion) ?? Infinity
  );
  return Math.max(...versions.flat());
}
