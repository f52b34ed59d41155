import { deepEqual, doesNotMatch, equal, match, notEqual } from "node:assert/strict";
import { withFolder } from "../../../support/temporary_folder.ts";
import { cli } from "../harness.ts";
import { filesIn, generate, settingsIn } from "./generated.ts";

const key = (digit: string) => `k1:${digit.repeat(64)}\n`;
const environment = { KEY: "secret" };

/** Generates three nodes with every kind of option. @returns The arguments. */
async function generatePrimary(folder: string) {
  Deno.writeTextFileSync(`${folder}/keys`, key("a"));
  const args = [
    ...["a", "b", "c", "--zone", "x, y", "--zone", "z", "--archive", "s3://bucket/shop?keep=7d"],
    ...["--set", "retention=1h", "--set", "MEMORY_LIMIT=1GiB", "--env", "KEY"],
    ...["--set", `encryption-key-file=${folder}/keys`],
  ];
  await generate(`${folder}/primary`, args, environment);
  return args;
}

Deno.test("gen cluster writes zones, settings, their files and variables", () =>
  withFolder(async (folder) => {
    const args = await generatePrimary(folder);
    const directory = `${folder}/primary`;
    await generate(directory, args, environment);
    const added = await generate(directory, ["d", "--zone", "x", "--set", "memory-limit=2GiB"]);
    doesNotMatch(added.stderr, /inherit/);
    const nodes = [1, 2, 3, 4].map((number) => `${directory}/node${number}`);
    deepEqual(
      nodes.map(settingsIn).map((
        { zone, retention, memoryLimit },
      ) => [zone, retention, memoryLimit]),
      [["x", "1h", "1GiB"], ["y", "1h", "1GiB"], ["z", "1h", "1GiB"], ["x", "1h", "2GiB"]],
    );
    for (const node of nodes) {
      equal(settingsIn(node).encryptionKeyFile, "${configDir}/encryption-key");
      equal(filesIn(node)["encryption-key"], key("a"));
      match(filesIn(node).environment, /\nKEY='secret'\n$/);
    }
    match((await generate(directory, ["e"])).stderr, /do not inherit zone/);
  }));

Deno.test("gen cluster refuses options that contradict existing nodes", () =>
  withFolder(async (folder) => {
    await generatePrimary(folder);
    Deno.writeTextFileSync(`${folder}/other`, key("b"));
    const before = filesIn(folder);
    const cases = [
      ["retention .*cluster-settings", "d", "--set", "retention=5m"],
      ["encryption-key-file", "d", "--set", `encryptionKeyFile=${folder}/other`],
      ["follow", "d", "--follow", "s3://bucket/shop"],
      ["zone", "a", "--zone", "y"],
      ["memory-limit", "a", "--set", "memoryLimit=2GiB"],
      ["--env", "a", "--env", "KEY"],
    ];
    for (const [expected, ...args] of cases) {
      const { stderr } = await cli(["gen", "cluster", "--dir", `${folder}/primary`, ...args], {
        environment: { KEY: "another" },
      });
      match(stderr, new RegExp(`^ankylo: invalid_usage: .*${expected}`));
      deepEqual(filesIn(folder), before);
    }
  }));

Deno.test("a generated standby shares all with its primary but the cluster secret", () =>
  withFolder(async (folder) => {
    await generatePrimary(folder);
    const args = ["dr", "--primary", `${folder}/primary`, "--set", "delay=1h"];
    await generate(`${folder}/standby`, args);
    await generate(`${folder}/standby`, args);
    const [primary, standby] = ["primary", "standby"].map((one) =>
      filesIn(`${folder}/${one}/node1`)
    );
    for (const name of ["ca.pem", "tokens", "encryption-key", "environment"]) {
      equal(standby[name], primary[name], name);
    }
    notEqual(standby.secret, primary.secret);
    const { follow, retention, delay, zone, cluster } = settingsIn(`${folder}/standby/node1`);
    deepEqual(
      [follow, retention, delay, zone, cluster],
      ["s3://bucket/shop", "1h", "1h", undefined, undefined],
    );
    await generate(`${folder}/bare`, ["a"]);
    const bare = ["dr", "--dir", `${folder}/none`, "--primary", `${folder}/bare`];
    match((await cli(["gen", "cluster", ...bare])).stderr, /invalid_usage: .*--follow/);
  }));
