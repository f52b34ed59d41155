/**
 * Scenarios of an archive: log shipping, backups, consolidation, expiry and a restore.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { restoreFolder } from "../../../server/backup/restore/restored_folder.ts";
import type { Node } from "../../../server/node/node.ts";
import { createLongTermBackup } from "../../../storage/archive/long_term_backup.ts";
import { covers } from "../../../storage/archive/restorable_spans.ts";
import { verifyArchive } from "../../../storage/archive/verify.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import {
  expireTimelines,
  LogConsolidator,
  openScratch,
  readInventory,
  type Scratch,
  takeIncrementalBackup,
} from "../../../storage/mod.ts";
import { restoredState } from "../../support/restored_state.ts";
import { Draws } from "../plural/draws.ts";
import { drawArchive, expectExpired, expectRetained, type ExpiryPlan } from "../plural/expiry.ts";
import { SortedStore } from "../week/sorted_store.ts";
import type { Scenario } from "./enumerator.ts";
import type { Machine } from "./machine.ts";
import {
  checkNode,
  countWrites,
  deadline,
  openNode,
  type WriteFacts,
  writeThrough,
} from "./nodes.ts";

interface ArchiveFacts extends WriteFacts {
  /** The versions that must be restorable, by the folder of a timeline or long-term backup. */
  readonly promised: Record<string, number[]>;
}

/** The arguments that the jobs on an archive share. */
interface Job extends Pick<Machine, "store" | "clock"> {
  readonly scratch: Scratch;
  readonly timeline: string;
  readonly folder: string;
  readonly position: number;
}

const target = "s3://backup";

/** A node with data begins to archive: it ships its log, takes a base backup, verifies it, and stops. */
export const baseBackup: Scenario<ArchiveFacts> = {
  async prepare(machine) {
    const facts = { versions: [], promised: {} };
    const node = await openNode(machine);
    await writeThrough(machine, { ...facts, node, last: 2 });
    await node.close();
    return facts;
  },
  async run(machine, facts) {
    machine.isExposed = false;
    const node = await openArchiver(machine);
    machine.isExposed = true;
    await archiveWrite(machine, { node, facts });
    await machine.step(() => node.close());
  },
  checkStore: checkArchive,
  async checkDisk(machine, facts) {
    await checkNode(machine, { ...facts, node: await openNode(machine) });
  },
};

export const incrementalBackup: Scenario<ArchiveFacts> = jobScenario(async (machine, job) => {
  let count = 0;
  await machine.step(() =>
    takeIncrementalBackup({ ...job, kind: "incremental", job: `j${++count}` })
  );
  machine.isExposed = false;
  const [{ backups }] = await readInventory(job.store);
  ok(backups.some(({ kind, flaw }) => kind === "incremental" && flaw === undefined));
});

export const longTermBackup: Scenario<ArchiveFacts> = jobScenario(async (machine, job, facts) => {
  const [version] = facts.promised[job.folder];
  const { folder } = await machine.step(() =>
    createLongTermBackup({ ...job, name: "year", version })
  );
  facts.promised[folder] = [version];
});

export const consolidation: Scenario<ArchiveFacts> = jobScenario(async (machine, job) => {
  const consolidator = new LogConsolidator(job);
  // The runs merge the segments, notice that they are replaced, and delete them.
  for (const pauseMs of [0, 0, 3_600_001]) {
    await machine.clock.sleep(pauseMs);
    deepEqual(await machine.step(() => consolidator.run(job)), []);
  }
  equal((await machine.step(() => job.store.list(`${job.folder}log/`))).length, 1);
});

export const expiry: Scenario<ArchiveFacts> = jobScenario(async (machine, job, facts) => {
  facts.promised[job.folder].shift();
  await machine.step(() => expireTimelines({ ...job, keepMs: 1, keepFullCount: 1 }));
  const [{ backups }] = await machine.step(() => readInventory(job.store));
  deepEqual(backups.map(({ flaw }) => flaw), [undefined]);
});

/** Expiry of several timelines, of which a standby still needs a part. */
export const timelineExpiry: Scenario<ExpiryPlan> = {
  async prepare({ store }) {
    for (let seed = 1;; seed++) {
      const { obsolete, horizon, positions } = await drawArchive(
        new Draws(seed),
        new SortedStore(),
      );
      const endsTimeline = obsolete.at(0)?.folder !== obsolete.at(-1)?.folder;
      if (endsTimeline && positions.indexOf(horizon) > 0) {
        return await drawArchive(new Draws(seed), store);
      }
    }
  },
  async run(machine, plan) {
    const { store, clock } = machine;
    await machine.step(() => expireTimelines({ store, clock, ...plan.policy }));
    machine.isExposed = false;
    await expectExpired(store, plan);
  },
  checkStore: ({ store }, plan) => expectRetained(store, plan),
};

