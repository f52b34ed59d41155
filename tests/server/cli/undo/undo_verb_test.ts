import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { untilHolds } from "../../../cluster/cluster_life.ts";
import { withNode } from "../harness.ts";
import { Commands, undoAround, users } from "./commands.ts";

const accessToken = "a".repeat(32);

function test(
  name: string,
  body: (db: Commands, url: string) => Promise<void>,
  flags: Readonly<Record<string, unknown>> = {},
): void {
  const token = "accessToken" in flags ? ["--token", accessToken] : [];
  Deno.test(name, () => withNode((run, { url }) => body(new Commands(run, token), url), flags));
}

async function withToken(db: Commands, words: string): Promise<Commands> {
  const [{ token }] = await db.json(`token create ${words}`);
  return new Commands(db.run, ["--token", token]);
}

test("undo reverts the selected writes, and skips a key with another write since", async (db) => {
  const script = await withToken(db, "script --write u/");
  await db.write(users(5, () => "old"));
  const since = await db.mark();
  await db.write({ "u/0": "good" });
  for (const key of ["u/0", "u/1", "u/2"]) await script.write({ [key]: null });
  await script.write({ "u/3": "bad", "u/new": "bad" });
  await db.write({ "u/2": "good", "u/4": "good" });
  const undo = `undo -p u/ --since ${since} --by script`;
  const preview = await db.text(`${undo} --diff`);
  match(
    preview,
    /3 deletes by script .*2 puts by script.*\nnot selected: 3 puts[^]*3 keys to restore, 1 to delete, 1 to skip/,
  );
  doesNotMatch(preview, /warning/);
  match(
    await db.text(`${undo} --op delete -y`, 3),
    /skipped u\/2: .*\nreverted 2 keys[^]*keys_skipped/,
  );
  const [skipped, totals] = await db.json(`${undo} -y`, 3);
  deepEqual(skipped, { action: "skip", key: "u/2", reason: "changed" });
  deepEqual([totals.source, totals.reverted, totals.unchanged], ["retained", 2, 2]);
  deepEqual(await db.values(), users(5, (at) => at % 2 === 0 ? "good" : "old"));
  match(await db.text("events -o json"), /undo.*started: 2 keys.*--by script[^]*reverted 2 keys/);
  // The first run had another selection, so it stays.
  await db.text(`${totals.undoCommand.slice(7)} -y`);
  deepEqual(await db.values(), {
    ...users(5, (at) => ["good", "old", "good", "bad", "good"][at]),
    "u/new": "bad",
  });
  const [{ id }] = await script.json("token whoami");
  await db.text(`token revoke ${id}`);
  match(await db.text(`${undo} --diff`), /1 key to restore, 1 to delete/);
  const tenant = await withToken(db, "tenant --admin u/");
  match(await tenant.text(`${undo} --diff`, 1), new RegExp(`no_match: .*by ${id}`));
  await (await withToken(db, "script --write u/")).write({ "u/4": "better" });
  match(await db.text(`${undo} -y`, 2), new RegExp(`names 2 tokens.*${id}`));
  match(await db.text(`${undo.replace("script", id)} -y`, 3), /reverted 2/);
}, { accessToken });

test("a repeated undo changes nothing, and an undo can be undone", async (db) => {
  await db.write(users(3, () => "old"));
  const since = await db.mark();
  await db.write({ "u/0": null, "u/1": "bad", "u/new": "bad" });
  const [broken, between] = [await db.values(), await db.mark()];
  const [undo, redo] = [since, between].map((time) => `undo -p u/ --since ${time} -y`);
  const [{ undoCommand }] = await db.json(undo);
  for (const filter of ["", " --op put", " --op delete"]) {
    match(await db.text(undo + filter), /0 to skip, \d already as before\nreverted 0/);
  }
  deepEqual(await db.values(), users(3, () => "old"));
  for (const line of [redo, `${undoCommand.slice(7)} -y`]) {
    match(await db.text(line), /reverted 3/);
    match(await db.text(line), /reverted 0/);
    deepEqual(await db.values(), broken);
    match(await db.text(undo), /reverted 3/);
  }
});

test(
  "undo restores a large range delete around writes that follow its preview",
  async (db, url) => {
    const before = users(2_100, (at) => at);
    await db.write(before);
    const since = await db.mark();
    await db.text("del --prefix u/ --yes");
    const done = await undoAround(`undo -p u/ --since ${since} -y --url ${url}`, async () => {
      await db.write({ "u/7": "good", "u/1500": "brief", "u/20x": "new" });
      await db.write({ "u/1500": null });
    });
    equal(done.exitCode, 3, done.stderr);
    match(done.stdout, /skipped u\/1500: .*\nskipped u\/7: .*\nreverted 2,098/);
    delete before["u/1500"];
    deepEqual(await db.values(), { ...before, "u/7": "good", "u/20x": "new" });
  },
  { shards: 4 },
);

