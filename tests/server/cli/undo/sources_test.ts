import { deepEqual, equal, match } from "node:assert/strict";
import { untilHolds } from "../../../cluster/cluster_life.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { withNode } from "../harness.ts";
import { Commands, undoAround, users } from "./commands.ts";
import { isSweep } from "../../../support/share.ts";

/** Waits until a version has left the default retention period. */
function vacuumed(db: Commands, versionstamp: string): Promise<unknown> {
  return untilHolds(async () => {
    await db.mark();
    await db.text("vacuum");
    match(await db.text(`get mark --at ${versionstamp}`, 1), /version_vacuumed/);
  });
}

function backedUp(db: Commands): Promise<unknown> {
  return untilHolds(async () => match(await db.text("archive status -o json"), /"protected":true/));
}

Deno.test("without an archive, undo reaches as far back as the retention of all its keys", () =>
  withNode(async (run, { url }) => {
    const db = new Commands(run);
    await db.text("retention set u/long/ 1h");
    await db.text("retention set u/counted/ versions=5 --yes");
    await db.write({ "u/long/1": 1, "u/counted/1": 1, "u/short/1": 1 });
    const since = await db.mark();
    await db.text("del --prefix u/ --yes");
    await vacuumed(db, await db.mark());
    for (const prefix of ["u/", "u/short/", "u/counted/"]) {
      const text = await db.text(`undo -p ${prefix} --since ${since} -y`, 1);
      match(text, /not_covered: .*--since \w{20}.*no archive/);
    }
    // The plan outlasts the history from which it was made.
    const done = await undoAround(`undo -p u/long/ --since ${since} -y --url ${url}`, async () => {
      await (await fetch(`${url}/v1/admin/retention?prefix=u/long/`, { method: "DELETE" })).bytes();
      await vacuumed(db, await db.mark());
    });
    equal(done.exitCode, 0, done.stderr);
    match(done.stderr, /cannot tell whether[^]*older than the retention/);
    deepEqual(await db.values(), { "u/long/1": 1 });
  }, { retention: "1s" }));

Deno.test("undo reads the archive beyond the retention period, but not across a restore", {
  ignore: !isSweep,
}, () =>
  withFolder(async (folder) => {
    const archive = `file://${folder}/archive`;
    let since = "";
    await withNode(async (run) => {
      const db = new Commands(run);
      await backedUp(db);
      await db.text("partition set u/p/ --by segment");
      const [{ id }] = await db.json("queue add mail hello");
      const before = { ...users(50, (at) => at), [`u/p/a/${id}`]: 1 };
      await db.write(before);
      await db.text("restore-point create before");
      since = await db.mark();
      for (let at = 0; at < 30; at++) await db.write({ [`u/${at}`]: null });
      await db.write({ "u/30": null, "other": 1 });
      await db.text("partition drop u/p/ a --yes");
      await vacuumed(db, await db.write({ "u/49": "good" }));
      const found = await db.text("archive find -p u/ --op delete");
      match(found, /32 matching writes .*newest 20/);
      match(await db.text(`${/ankylo (restore .*)/.exec(found)?.[1]}`), /32 deleted since[^]*undo/);
      const text = await db.text(`${/ankylo (undo .*) --diff/.exec(found)?.[1]} -y`);
      match(text, /in the archive[^]*reverted 32[^]*part of 1 transaction/);
      deepEqual(await db.values(), { ...before, "u/49": "good" });
      const located = new Commands(run, ["--from", archive]);
      match(await located.text("undo -p u/ --since before --op delete -y"), /32 already/);
      match(await db.text("undo -p u/ --since 2020-01-01 -y", 1), /not_covered/);
      const target = ["--from", archive, "--data-dir", `${folder}/restored`];
      await new Commands(run, target).text("restore --to latest");
    }, { archive, retention: "1s", shards: 2 });
    await withNode(async (run) => {
      const db = new Commands(run);
      await backedUp(db);
      const restored = await db.mark();
      await db.write({ "u/49": null });
      match(await db.text(`undo -p u/ --since ${since} -y`, 1), /not_covered/);
      match(await db.text(`undo -p u/ --since ${restored} -y`), /reverted 1 key/);
    }, { archive, dataDir: `${folder}/restored` });
  }));

Deno.test("undo reverts writes that came over a link, and the link replicates that", () =>
  withNode((eastRun) =>
    withNode(async (westRun, { url }) => {
      const [east, west] = [new Commands(eastRun), new Commands(westRun)];
      await east.text(`link add west ${url} --as east --prefix u/`);
      const arrives = (db: Commands, values: object) =>
        untilHolds(async () => deepEqual(await db.values(), values));
      await east.write({ "u/1": 1, "u/2": 2 });
      await arrives(west, { "u/1": 1, "u/2": 2 });
      const since = await east.mark();
      await west.write({ "u/1": null, "u/2": "bad" });
      await arrives(east, { "u/2": "bad" });
      match(await east.text(`undo -p u/ --since ${since} -y`), /reverted 2/);
      await arrives(west, { "u/1": 1, "u/2": 2 });
      match(await west.text(`undo -p u/ --since ${since} -y`), /2 already/);
    })
  ));