/** An interrupted restore must be repeatable, unless its directory already opens with all data. */
export const restore: Scenario<ArchiveFacts & { isRestored?: boolean }> = {
  prepare: createArchive,
  async run(machine, facts) {
    facts.isRestored = await machine.step(() => restoreNewest(machine, facts));
  },
  async checkDisk(machine, facts) {
    if (!facts.isRestored) await restoreNewest(machine, facts);
    await checkNode(machine, { ...facts, node: await openNode(machine) });
  },
};

/** Returns false if the directory is refused because it has data. */
async function restoreNewest(
  { disk, store, clock, random }: Machine,
  { promised }: ArchiveFacts,
): Promise<boolean> {
  const [[folder, versions]] = Object.entries(promised);
  const place = { dataDirectory: "/main", nodeName: "main", logger: silentLogger };
  return await restoreFolder({
    ...place,
    disk,
    store,
    clock,
    random,
    folder,
    to: Math.max(...versions),
  }).then(() => true, (error) => {
    if (error.code !== "invalid_archive") throw error;
    return false;
  });
}

function jobScenario(
  work: (machine: Machine, job: Job, facts: ArchiveFacts) => Promise<void>,
): Scenario<ArchiveFacts> {
  return {
    prepare: createArchive,
    async run(machine, facts) {
      const { disk, store, clock } = machine;
      const [folder] = Object.keys(facts.promised);
      const scratch = await machine.step(() => openScratch({ disk, directory: "/scratch" }));
      const position = clock.wallMicros();
      await work(machine, {
        store,
        clock,
        scratch,
        folder,
        timeline: folder.slice(0, -1),
        position,
      }, facts);
    },
    checkStore: checkArchive,
  };
}

/** Creates an archive with a base backup, a write, another base backup and two more writes. */
async function createArchive(machine: Machine): Promise<ArchiveFacts> {
  const facts = await baseBackup.prepare(machine);
  const node = await openArchiver(machine);
  await archiveWrite(machine, { node, facts });
  await node.archives.run(target, "full");
  await archiveWrite(machine, { node, facts });
  await archiveWrite(machine, { node, facts });
  await node.close();
  machine.disk.removeDirectory("/main");
  await machine.disk.syncDirectory("/");
  // This also marks the second backup as verified.
  await checkArchive(machine, facts);
  await machine.clock.sleep(10_000);
  return facts;
}

function openArchiver(machine: Machine): Promise<Node> {
  const { store } = machine;
  return openNode(machine, {
    archives: [{ target, store, everyMs: 1_000, backlogBytesMax: 2 ** 30, flags: { keepMs: 1e9 } }],
  });
}

/** Waits for a base backup, commits a write, and waits until that is archived. */
async function archiveWrite(
  machine: Machine,
  { node, facts }: { readonly node: Node; readonly facts: ArchiveFacts },
): Promise<void> {
  const { versions, promised } = facts;
  const statusOf = () => node.archives.status(target);
  while (!statusOf()?.isProtected || statusOf()?.phase !== "shipping") {
    ok(machine.clock.monotonicMs() < 600_000, "The archive does not recover");
    await machine.clock.sleep(250);
  }
  await writeThrough(machine, { node, versions, last: versions.length + 1 });
  const version = await machine.step(() => node.archives.archived(target, deadline(machine)));
  (promised[`${statusOf()?.state.past}/`] ??= []).push(version);
}

/** Restores the promised versions, and those that the archive lists as restorable. */
async function checkArchive(
  { disk, store, clock }: Machine,
  { versions, promised }: ArchiveFacts,
): Promise<void> {
  const wanted = structuredClone(promised);
  for (const { folder, restorableSpans, backups } of await readInventory(store)) {
    const ends = backups.map(({ segment }) => segment.to);
    (wanted[folder] ??= []).push(...ends.filter((to) => covers(restorableSpans, to)));
  }
  for (const [folder, targets] of Object.entries(wanted)) {
    for (const to of new Set(targets)) {
      const { values, reached, leftOut } = await restoredState({
        store,
        folder,
        clock,
        keys: disk.keys,
      }, to);
      deepEqual({ reached, leftOut }, { reached: to, leftOut: [] });
      const excess = countWrites(values) - versions.filter((version) => version <= to).length;
      ok(excess === 0 || (excess === 1 && to > Math.max(...versions)), `Wrong writes at ${to}`);
    }
  }
  const scratch = openScratch({ disk, directory: "/verify" });
  deepEqual((await verifyArchive({ store, clock, scratch })).problems, []);
}