test("undo skips a key whose unique value is taken, and reverts a swap", async (db) => {
  const before = users(8, (email) => ({ email }));
  await db.write(before);
  await db.text("index create u/ email --unique");
  const since = await db.mark();
  for (const [at, email] of [[0, 99], [7, 0], [0, 7]]) await db.write({ [`u/${at}`]: { email } });
  const until = await db.write({ "u/2": null, "u/3": null, "u/4": null });
  await db.write({ "u/again": { email: 3 } });
  const text = await db.text(`undo -p u/ --since ${since} --until ${until} -y`, 3);
  match(text, /skipped u\/3: .*unique.*\nreverted 4[^]*part of 1 transaction/);
  delete before["u/3"];
  deepEqual(await db.values(), { ...before, "u/again": { email: 3 } });
}, { shards: 2 });

test("undo warns before it reverts a part of a transaction", async (db) => {
  await db.write(users(1, () => "old"));
  const since = await db.mark();
  await db.write({ "u/0": null, "u/1": 1 });
  await db.write({ "u/2": 1, "other": 1 });
  const partial = async (words: string) =>
    (await db.json(`undo --since ${since} --diff ${words}`)).at(-1)?.partialTransactions;
  deepEqual(
    [await partial("--all"), await partial("-p u/"), await partial("-p u/ --op put")],
    [0, 1, 2],
  );
  match(await db.text(`undo --since ${since} --dry-run -k u/2`), /only part of 1 transaction/);
}, { shards: 4 });

test("undo keeps expiry times and bytes, and leaves jobs, leases and locks alone", async (db) => {
  const [{ id }] = await db.json("lease grant 1h");
  for (const words of [`leased 1 --lease ${id}`, "lock held --ttl 1h", "timed 1 --ttl 1h"]) {
    await db.text(`put u/${words}`);
  }
  await db.text("queue add u/mail hello");
  await db.text(`put --key-base64 ${btoa("u/\xff\0")} 1.0 -t application/json`);
  await db.text("put u/\x1b[2Jü \x1b[2J");
  await db.text("put v/touched 1");
  const expiry = async (key: string) => Date.parse((await db.json(`ttl ${key}`))[0].expiresAt);
  const [expiresAt, since] = [await expiry("u/timed"), await db.mark()];
  await db.text("del --prefix u/ --yes");
  await db.text("touch v/touched 1ms");
  await untilHolds(() => db.text("get v/touched", 1).then(() => {}));
  const preview = await db.text(`undo --all --since ${since} --diff`);
  ok(preview.includes("[2Jü") && !preview.includes("\x1b"), preview);
  const lines = await db.json(`undo --all --since ${since} -y`, 3);
  deepEqual(lines.map(({ reason, reverted }) => reason ?? reverted), ["leased", "lock", "job", 4]);
  const laterMs = await expiry("u/timed") - expiresAt;
  ok(laterMs >= -1_000 && laterMs < 60_000, `${laterMs}`);
  equal(await expiry("v/touched"), NaN);
  match(await db.text(`get --key-base64 ${btoa("u/\xff\0")}`), /^1\.0/);
  deepEqual(await db.values("u/mail"), {});
  match(await db.text(`undo --all --since ${since} -y`, 3), /3 to skip, 4 already/);
});

test("undo restores a dropped partition, unless the drop is not selected", async (db) => {
  await db.text("partition set u/ --by segment");
  await db.write({ "u/a/1": 1, "u/a/2": 2, "u/b/1": 3 });
  const since = await db.mark();
  const until = await db.write({ "u/a/2": 4, "u/a/3": 5 });
  await db.text("partition drop u/ a --yes");
  match(await db.text(`undo -p u/ --since ${since} --until ${until} -y`, 3), /2 to skip/);
  match(await db.text(`undo -k u/a/1 --since ${since} -y`), /reverted 1/);
  match(await db.text(`undo -p u/ --since ${since} --op delete -y`), /reverted 2/);
  deepEqual(await db.values(), { "u/a/1": 1, "u/a/2": 4, "u/a/3": 5, "u/b/1": 3 });
}, { shards: 2 });

