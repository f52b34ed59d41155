/**
 * Data folders that have lost a part: a folder inside, a file, or the contents of a file. Whatever it is, no
 * answered write is lost in silence, and nobody votes as a member whose votes it may have forgotten.
 */
import { equal, ok, rejects } from "node:assert/strict";
import { withShare } from "../../support/share.ts";
import type { DiskImage } from "../../sim/disk/disk_image.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import {
  foundersOf,
  openMembers,
  SimMember,
  simWorld,
} from "../../sharding/cluster/sim_members.ts";

/** A loss, and the files or folders that it takes, as they are called in a data folder. */
interface Loss {
  readonly name: string;
  pick(disk: SimDisk): readonly string[];
  /** The files are there, and empty. */
  readonly isEmptied?: boolean;
}

const dataGroup = "groups/0000000000000002";

function namesIn(disk: SimDisk, folder: string, pattern: RegExp): string[] {
  return disk.list(`${dataDirectory}/${folder}`).map(({ name }) => name)
    .filter((name) => pattern.test(name)).map((name) => `${folder}/${name}`);
}

/** The segments with something in them: one may be made ahead of time. */
function segmentsOf(disk: SimDisk): string[] {
  const names = namesIn(disk, "log", /\.log$/);
  const isWritten = (name: string) => {
    const node = disk.image.find(`${dataDirectory}/${name}`);
    return node?.kind === "file" && node.current.view().subarray(64).some((byte) => byte !== 0);
  };
  return names.filter(isWritten);
}

const losses: readonly Loss[] = [
  { name: "the log", pick: () => ["log"] },
  { name: "the groups", pick: () => ["groups"] },
  { name: "all folders", pick: () => ["log", "groups"] },
  { name: "NODE", pick: () => ["NODE"] },
  { name: "the newest segment", pick: (disk) => segmentsOf(disk).slice(-1) },
  { name: "the oldest segment", pick: (disk) => segmentsOf(disk).slice(0, 1) },
  { name: "a segment in the middle", pick: (disk) => segmentsOf(disk).slice(1, 2) },
  { name: "all segments", pick: (disk) => namesIn(disk, "log", /\.log$/) },
  { name: "the name of the manifest", pick: () => [`${dataGroup}/CURRENT`] },
  { name: "the manifest", pick: (disk) => namesIn(disk, dataGroup, /^MANIFEST/) },
  { name: "a table", pick: (disk) => namesIn(disk, dataGroup, /\.sst$/).slice(0, 1) },
  { name: "the members table", pick: () => ["groups/0000000000000001/STATE"] },
];

const emptied: readonly Loss[] = losses.filter(({ name }) => !/folders|log|groups/.test(name))
  .map((loss) => ({ ...loss, name: `the contents of ${loss.name}`, isEmptied: true }));

function lose(image: DiskImage, loss: Loss): void {
  const disk = new SimDisk(image);
  const picked = loss.pick(disk);
  ok(picked.length > 0, `${loss.name} is there`);
  for (const name of picked) {
    const path = `${dataDirectory}/${name}`;
    if (loss.isEmptied) disk.open(path, "create").close();
    else if (image.find(path)?.kind === "directory") disk.removeDirectory(path);
    else disk.remove(path);
  }
}

/** Writes until the log has several segments and the tree has tables. */
async function fill(member: SimMember): Promise<void> {
  for (let count = 0; count < 60; count++) await member.put(`f${count}`, "x".repeat(1_000));
  await member.scheduler.until(member.node.flush());
  for (let count = 0; count < 40; count++) await member.put(`g${count}`, "x".repeat(1_000));
  await member.put("last", "one");
}

async function checkWhole(member: SimMember, label: string): Promise<void> {
  for (const [key, size] of [["f0", 1_000], ["f59", 1_000], ["g39", 1_000], ["last", 3]] as const) {
    equal((await member.text(key))?.length, size, `${label}: ${key}`);
  }
}

const founders = foundersOf(["a", "b", "c"]);

const all = [...losses, ...emptied];

// Guarantee: DUR-6
Deno.test(
  "A member that has lost a part of its folder comes back as somebody new, with all data",
  withShare({ few: 2, sweep: Infinity }, async (share) => {
    for (const loss of share.of(all)) {
      const world = simWorld();
      const { scheduler } = world;
      const members = await openMembers(world);
      await fill(members[0]);
      await scheduler.run(500);
      const victim = members.find(({ node: { cluster } }) => !cluster.isDataLeader) ?? members[0];
      const others = members.filter((member) => member !== victim);
      const image = victim.kill();
      lose(image, loss);
      const back = await scheduler.until(SimMember.open(world, victim.name, image, { founders }));
      await scheduler.run(10_000);
      await checkWhole(back, loss.name);
      equal(back.fatal.length, 0, loss.name);
      const states = await others[0].states();
      ok(states.includes(`4 ${victim.name} voter`), `${loss.name}: ${states}`);
      for (const { node } of [back, ...others]) await scheduler.until(node.close());
    }
  }),
);

// Guarantee: DUR-6
Deno.test(
  "A lone node that has lost a part of its folder says what is missing, and what to do",
  withShare({ few: 6, sweep: Infinity }, async (share) => {
    for (const loss of share.of(all)) {
      const world = simWorld();
      const { scheduler } = world;
      const alone = { founders: foundersOf(["a"]) };
      const first = await scheduler.until(SimMember.open(world, "a", undefined, alone));
      await fill(first);
      const image = first.kill();
      lose(image, loss);
      await rejects(scheduler.until(SimMember.open(world, "a", image, alone)), {
        code: "corruption",
        message: /No other member is known to have this data, so keep .*restore a backup/,
      }, loss.name);
    }
  }),
);

// Guarantee: DUR-6
Deno.test("An answered write stays, though one of the two members that have it has lost its log", async () => {
  for (const lost of [[], ["log"], ["log", "groups"], ["log", "groups", "NODE"]]) {
    const label = `lost: ${lost}`;
    const world = simWorld();
    const { scheduler } = world;
    const members = await openMembers(world);
    await members[0].put("k", "old");
    await scheduler.run(2_000);
    const behind = members.find(({ node: { cluster } }) =>
      !cluster.isDataLeader && !cluster.isMetaLeader
    );
    ok(behind !== undefined);
    const [first, second] = members.filter((member) => member !== behind);
    const images = { behind: behind.kill() };
    await scheduler.run(3_000);
    await first.put("k", "new");
    await scheduler.run(1_000);
    equal(await second.text("k"), "new", label);
    const kept = first.kill();
    const partial = second.kill();
    for (const name of lost) lose(partial, { name, pick: () => [name] });
    // The member that has the write, and its whole folder, takes longer to boot.
    const early = [
      SimMember.open(world, behind.name, images.behind, { founders }),
      SimMember.open(world, second.name, partial, { founders }),
    ];
    await scheduler.run(5_000);
    const late = await scheduler.until(SimMember.open(world, first.name, kept));
    const others = await scheduler.until(Promise.all(early));
    await scheduler.run(5_000);
    equal(await late.text("k"), "new", label);
    for (const { node } of [late, ...others]) await scheduler.until(node.close());
  }
});
