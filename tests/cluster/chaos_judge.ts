/**
 * Holds what clients of a chaos run were told against each other and against what is there in the end.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { BackupsView } from "../../server/api/archive_tasks/backups_view.ts";
import type { Random } from "../../storage/env/mod.ts";
import { runCommand } from "../support/command_process.ts";
import { type Lists, whyNotSerializable } from "../sim/shards/list_append.ts";
import { whyNotWatched } from "../sim/shards/watch_order.ts";
import { type ChaosNotes, counterKey, setPrefix, type Subject } from "./chaos_clients.ts";
import { unusedEtcdParts } from "./chaos_etcd.ts";
import { listPrefix, type Page, versionOf } from "./chaos_lists.ts";
import { checkRestore, drawMoments } from "./chaos_moments.ts";
import type { Progress } from "./chaos_progress.ts";
import type { Verdict } from "./chaos_report.ts";
import { until } from "./cluster_life.ts";
import type { ClusterProcesses } from "./cluster_processes.ts";
import type { NodeProcess } from "./node_process.ts";
import { whyNotLinearizable } from "./register_check.ts";

/** A run whose faults have ended. */
interface Run {
  readonly cluster: ClusterProcesses;
  readonly notes: ChaosNotes;
  readonly hasArchive: boolean;
  readonly hasEtcd: boolean;
  /** Moments to restore. */
  readonly momentCount: number;
  readonly directory: string;
  readonly random: Random;
  readonly progress: readonly Progress[];
  readonly encryptionKeyFile?: string;
}

/** A rule, and its check: that throws, or returns how many things it has judged. */
export type Rule = readonly [text: string, check: (run: Run) => number | Promise<number>];

/** Of so many operations at least one was done; else nothing was shown. */
const doneShare = 4;

/** In the order in which they are checked. Clients check some by themselves, and note what is wrong. */
const rules: Readonly<Record<Subject, Rule>> = {
  service: ["no node ends by itself, and each serves again", judgeService],
  progress: [
    "commits go on under overload, on slow disks and during lasting partial faults",
    judgeProgress,
  ],
  answers: ["no answer is an error of the server, but for 503, 504 and 507", countAnswers],
  registers: ["reads and writes of a key are linearizable", judgeRegisters],
  etcd: ["etcd's API serves part of that history, without an internal error", judgeEtcd],
  set: ["each acknowledged key is on every node, and none that was refused", judgeSet],
  counter: ["each acknowledged addition counts once", judgeCounter],
  accounts: ["accounts have the same sum in every list", ({ notes }) => notes.looks.accounts],
  ring: ["a ring over many keys is whole over all pages", ({ notes }) => notes.looks.ring],
  sessions: ["a session reads its own writes on any node", ({ notes }) => notes.looks.sessions],
  lists: ["transactions have one order, which agrees with real time", judgeLists],
  watch: ["a watch tells whole transactions, in order, without a gap", judgeWatch],
  copies: ["all nodes have the same keys, values and versions", judgeCopies],
  archive: ["the archive is sound, and restores what the cluster has", judgeArchive],
  moments: ["a moment comes back from the archive as a client saw it", judgeMoments],
};

/** Returns a verdict for each rule. */
export async function judgeChaos(
  run: Run,
  more: Readonly<Record<string, Rule>> = {},
): Promise<Verdict[]> {
  const verdicts: Verdict[] = [];
  for (const [subject, [rule, check]] of Object.entries({ ...rules, ...more })) {
    if (subject === "progress" && run.progress.length === 0) continue;
    if (subject === "etcd" && !run.hasEtcd) continue;
    if (subject === "archive" && !run.hasArchive) continue;
    if (subject === "moments" && run.momentCount === 0) continue;
    const failures = [];
    let count = 0;
    try {
      count = await check(run);
    } catch (error) {
      failures.push(String(error));
    }
    for (const [about, text] of run.notes.wrongs) if (about === subject) failures.push(text);
    verdicts.push({ subject, rule, count, failure: failures.slice(0, 10).join("\n") || null });
  }
  return verdicts;
}

async function judgeService({ cluster }: Run): Promise<number> {
  for (const node of cluster.active) {
    deepEqual(node.crashCodes, [], `${node.setting.name} has ended with ${node.crashCodes}`);
    await until(`${node.setting.name} to serve again`, () => node.takesWrite());
  }
  return cluster.active.length;
}

function judgeProgress({ progress }: Run): number {
  const failures = progress.filter(({ isMade }) => !isMade).map(({ text }) => text);
  ok(failures.length === 0, failures.join("\n"));
  return progress.length;
}

function countAnswers({ notes }: Run): number {
  return [...notes.statuses].reduce((sum, [status, count]) => status === 0 ? sum : sum + count, 0);
}

function judgeRegisters({ notes: { registers } }: Run): number {
  for (const events of Map.groupBy(registers, ({ key }) => key).values()) {
    const why = whyNotLinearizable(events);
    ok(why === undefined, why);
  }
  const done = registers.filter(({ outcome }) => outcome === "done").length;
  const enough = done > 0 && done * doneShare >= registers.length;
  ok(enough, `Only ${done} of ${registers.length} operations were done`);
  return done;
}

/** `judgeRegisters` checks the results of these calls. */
function judgeEtcd({ notes }: Run): number {
  const unused = unusedEtcdParts(notes);
  ok(unused.length === 0, `No call has succeeded with ${unused.join(", ")}`);
  return [...notes.etcdCalls].reduce(
    (sum, [name, count]) => name.endsWith(": OK") ? sum + count : sum,
    0,
  );
}