test("a likely mistake in an undo is an error, and changes nothing", async (db) => {
  const since = await db.mark();
  const written = await db.write({ "u/1": 1 });
  const mistakes: readonly (readonly [string, number, RegExp])[] = [
    [`-p u/ --since ${since}`, 2, /1 to delete[^]*--yes/],
    [`-y --since ${since}`, 2, /exactly one of/],
    [`-y --prefix= --since ${since}`, 2, /--prefix is empty/],
    [`-y -p u/ --by= --since ${since}`, 2, /--by is empty/],
    [`-y -p u/ -p v/ --since ${since}`, 2, /twice/],
    [`-y -p u/* --since ${since}`, 1, /no_match: .*check the prefix/],
    [`-y -p u/ --since ${since} --by scirpt`, 1, /no_match: .*1 put without a token/],
    [`-y -p u/ --since ${since} --op delte`, 2, /put, delete/],
    [`-y -p u/ --since ${written}`, 1, /exactly --since[^]*no_match/],
    ["-y -p u/ --since 2100-01-01T00:00:00Z", 2, /future/],
    [`-y -p u/ --since ${since} --until 2100-01-01`, 2, /future/],
    [`-y -p u/ --since ${written} --until ${since}`, 2, /later than/],
    ["-y -p u/ --since now", 2, /before the mistake/],
    ["-y -p u/ --since yesteday", 1, /not_covered: .*not a time/],
    ["-y -p u/ --since 01/02/2026", 2, /Invalid point in time/],
  ];
  for (const [words, code, pattern] of mistakes) {
    match(await db.text(`undo ${words}`, code), pattern);
  }
  const undo = ["undo", "-p", "u/", "--since", " 5 minutes ago "];
  match((await db.run(undo, { isTerminal: true, answer: false })).stderr, /cancelled/);
  deepEqual(await db.values(), { "u/1": 1 });
  match((await db.run(undo, { isTerminal: true, answer: true })).stderr, /1\/1 keys/);
  deepEqual(await db.values(), {});
});

test("a limited token undoes only a range that it may read and write entirely", async (db, url) => {
  const shop = await withToken(db, "shop --write u/a/ --read u/");
  const since = await db.mark();
  await db.write({ "u/a/1": 1, "u/b/1": 1, "v": 1 });
  for (const keys of ["--all", "-p u/"]) {
    match(await shop.text(`undo ${keys} --since ${since} -y`, 1), /forbidden/);
  }
  match(await shop.text(`undo -p u/a/ --since ${since} -y`), /reverted 1[^]*cannot read/);
  deepEqual(await db.values(), { "u/b/1": 1 });
  match(await db.text("events -o json"), /with token shop/);
  const headers = { authorization: `Bearer ${shop.flags[1]}`, "content-type": "application/json" };
  const listed = await fetch(`${url}/v1/undo/transactions?after=${since}`, { headers });
  equal((await listed.json()).transactions[0].keyCount, 2);
  const recorded: boolean[] = [];
  while (recorded.length < 99) {
    const request = { method: "POST", headers, body: '{"summary":"started"}' };
    const response = await fetch(`${url}/v1/undo/events?prefix=u/a/`, request);
    recorded.push((await response.json()).recorded);
  }
  equal(recorded.indexOf(false), 98);
}, { accessToken });

test("a quota stops an undo, which continues once it is lifted", async (db) => {
  const before = users(3, () => "x".repeat(10_000));
  await db.write(before);
  const since = await db.mark();
  const until = await db.write({ "u/0": null });
  await db.text("quota set u/ 1KiB");
  await untilHolds(async () => match(await db.text("put u/probe 1", 1), /quota_exceeded/));
  const text = await db.text(`undo -p u/ --since ${since} --until ${until} -y`, 1);
  match(text, /failed: reverted 0 keys[^]*quota_exceeded/);
  await db.text("quota remove u/");
  await db.text(`${/continue with: ankylo (.*)/.exec(text)?.[1]} -y`);
  deepEqual(await db.values("u/0"), { "u/0": before["u/0"] });
});

test("the previews of undo and restore show the keys whose unique value is taken", async (db) => {
  await db.write(users(6, (email) => ({ email })));
  await db.text("index create u/ email --unique");
  const since = await db.mark();
  await db.write({ "u/0": { email: 1 }, "u/1": { email: 0 }, "u/5": null });
  const until = await db.write({ "u/2": null, "u/3": { email: 2 }, "u/4": null });
  // u/3 cannot go back, so it keeps the value of u/2. That of u/4 is released again.
  await db.write({ "u/again": { email: 3 }, "u/brief": { email: 4 } });
  await db.write({ "u/brief": { email: 9 } });
  const keysWith = async (field: string, line: string, as = db): Promise<string[]> =>
    (await as.json(line)).filter((one) => field in one).map(({ key }) => key);
  const undo = `undo --since ${since} --until ${until}`;
  const restore = `restore --prefix u/ --to ${since} --diff`;
  deepEqual(await keysWith("reason", `${undo} -p u/ --diff`), ["u/2", "u/3"]);
  deepEqual(await keysWith("reason", `${undo} -k u/3 --diff`), ["u/3"]);
  deepEqual(await keysWith("notUnique", restore), ["u/2", "u/3"]);
  deepEqual(await keysWith("notUnique", `${restore} --delete-new`), []);
  match(await db.text(restore), /will skip 2 whose unique/);
  const limited = await withToken(db, "limited --write u/3 --partial");
  deepEqual(await keysWith("reason", `${undo} -k u/3 --diff`, limited), []);
  const refused = await limited.text(`${undo} -k u/3 -y`, 3);
  match(refused, /skipped u\/3: .*unique/);
  doesNotMatch(refused, /again/);
  match(await db.text(`${undo} -p u/ -y`, 3), /4 keys to restore[^]*reverted 4/);
}, { accessToken, shards: 2 });

