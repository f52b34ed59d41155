import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import {
  encodeMetaCommand,
  MetaMachine,
  readMetaFile,
} from "../../../../sharding/cluster/directory/meta_machine.ts";
import type { MetaCommand } from "../../../../sharding/cluster/state/meta_state.ts";
import { ByteWriter, SeededRandom } from "../../../../storage/env/mod.ts";
import { StorageError } from "../../../../storage/mod.ts";
import { crashed, damageName, damages, processKill } from "../../../sim/disk/disk_damage.ts";
import { FaultPlan } from "../../../sim/disk/disk_faults.ts";
import { DiskImage } from "../../../sim/disk/disk_image.ts";
import { SimDisk } from "../../../sim/disk/sim_disk.ts";
import { filesIn, ringOf } from "../../../support/storage/key_fixture.ts";
import { SetClock } from "../../../support/sharding/driven_replica.ts";
import { member } from "../member_fixture.ts";

const directory = "/groups/1";
const path = `${directory}/STATE`;
const create: MetaCommand = { kind: "create", clusterId: "c", members: [member(1), member(2)] };

async function emptyDisk(): Promise<SimDisk> {
  const disk = new SimDisk(new DiskImage(), { keepChanges: true });
  disk.createDirectory(directory);
  await disk.syncDirectory("/groups");
  await disk.syncDirectory("/");
  return disk;
}

function open(disk: SimDisk, clock = new SetClock()): Promise<MetaMachine> {
  return MetaMachine.open({ disk, directory, clock });
}

/** Returns an entry as a group would build it. */
function seal(machine: MetaMachine, ...commands: MetaCommand[]): Uint8Array {
  const out = new ByteWriter();
  out.reserve(machine.headerSizeBytes);
  for (const command of commands) {
    const start = out.reserve(4);
    encodeMetaCommand(out, command);
    out.u32At(start, out.length - start - 4);
  }
  const payload = out.copy();
  machine.sealHeader(payload, 0);
  return payload;
}

function apply(machine: MetaMachine, ...commands: MetaCommand[]) {
  const index = machine.appliedIndex + 1;
  return machine.apply({ index, term: 3, payload: seal(machine, ...commands) });
}

function drain(nodeId: number): MetaCommand {
  return { kind: "drain", nodeId, isDraining: true };
}

Deno.test("MetaMachine.apply() comes to the same on every member, whatever its clock says", async () => {
  const leading = new SetClock();
  const leader = await open(await emptyDisk(), leading);
  const follower = await open(await emptyDisk());
  leading.micros += 5_000_000;
  for (const commands of [[create], [drain(1), drain(9)], [drain(2)]]) {
    const payload = seal(leader, ...commands);
    const entry = { index: leader.appliedIndex + 1, term: 3, payload };
    deepEqual(follower.apply({ ...entry, payload: payload.slice() }), leader.apply(entry));
    leading.micros -= 1_000_000;
  }
  deepEqual(follower.state, leader.state);
  deepEqual([follower.appliedIndex, follower.appliedTerm], [3, 3]);
  apply(follower, drain(1));
  const times = follower.state.events.map(({ atMicros }) => atMicros);
  deepEqual(times, times.toSorted((left, right) => left - right), "the leader's time never falls");
});

Deno.test("MetaMachine tells who observes it of every change", async () => {
  const machine = await open(await emptyDisk());
  let count = 0;
  machine.observe(() => count++);
  apply(machine, create);
  apply(machine, drain(1), drain(2));
  equal(count, 2);
});

Deno.test("MetaMachine is durable up to its last flush, and skips what is not its own", async () => {
  const disk = await emptyDisk();
  const machine = await open(disk);
  equal(readMetaFile(disk, directory), undefined);
  apply(machine, create);
  equal(machine.durableIndex, 0);
  await machine.flush();
  equal(machine.durableIndex, 1);
  machine.skip({ index: 2, term: 4 });
  deepEqual([machine.appliedIndex, machine.appliedTerm, machine.durableIndex], [2, 4, 1]);
  await Promise.all([machine.flush(), machine.flush()]);
  const again = await open(disk);
  deepEqual([again.appliedIndex, again.appliedTerm, again.durableIndex], [2, 4, 2]);
  deepEqual(again.state, machine.state);
  equal(disk.openFileCount, 0);
});

