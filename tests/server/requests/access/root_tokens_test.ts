import { deepEqual, doesNotMatch, equal, match, ok, rejects } from "node:assert/strict";
import { hash } from "node:crypto";
import { LocalMembers, until } from "./local_members.ts";

const [old, current] = ["the-leaked-token", "its-successor"];
const names = ["n1", "n2", "n3"];

async function startThree(members: LocalMembers, secrets: readonly string[]): Promise<void> {
  for (const name of names) await members.setTokens(name, secrets);
  await Promise.all(names.map((name) => members.start(name, { cluster: members.founders(names) })));
  await members.reported(names);
}

/** Waits for a retirement, and returns its ID. */
async function retirement(members: LocalMembers, name: string): Promise<string> {
  const find = async (): Promise<string | undefined> =>
    /retired, with ID ([\w-]+)/.exec((await members.send(name, "GET events", current)).text)?.[1];
  await until(async () => await find() !== undefined);
  return await find() ?? "";
}

// Guarantee: SEC-8
Deno.test("a node with stale files cannot join and revive a retired root token", async () => {
  await using members = new LocalMembers();
  await members.setTokens("n1", [old]);
  await members.start("n1");
  await members.reported(["n1"]);
  await members.setTokens("n1", [current]);
  await retirement(members, "n1");
  const join = { join: members.address("n1") };
  await members.setTokens("stale", [old]);
  await members.setTokens("stray", [current, "unknown"]);
  await members.setTokens("n2", [old, current]);
  await Promise.all([
    rejects(members.start("stale", join), /stale has only root tokens that were retired/),
    rejects(members.start("stray", join), /stray has a root token admin whose secret no member/),
    members.start("n2", join).then(async () => equal(await members.write("n2", old), 401)),
  ]);
  equal(await members.write("n2", current), 200);
  match((await members.problems("n1", current)).join(), /^A retired root token .* on n2$/);
});

// Guarantee: SEC-8
Deno.test("a rotation fails no call, and a node that has missed it rejects the old token", async () => {
  await using members = new LocalMembers();
  await startThree(members, [old]);
  for (const name of names) {
    await members.setTokens(name, [old, current]);
    equal(await members.write(name, current), 200);
    for (const other of names) equal(await members.write(other, old), 200);
    if (name !== "n1") continue;
    match((await members.problems("n2", old)).join(), /is on n1, but not on n2, n3$/);
  }
  deepEqual(await members.problems("n1", old), []);
  await members.stop("n3");
  await members.setTokens("n1", [current]);
  deepEqual([await members.write("n1", old), await members.write("n2", old)], [401, 200]);
  await members.setTokens("n2", [current]);
  await retirement(members, "n1");
  await Promise.all(["n1", "n2"].map((name) => members.stop(name)));

  // Alone, it cannot know of the retirement. It shows its status, and accepts a token that is new.
  await members.start("n3");
  const read = "GET kv/missing?consistency=eventual";
  const refused = await members.send("n3", read, old);
  deepEqual([refused.status, /may have been retired/.test(refused.text)], [503, true]);
  for (const command of ["status", "members", "shards"]) {
    match(await members.command("n3", [command], current), /n3/);
  }
  await members.setTokens("n3", [old, current, "emergency"]);
  equal((await members.send("n3", "GET events", "emergency")).status, 200);

  const writing = members.write("n3", old);
  await Promise.all(["n1", "n2"].map((name) => members.start(name)));
  ok([401, 503].includes(await writing));
  await until(async () => await members.write("n3", current) === 200);
  equal(await members.write("n3", old), 401);
  const texts = await Promise.all(
    ["GET overview", "GET events", "GET status", "GET cluster"]
      .map(async (request) => (await members.send("n3", request, current)).text),
  );
  const stored = members.storedState("n3");
  const { fingerprintKey, retiredTokens: [{ fingerprint }] } = JSON.parse(stored).state;
  const secrets = [old, current, hash("sha256", old), hash("sha256", current)].join("|");
  doesNotMatch(stored, new RegExp(secrets));
  const all = [...texts, ...members.log].join();
  doesNotMatch(all, new RegExp(`${secrets}|${fingerprint}|${fingerprintKey}`));
});