async function judgeSet({ cluster, notes: { added, perhapsAdded } }: Run): Promise<number> {
  for (const node of cluster.running) {
    const found = new Set((await readAll(node, `prefix=${setPrefix}`)).map(({ key }) => key));
    const lost = [...added.difference(found)];
    ok(lost.length === 0, `${node.setting.name} has lost ${lost.length}: ${lost.slice(0, 5)}`);
    const strange = [...found.difference(added).difference(perhapsAdded)];
    ok(strange.length === 0, `${node.setting.name} has ${strange.slice(0, 5)}, which nobody added`);
  }
  return added.size;
}

async function judgeCounter({ cluster, notes: { counted, perhapsCounted } }: Run): Promise<number> {
  const most = counted + perhapsCounted;
  for (const node of cluster.running) {
    const value = Number((await readAll(node, `prefix=${counterKey}`)).at(0)?.value ?? 0);
    ok(value >= counted && value <= most, `The counter is ${value}, not ${counted} to ${most}`);
  }
  return counted;
}

async function judgeLists(run: Run): Promise<number> {
  const { appends } = run.notes;
  const startMs = performance.now();
  const { lists: reads } = await lastLists(run);
  const last = { client: -1, reads, appends: {}, startMs, endMs: performance.now() };
  const why = whyNotSerializable([...appends, { ...last, outcome: "done" }]);
  ok(why === undefined, why);
  return appends.filter(({ outcome }) => outcome === "done").length;
}

async function judgeWatch(run: Run): Promise<number> {
  const { appends: events, watched } = run.notes;
  const { lists, version: to } = await lastLists(run);
  await until("the watch to catch up", () => Promise.resolve((watched.at(-1)?.version ?? 0) >= to));
  const commits = watched.filter(({ version }) => version <= to);
  const why = whyNotWatched({ from: 0, to, commits }, { events, lists });
  ok(why === undefined, why);
  return commits.length;
}

/** Each node answers from its own copy. */
async function judgeCopies({ cluster }: Run): Promise<number> {
  const [first, ...others] = cluster.running;
  const query = `at=${(await readPage(first, "limit=1")).versionstamp}`;
  const entries = await readAll(first, query);
  for (const node of others) deepEqual(await readAll(node, query), entries);
  return entries.length;
}

async function judgeArchive({ cluster }: Run): Promise<number> {
  const [node] = cluster.running;
  await whenProtected(node);
  for (const verb of ["verify", "drill"]) await runBackup(node, verb);
  return 1;
}

async function judgeMoments(run: Run): Promise<number> {
  const { cluster, notes: { moments }, momentCount: count, directory, random } = run;
  // Asked through a node, the archive first gets all that there is until now.
  const view: BackupsView = JSON.parse(
    await runBackup(cluster.running[0], "list", "--output=json"),
  );
  const drawn = drawMoments(moments, { pasts: [view, ...view.older], count, random });
  ok(drawn.length > 0, `The archive has none of the ${moments.length} moments that were seen`);
  for (const moment of drawn) {
    await checkRestore(moment, {
      from: view.target,
      dataDir: `${directory}/restored`,
      encryptionKeyFile: run.encryptionKeyFile,
    });
  }
  return drawn.length;
}

/** Resolves once the archive has a full backup and gets the log. */
export async function whenProtected(node: NodeProcess): Promise<void> {
  // After a start of all nodes, the archiver looks for over a minute whether another cluster writes there.
  await until("the archive to protect the cluster", async () => {
    const { archives } = await (await node.ask("/v1/overview")).json();
    return archives[0]?.protected === true;
  }, { waitMsMax: 240_000, pollMs: 1_000 });
}

/** On a busy machine a node may lose a peer for a moment. That says nothing about the archive, so it is retried. */
async function runBackup(node: NodeProcess, ...args: readonly string[]): Promise<string> {
  const { token } = node.setting;
  // Nodes in network namespaces listen beyond loopback, without TLS.
  const credentials = token === undefined ? [] : ["--token", token, "--plaintext-tokens"];
  for (let attempt = 1;; attempt++) {
    try {
      return await runCommand("backup", ...args, "--url", node.url, ...credentials);
    } catch (error) {
      if (attempt === 3 || !String(error).includes("ankylo: no_leader:")) throw error;
    }
  }
}

/** Returns all lists that anybody has tried to append to, and the version of the last change. */
async function lastLists({ cluster, notes }: Run): Promise<{ lists: Lists; version: number }> {
  const entries = await readAll(cluster.running[0], `prefix=${listPrefix}`);
  const empty = notes.appends.flatMap(({ appends }) =>
    Object.keys(appends).map((key) => [key, ""])
  );
  return {
    lists: Object.fromEntries([...empty, ...entries.map(({ key, value }) => [key, value])]),
    version: Math.max(0, ...entries.map(({ versionstamp }) => versionOf(versionstamp))),
  };
}

/** Reads all pages of a listing. */
export async function readAll(node: NodeProcess, query: string): Promise<Page["entries"]> {
  let page = await readPage(node, `${query}&limit=10000`);
  const entries = [...page.entries];
  while (page.cursor !== null) {
    page = await readPage(node, `cursor=${page.cursor}`);
    entries.push(...page.entries);
  }
  return entries;
}

async function readPage(node: NodeProcess, query: string): Promise<Page> {
  const ask = () => node.ask(`/v1/kv?${query}`, { headers: { "ankylo-timeout": "30s" } });
  // A front may come back seconds after its fault. The main thread then closes its own connections.
  const response = await ask().catch(ask);
  const body = await response.text();
  equal(response.status, 200, body);
  return JSON.parse(body);
}