Deno.test("A crash at any operation of a flush leaves the old state or the new one, and never less than was called durable", async () => {
  const reference = await emptyDisk();
  const machine = await open(reference);
  const durable: { readonly point: number; readonly index: number }[] = [];
  const states = [machine.state];
  for (const command of [create, drain(1), drain(2)]) {
    apply(machine, command);
    states.push(machine.state);
    await machine.flush();
    durable.push({ point: reference.changes.length, index: machine.durableIndex });
  }
  const follower = new DiskImage();
  const random = new SeededRandom(1);
  let caseCount = 0;
  for (const [at, change] of reference.changes.entries()) {
    follower.apply(change);
    const promised = durable.findLast(({ point }) => point <= at + 1)?.index ?? 0;
    if (follower.find(directory) === undefined) continue;
    for (const damage of damages) {
      caseCount++;
      const label = `behind change ${at + 1}, ${damageName(damage)}`;
      const isKilled = damage === processKill;
      const image = isKilled ? follower.fork() : crashed(follower, { damage, random });
      // Before its own name is durable nothing was begun in it.
      if (image.find(directory) === undefined) continue;
      const found = await open(new SimDisk(image));
      ok(found.durableIndex >= promised, `${label}: ${found.durableIndex} of ${promised}`);
      deepEqual(found.state, states[found.appliedIndex], label);
      // What it calls durable now is so, though power is lost at once.
      const lost = crashed(image, { damage: { bytes: "dropped", names: "dropped" }, random });
      equal((await open(new SimDisk(lost))).durableIndex, found.durableIndex, label);
    }
  }
  ok(caseCount > 80, `${caseCount} cases`);
});

Deno.test("A flush that fails says so, keeps what was durable, and may be tried again", async () => {
  const kinds = ["create", "write", "sync", "rename", "sync_directory"] as const;
  for (const kind of kinds) {
    const faults = new FaultPlan([{
      kinds: [kind],
      path: /STATE|groups.1/,
      skipCount: 0,
      times: 1,
    }]);
    const disk = new SimDisk((await emptyDisk()).image, { faults });
    const machine = await open(disk);
    apply(machine, create);
    const code = kind.startsWith("sync") ? "sync_failed" : "io";
    await rejects(machine.flush(), { code }, kind);
    equal(machine.durableIndex, 0, kind);
    equal(disk.openFileCount, 0, kind);
    if (kind.startsWith("sync")) continue;
    await machine.flush();
    equal((await open(disk)).appliedIndex, 1, kind);
  }
});

Deno.test("A flush on a disk that turns out full at the sync leaves nothing behind", async () => {
  const faults = new FaultPlan([{ kinds: ["sync"], path: /STATE/, code: "disk_full" }]);
  const disk = new SimDisk((await emptyDisk()).image, { faults });
  const machine = await open(disk);
  apply(machine, create);
  const { length } = disk.list(directory);
  await rejects(machine.flush(), { code: "disk_full" });
  equal(disk.list(directory).length, length);
  await machine.flush();
  equal((await open(disk)).appliedIndex, 1);
});

Deno.test("Any damage of the file is found when it is opened", async () => {
  const disk = await emptyDisk();
  const machine = await open(disk);
  apply(machine, create);
  await machine.flush();
  const node = disk.image.find(path);
  ok(node?.kind === "file");
  const bytes = node.current.view().slice();
  const { number } = node;
  const opensAsWritten = async (damaged: Uint8Array) => {
    const image = disk.image.fork();
    image.apply({ kind: "resize", file: number, sizeBytes: damaged.length });
    image.apply({ kind: "write", file: number, position: 0, bytes: damaged });
    try {
      deepEqual((await open(new SimDisk(image))).state, machine.state);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      return false;
    }
    return true;
  };
  let harmlessCount = 0;
  for (let at = 0; at < bytes.length; at++) {
    const flipped = bytes.slice();
    flipped[at] ^= 1 << (at % 8);
    if (await opensAsWritten(flipped)) harmlessCount++;
    if (await opensAsWritten(bytes.subarray(0, at))) harmlessCount++;
  }
  // A line that has lost its end, or has another blank for it, says the same.
  ok(harmlessCount <= 2, `${harmlessCount} cases`);
});

Deno.test("MetaMachine refuses a file of another format", async () => {
  const disk = await emptyDisk();
  const file = disk.open(path, "create");
  file.writeSync(new TextEncoder().encode('{"format":4,"index":1}'), 0);
  file.close();
  await rejects(open(disk), { code: "unsupported_format" });
});