test("undo reverts data that is named after a job, but no copy that is a job", async (db, url) => {
  const take = async (queue: string): Promise<boolean> => {
    const response = await fetch(`${url}/v1/queue/${queue}/take`, { method: "POST" });
    await response.bytes();
    ok(response.ok);
    return response.status === 200;
  };
  const add = async (queue: string): Promise<string> =>
    (await db.json(`queue add ${queue} 7`))[0].id;
  const [id, moved] = [await add("u/mail"), await add("u/from")];
  ok(await take("u/mail"));
  const [paid, sent, receipt, taken] = ["paid", "sent", "mail", "next"].map((at) =>
    `u/${at}/${id}`
  );
  await db.write({ [paid]: 1, [sent]: 1, [receipt]: 2, [taken]: 3 });
  const since = await db.mark();
  await db.write({ [sent]: null });
  await db.write({ [paid]: null, [receipt]: null, [`u/wrong/${id}`]: 4 });
  await db.write({ [`u/from/${moved}`]: null, [`u/to/${moved}`]: 7 });
  ok(await take("u/next"));
  match(await db.text(`undo -k ${taken} --since ${since} -y`, 3), /belongs to a job/);
  match(await db.text(`undo -k ${sent} --since ${since} -y`), /reverted 1 key/);
  match(await db.text(`undo -p u/ --since ${since} -y`, 3), /reverted 3 keys/);
  match(await db.text(`undo -p u/ --since ${since} -y`, 3), /4 already/);
  match(await db.text(`export ${paid}`), /json;ankylo-copy"/);
  match(await db.text(`export ${receipt}`), /json;ankylo-plain"/);
  deepEqual([await take("u/next"), await take("u/mail")], [false, false]);
  ok(await take("u/to"));
});

test("undo never deletes a job that was moved into its range", async (db) => {
  const ids: string[] = [];
  for (const queue of ["a", "z", "z"]) ids.push((await db.json(`queue add ${queue} 7`))[0].id);
  const limited = await withToken(db, "limited --write u/");
  const undo = `undo -p u/ --since ${await db.mark()}`;
  await db.write({ [`a/${ids[0]}`]: null, [`u/to/${ids[0]}`]: 7 });
  await db.write({ [`u/to/${ids[1]}`]: 7 });
  await db.write({ [`z/${ids[1]}`]: null });
  await db.write({ [`z/${ids[2]}`]: null, [`u/paid/${ids[2]}`]: 8 });
  match(await limited.text(`${undo} -y`, 3), /reverted 0 keys[^]*cannot tell.*moved jobs/);
  match(await db.text(`${undo} -y`, 3), /reverted 1 key/);
  deepEqual(await db.values(), { [`u/to/${ids[0]}`]: 7, [`u/to/${ids[1]}`]: 7 });
}, { accessToken });

test("undo reverts unique values that were moved along a chain or a cycle", async (db) => {
  // The padding of the first key ends the first transaction of the undo.
  const count = 110;
  const before = users(count, (email) => ({ email, pad: "x".repeat(email === 0 ? 1_600_000 : 0) }));
  await db.write(before);
  await db.text("index create u/ email --unique");
  for (const firstEmail of [-1, count - 1]) {
    const since = await db.mark();
    await db.write(users(count, (at) => ({ email: at === 0 ? firstEmail : at - 1 })));
    match(await db.text(`undo -p u/ --since ${since} -y`), /reverted 110 keys/);
    deepEqual(await db.values(), before);
  }
}, { valueSizeMax: "2MiB" });

test("undo reverts a long chain of unique values in a few transactions", async (db) => {
  const count = 1_200;
  const write = async (shift: number): Promise<void> => {
    const entries = Object.entries(users(count, (at) => ({ email: at + shift })));
    for (let start = 0; start < count; start += 100) {
      await db.write(Object.fromEntries(entries.slice(start, start + 100)));
    }
  };
  await write(0);
  await db.text("index create u/ email --unique");
  const since = await db.mark();
  await write(-1);
  await db.text(`undo -p u/ --since ${since} -y`);
  deepEqual(await db.values(), users(count, (email) => ({ email })));
  const commits = new Set((await db.json("export u/")).map(({ versionstamp }) => versionstamp));
  equal(commits.size, 2);
});
