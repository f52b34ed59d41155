/**
 * Machines with further data threads, in virtual time.
 *
 * @module
 */
import type { DiskImage } from "../../sim/disk/disk_image.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { servingAt, setAll } from "../resharding/resharded_cluster.ts";
import { settled } from "../router/placed_cluster.ts";
import { foundersOf, SimMember } from "./sim_members.ts";

type Given = NonNullable<Parameters<typeof SimMember.open>[3]>;

/** Opens founders with three replicas a shard, and then their threads. @param counts Threads by machine. */
export async function threadedCluster(
  counts: Readonly<Record<string, number>>,
  given: Given = {},
): Promise<ArchivedCluster> {
  const names = Object.keys(counts);
  const cluster = ArchivedCluster.closed(names);
  const founding = { founders: foundersOf(names), replicaCount: 3, ...given };
  await start(cluster, names.map((name) => [name, undefined]), founding);
  await start(
    cluster,
    names.flatMap((name) => threadNames(name, counts[name])).map((one) => [one]),
    given,
  );
  return cluster;
}

/** Returns the names of the further threads of a machine. */
export function threadNames(machine: string, count: number): string[] {
  return Array.from({ length: count - 1 }, (_, at) => `${machine}.${at + 2}`);
}

/** Starts members at once. One with a dot in its name is a further thread. */
export async function start(
  cluster: ArchivedCluster,
  images: readonly (readonly [name: string, image?: DiskImage])[],
  given: Given = {},
): Promise<void> {
  const opening = images.map(([name, image]) => {
    const [machine] = name.split(".");
    const way = machine === name ? given : { ...given, machine, join: machine };
    return SimMember.open(cluster.world, name, image, way);
  });
  const opened = await cluster.world.scheduler.until(Promise.all(opening));
  for (const member of opened) cluster.members.set(member.name, member);
}

/** Takes the power of a machine away. @returns The disks of its threads. */
export function kill(cluster: ArchivedCluster, machine: string): [string, DiskImage][] {
  return [...cluster.members.keys()].filter((name) => name.split(".")[0] === machine)
    .map((name) => [name, cluster.kill(name)]);
}

/** Returns one disk with the folders of all threads of a machine, the first one first. */
export function oneDisk([[, image], ...others]: readonly [string, DiskImage][]): DiskImage {
  const target = new SimDisk(image);
  for (const [name, other] of others) {
    const source = new SimDisk(other);
    const copy = (path: string) => {
      const [from, to] = [
        dataDirectory + path,
        `${dataDirectory}/threads/${name.split(".")[1]}${path}`,
      ];
      target.createDirectory(to);
      for (const { name, isDirectory } of source.list(from)) {
        if (isDirectory) copy(`${path}/${name}`);
        else {
          const [read, written] = [
            source.open(`${from}/${name}`, "read"),
            target.open(`${to}/${name}`, "create"),
          ];
          const bytes = new Uint8Array(read.sizeBytes());
          read.readSync(bytes, 0);
          written.writeSync(bytes, 0);
          read.close();
          written.close();
        }
      }
    };
    copy("");
  }
  return target.image.fork();
}

/** Returns the members that serve each shard, as `a b.2 c`. */
export function copiesIn(cluster: ArchivedCluster): string[] {
  const copies = [...cluster.members.keys()].sort()
    .flatMap((name) => servingAt(cluster, name).map((shard) => ({ shard, name })));
  return [...Map.groupBy(copies, ({ shard }) => shard)].sort(([left], [right]) => left - right)
    .map(([, some]) => some.map(({ name }) => name).join(" "));
}

/** Writes the first keys, and waits until the shards are spread. */
export async function spread(cluster: ArchivedCluster): Promise<void> {
  await setAll(cluster, "first");
  await cluster.until(() => copiesIn(cluster).join().includes("."), 5_000);
  await settled(cluster);
}
