import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { ByteReader } from "../../../storage/env/mod.ts";
import { ProposalBatch } from "../../../consensus/group/proposal_batch.ts";
import { expectedInvariant } from "../../support/invariants.ts";

function add(batch: ProposalBatch<string>, text: string, deadlineMs = Infinity): Promise<string> {
  batch.encode((out) => out.latin1(text));
  return batch.join(deadlineMs);
}

/** A machine whose header is the number of commands. */
const machine = {
  sealHeader: (target: Uint8Array, position: number, count: number) => {
    target[position] = count;
  },
};

function textsOf(batch: ProposalBatch<string>): string[] {
  return textsIn(batch.seal(machine));
}

function textsIn(payload: Uint8Array): string[] {
  const reader = new ByteReader(payload, 4);
  const texts: string[] = [];
  while (reader.remaining > 0) texts.push(reader.latin1(reader.u32()));
  return texts;
}

Deno.test("ProposalBatch holds header and commands, each behind its length", async () => {
  const batch = new ProposalBatch<string>(4);
  const answers = [add(batch, "one"), add(batch, ""), add(batch, "three")];
  deepEqual([batch.seal(machine)[0], textsOf(batch)], [3, ["one", "", "three"]]);
  batch.resolve(["1", "2", "3"]);
  deepEqual(await Promise.all(answers), ["1", "2", "3"]);
});

Deno.test("ProposalBatch accounts for what each command takes", () => {
  const batch = new ProposalBatch<string>(4);
  let sum = 0;
  for (const text of ["one", "", "three"]) {
    sum += batch.encode((out) => out.latin1(text));
    batch.join(Infinity);
  }
  equal(batch.waitingBytes, sum);
  batch.clear();
  deepEqual([batch.waitingBytes, batch.count, batch.sizeBytes], [0, 0, 4]);
});

Deno.test("discard() and a failing encoder keep earlier commands", () => {
  const batch = new ProposalBatch<string>(4);
  batch.encode((out) => out.latin1("first, not kept"));
  batch.discard();
  add(batch, "kept");
  batch.encode((out) => out.latin1("not kept"));
  batch.discard();
  throws(() =>
    batch.encode((out) => {
      out.latin1("half");
      throw new Error("no");
    })
  );
  add(batch, "kept too");
  deepEqual(textsOf(batch), ["kept", "kept too"]);
});

Deno.test("moveLastTo() moves the command encoded last", () => {
  const batch = new ProposalBatch<string>(4);
  const next = new ProposalBatch<string>(4);
  add(batch, "stays");
  batch.encode((out) => out.latin1("moves"));
  batch.moveLastTo(next);
  next.join(Infinity);
  deepEqual([textsOf(batch), textsOf(next)], [["stays"], ["moves"]]);
});

Deno.test("expireGathering() removes late commands, and answers still match", async () => {
  const batch = new ProposalBatch<string>(4);
  const late = new Error("late");
  const answers = [add(batch, "a", 10), add(batch, "b", 30), add(batch, "c", 20), add(batch, "d")];
  batch.expireGathering(10, () => late);
  equal(batch.count, 4);
  const gone = rejects(answers[0], late);
  const gone2 = rejects(answers[2], late);
  batch.expireGathering(25, () => late);
  deepEqual(textsOf(batch), ["b", "d"]);
  batch.resolve(["B", "D"]);
  deepEqual([await answers[1], await answers[3]], ["B", "D"]);
  await gone;
  await gone2;
});

Deno.test("expireHanded() rejects late waiters and keeps the entry", async () => {
  const batch = new ProposalBatch<string>(4);
  const answers = [add(batch, "a", 10), add(batch, "b", 30)];
  const gone = rejects(answers[0], /late/);
  batch.expireHanded(20, () => new Error("late"));
  deepEqual(textsOf(batch), ["a", "b"]);
  batch.resolve(["A", "B"]);
  equal(await answers[1], "B");
  await gone;
});

Deno.test("resolve() refuses another number of results", () => {
  const batch = new ProposalBatch<string>(4);
  add(batch, "a");
  throws(() => batch.resolve([]), expectedInvariant(/1 commands has 0 results/));
});

Deno.test("an entry keeps its payload, however many follow it", () => {
  const batch = new ProposalBatch<string>(4);
  const entries: { text: string; payload: Uint8Array }[] = [];
  for (let index = 1; index <= 2_000; index++) {
    // Now and then one that needs a buffer of its own.
    const text = `${index}`.repeat(index % 100 === 0 ? 40_000 : 1 + index % 7);
    add(batch, text);
    const payload = batch.seal(machine);
    batch.entry = { index, term: 1, kind: "command", payload };
    entries.push({ text, payload });
    batch.clear();
  }
  for (const { text, payload } of entries) ok(textsIn(payload).join() === text);
});

Deno.test("a batch that has not become an entry uses its memory again", () => {
  const batch = new ProposalBatch<string>(4);
  add(batch, "refused");
  const refused = batch.seal(machine);
  batch.clear();
  add(batch, "taken");
  equal(batch.seal(machine).byteOffset, refused.byteOffset);
});

Deno.test("a large command that has left a batch leaves no large buffer to it", async () => {
  const batch = new ProposalBatch<string>(4);
  const other = new ProposalBatch<string>(4);
  const large = "x".repeat(4_000_000);
  const answer = add(batch, "small");
  batch.encode((out) => out.latin1(large));
  batch.moveLastTo(other);
  const payload = batch.seal(machine);
  deepEqual([textsIn(payload), payload.buffer.byteLength], [["small"], payload.length]);
  batch.reject(new Error("Nobody leads"));
  batch.clear();
  await rejects(answer);
  add(batch, "next");
  ok(batch.seal(machine).buffer.byteLength < 1_000_000);
});

Deno.test("an entry of one large command leaves no large buffer to its batch", () => {
  const batch = new ProposalBatch<string>(4);
  add(batch, "x".repeat(1_000_000));
  batch.entry = { index: 1, term: 1, kind: "command", payload: batch.seal(machine) };
  batch.clear();
  batch.encode(({ buffer }) => ok(buffer.length < 100_000));
});
