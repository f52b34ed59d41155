/**
 * Moments of a chaos run. While faults strike, a client lists the whole cluster now and then. In the end some of
 * these moments are restored out of the archive, and must be what that client saw.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { createServer, readConfig } from "../../mod.ts";
import type { PastView } from "../../server/api/archive_tasks/backups_view.ts";
import { timeText } from "../../server/formats/times.ts";
import { type Random, silentLogger } from "../../storage/env/mod.ts";
import { runCommand } from "../support/command_process.ts";
import { ask, type ChaosStage, type Moment, sleep, transientPrefix } from "./chaos_clients.ts";
import { type Page, versionOf } from "./chaos_lists.ts";
import type { NodeProcess } from "./node_process.ts";

/** Lists for each moment that is wanted: many meet a cluster that does not serve. */
const triesPerMoment = 6;
const pauseMsMin = 100;
const pauseMsMax = 1_000;

/** Notes moments until the stage is over, no two of them alike. A node that hangs holds up no other. */
export async function takeMoments(
  stage: ChaosStage,
  { count, durationMs }: { readonly count: number; readonly durationMs: number },
): Promise<void> {
  const { moments, wrongs } = stage.notes;
  const pauseMs = Math.min(Math.max(durationMs / count / triesPerMoment, pauseMsMin), pauseMsMax);
  const asked = new Map<NodeProcess, Promise<void>>();
  const take = async (node: NodeProcess) => {
    const moment = await listAll(async (path) => {
      const { status, body } = await ask(
        { ...stage, token: undefined, nodes: () => [node] },
        "GET",
        "",
        { path },
      );
      return status === 200 ? body : undefined;
    }).catch((error) => void wrongs.push(["moments", String(error)]));
    if (moment && moments.every(({ text }) => text !== moment.text)) moments.push(moment);
    asked.delete(node);
  };
  while (!stage.isOver) {
    const idle = stage.nodes().filter((node) => !asked.has(node));
    const node = idle.at(stage.random.below(idle.length || 1));
    if (node !== undefined) asked.set(node, take(node));
    await sleep(pauseMs);
  }
  await Promise.all(asked.values());
}

/**
 * Draws `count` moments, one out of each equal part of them, or all if there are fewer.
 *
 * It leaves out those before the first backup and those in a gap. One behind the end of the archive has no excuse.
 */
export function drawMoments(
  moments: readonly Moment[],
  { pasts, count, random }: {
    readonly pasts: readonly Pick<PastView, "from" | "gaps">[];
    readonly count: number;
    readonly random: Random;
  },
): Moment[] {
  const owed = moments.filter(({ versionstamp }) => {
    const time = timeText(versionOf(versionstamp));
    return pasts.some(({ from }) => from !== null && from <= time) &&
      !pasts.flatMap(({ gaps }) => gaps).some(({ from, to }) => from < time && time < to);
  });
  const length = Math.min(count, owed.length);
  const startOf = (part: number) => Math.floor(part * owed.length / length);
  return Array.from(
    { length },
    (_, part) => owed[startOf(part) + random.below(startOf(part + 1) - startOf(part))],
  );
}

/** Restores a moment by the command, and opens the new folder. @throws unless it has just what was seen. */
export async function checkRestore(
  { versionstamp, text }: Moment,
  { from, dataDir, encryptionKeyFile }: {
    readonly from: string;
    readonly dataDir: string;
    readonly encryptionKeyFile?: string;
  },
): Promise<void> {
  const keys = encryptionKeyFile === undefined ? [] : ["--encryption-key-file", encryptionKeyFile];
  await runCommand("restore", "--from", from, "--to", versionstamp, "--data-dir", dataDir, ...keys);
  const config = readConfig({ flags: { dataDir, encryptionKeyFile } });
  const server = createServer({ config, isAlone: true, parts: { logger: silentLogger } });
  await server.start();
  const restored = await listAll(async (path) => {
    const response = await server.fetch(new Request(`http://127.0.0.1${path}`));
    const body = await response.text();
    equal(response.status, 200, body);
    return body;
  }).finally(() => server.stop());
  await Deno.remove(dataDir, { recursive: true });
  const [seen, found] = [text, restored?.text ?? ""].map((all) => new Set(all.split("\n")));
  const some = (lines: Set<string>) =>
    [lines.size, ...[...lines].slice(0, 5).map((line) => line.slice(0, 200))].join("\n  ");
  ok(
    restored?.text === text,
    `The restore of ${versionstamp} differs from the ${seen.size} entries that were seen\n` +
      `only seen: ${some(seen.difference(found))}\nonly restored: ${some(found.difference(seen))}`,
  );
}

/** Lists all keys at one version. Returns undefined if `get` does so for a page. */
async function listAll(
  get: (path: string) => Promise<string | undefined>,
): Promise<Moment | undefined> {
  const lines: string[] = [];
  for (let query = `limit=10000&end=${transientPrefix}`;;) {
    const body = await get(`/v1/kv?${query}`);
    if (body === undefined) return undefined;
    const { entries, cursor, versionstamp }: Page = JSON.parse(body);
    for (const entry of entries) lines.push(JSON.stringify(entry));
    if (cursor === null) return { versionstamp, text: lines.join("\n") };
    query = `cursor=${cursor}`;
  }
}