Deno.test("MetaMachine names the cluster version in its format, which older releases refuse", async () => {
  const disk = await emptyDisk();
  const machine = await open(disk);
  const formatAfter = async (command: MetaCommand) => {
    apply(machine, command);
    await machine.flush();
    const head = new Uint8Array(28);
    const file = disk.open(path, "read");
    file.readSync(head, 0);
    file.close();
    return new TextDecoder().decode(head);
  };
  equal(await formatAfter(create), '{"format":"peer protocol 19"');
  const memberIds = machine.state.members.map(({ nodeId }) => nodeId);
  await formatAfter({ kind: "finalize", protocol: 20, memberIds });
  const token = { id: "a", name: "a", rights: [], digest: "", makers: [], tenant: "a" };
  const change = { step: "create", token: { ...token, createdAtMicros: 0 } } as const;
  equal(await formatAfter({ kind: "access", change }), '{"format":"peer protocol 20"');
  equal((await open(disk)).state.access?.isClosed, true);
});

Deno.test("MetaMachine.receive() puts a member's durable state in the place of its own", async () => {
  const source = await open(await emptyDisk());
  apply(source, create);
  await source.flush();
  const durable = source.state;
  apply(source, drain(1));
  const { index, term, head, parts, read, release } = source.snapshot();
  deepEqual([index, term, parts.length], [1, 3, 1]);
  const disk = await emptyDisk();
  const target = await open(disk);
  let toldCount = 0;
  target.observe(() => toldCount++);
  await target.receive(head).abort();
  const sink = target.receive(head);
  for (let at = 0; at < parts[0]; at += 100) {
    deepEqual(sink.received, [at]);
    await sink.write(0, await read(0, at, 100));
  }
  release();
  equal(target.appliedIndex, 0);
  await sink.install();
  deepEqual([target.appliedIndex, target.appliedTerm, target.durableIndex], [1, 3, 1]);
  deepEqual(target.state, durable);
  equal(toldCount, 1);
  deepEqual((await open(disk)).state, durable);
});

Deno.test("MetaMachine.receive() waits for a flush that is on its way", async () => {
  const source = await open(await emptyDisk());
  apply(source, create);
  apply(source, drain(1));
  await source.flush();
  const { head, parts, read } = source.snapshot();
  const disk = await emptyDisk();
  const target = await open(disk);
  apply(target, create);
  const sink = target.receive(head);
  await sink.write(0, await read(0, 0, parts[0]));
  await Promise.all([target.flush(), sink.install()]);
  deepEqual([target.appliedIndex, target.durableIndex], [2, 2]);
  deepEqual((await open(disk)).state, source.state);
});

Deno.test("MetaMachine.flush() during an install writes nothing older over it", async () => {
  const source = await open(await emptyDisk());
  apply(source, create);
  for (let count = 0; count < 5; count++) apply(source, drain(1));
  await source.flush();
  const { head, parts, read } = source.snapshot();
  const disk = await emptyDisk();
  const target = await open(disk);
  apply(target, create);
  const sink = target.receive(head);
  await sink.write(0, await read(0, 0, parts[0]));
  const installing = sink.install();
  await Promise.all([installing, target.flush()]);
  deepEqual([target.appliedIndex, target.durableIndex], [6, 6]);
  equal(readMetaFile(disk, directory)?.index, 6);
});

Deno.test("MetaMachine.receive() takes no snapshot that is damaged", async () => {
  const source = await open(await emptyDisk());
  apply(source, create);
  await source.flush();
  const { head, parts, read } = source.snapshot();
  const bytes = (await read(0, 0, parts[0])).slice();
  bytes[bytes.indexOf("n1".charCodeAt(0))] ^= 1;
  const target = await open(await emptyDisk());
  const sink = target.receive(head);
  await sink.write(0, bytes);
  await rejects(sink.install(), { code: "corruption" });
  deepEqual([target.appliedIndex, target.durableIndex], [0, 0]);
});

Deno.test("MetaMachine encrypts its file, anew at a start with another key, and tells damage from a missing key", async () => {
  const disk = await emptyDisk();
  const machine = await open(disk);
  apply(machine, create);
  await machine.flush();
  for (const ids of [["old"], ["new", "old"], ["new"]]) {
    disk.keys = ringOf(...ids);
    const opened = await open(disk);
    deepEqual(opened.state, machine.state);
    equal(readMetaFile(disk, directory)?.keyId, ids[0]);
    deepEqual(opened.snapshot().read(0, 0, 1e6), machine.snapshot().read(0, 0, 1e6));
  }
  const { STATE: text } = filesIn(disk, directory);
  ok(!text.includes("members"));
  const file = disk.open(path, "modify");
  const idAt = text.indexOf('"encrypted":"') + 17;
  file.writeSync(Uint8Array.of(text.charCodeAt(idAt) ^ 1), idAt);
  await rejects(open(disk), { code: "corruption" });
  file.writeSync(Uint8Array.of(text.charCodeAt(idAt)), idAt);
  file.close();
  disk.keys = undefined;
  await rejects(open(disk), { code: "key_missing" });
});