Deno.test("a wrong, empty or truncated token file on one node retires nothing", async () => {
  await using members = new LocalMembers();
  await startThree(members, [current]);
  for (const secrets of [[], [current.slice(0, 3)]]) {
    await members.setTokens("n1", secrets);
    deepEqual([await members.write("n1", current), await members.write("n1", "its")], [200, 401]);
  }
  await members.setTokens("n1", ["of-another-cluster"]);
  equal((await members.problems("n2", current)).length, 2);
  await members.start("n1");
  await until(async () => await members.write("n1", "of-another-cluster") === 200);
  await members.setTokens("n1", [current]);
  for (const name of names) equal(await members.write(name, current), 200);
  deepEqual(await members.problems("n3", current), []);
});

Deno.test("a retired token stays invalid in every thread, until it is reinstated", async () => {
  await using members = new LocalMembers();
  await members.setTokens("n1", [old]);
  await members.start("n1");
  await members.reported(["n1"]);
  await members.setTokens("n1", [current]);
  const id = await retirement(members, "n1");
  // The stale file returns. It neither opens the API nor retires the current token.
  await members.setTokens("n1", [old]);
  const threads = { dataThreads: 2, httpWorkers: 1, httpWorkersAlways: true };
  await members.start("n1", { ...threads, peerListen: "127.0.0.1:0" });
  deepEqual([await members.write("n1", old), await members.write("n1")], [401, 401]);
  await members.setTokens("n1", [old, current]);
  deepEqual([await members.write("n1", old), await members.write("n1", current)], [401, 200]);
  match((await members.problems("n1", current)).join(), new RegExp(id));
  await members.start("n1", { ...threads, peerListen: "127.0.0.1:0", reinstateToken: id });
  equal(await members.write("n1", old), 200);
  await until(async () => (await members.problems("n1", old)).length === 0);
});

Deno.test("standbys and restores to an earlier time reject a retired root token", async () => {
  await using members = new LocalMembers();
  const read = "GET kv/a?consistency=eventual";
  const archive = `file://${members.folder}/archive`;
  for (const name of ["primary", "early", "running", "late", "node1"]) {
    await members.setTokens(name, [old, current]);
  }
  await members.start("primary", { archive, archiveEvery: "100ms" });
  await members.command("primary", ["backup", "full"], old);
  const { versionstamp } = JSON.parse((await members.send("primary", "PUT kv/a", old)).text);
  await members.start("early", { follow: archive, delay: "1h" });
  equal((await members.send("early", "GET status", old)).status, 200);
  await members.start("running", { follow: archive });
  await until(async () => (await members.send("running", read, old)).status === 200);
  await members.setTokens("primary", [current]);
  for (const name of ["early", "running"]) {
    await until(async () => (await members.send(name, "GET status", old)).status === 401);
  }

  await members.start("late", { follow: archive });
  await until(async () => {
    const { status } = await members.send("late", read, old);
    ok(status !== 200);
    return status === 401;
  });
  await members.stop("primary");
  const directory = ["--data-dir", `${members.folder}/node1`];
  await members.command(undefined, [
    "restore",
    "--from",
    archive,
    "--to",
    versionstamp,
    ...directory,
  ]);
  await members.start("node1");
  deepEqual([await members.write("node1", old), await members.write("node1", current)], [401, 200]);
});

Deno.test("an outdated token file that returns does not retire the current tokens", async () => {
  await using members = new LocalMembers();
  const other = "of-another-program";
  const report = async (secrets: readonly string[]): Promise<void> => {
    const before = members.storedState("n1");
    await members.setTokens("n1", secrets);
    const revisionIn = (text: string): number => JSON.parse(text).state.reportedAtMicros[1];
    await until(() => revisionIn(members.storedState("n1")) > revisionIn(before));
  };
  await members.setTokens("n1", [old, other]);
  await members.start("n1");
  await members.reported(["n1"]);
  await report([current, other]);
  await retirement(members, "n1");
  for (const secrets of [[old, other], [old, other, "emergency"], [old, current, other]]) {
    await report(secrets);
  }
  deepEqual([await members.write("n1", old), await members.write("n1", current)], [401, 200]);

  // A retired token that stays in the file does not prevent other retirements.
  await report([old, current]);
  await report([current, other]);
  match((await members.send("n1", "PUT kv/a", other)).text, /retired.*--reinstate-token/);
});
