import { deepEqual, equal, match, throws } from "node:assert/strict";
import { type ConfigSources, readConfig } from "../../../server/config/config.ts";
import { environmentNameOf, flagOf } from "../../../server/config/field.ts";
import { cli, withStub } from "../cli/harness.ts";

const renamed = [
  { name: "httpWorkers", former: "fronts", values: ["2", "3"] },
  { name: "linkRetention", former: "linkAway", values: ["2d", "3d"] },
];

function sourcesOf(values: Readonly<Record<string, string>>): readonly ConfigSources[] {
  const variables = new Map(
    Object.entries(values).map(([name, value]) => [environmentNameOf({ name }), value]),
  );
  return [
    { flags: values },
    { environment: (name) => variables.get(name) },
    { file: { path: "a.json", text: JSON.stringify(values) } },
  ];
}

for (const { name, former, values: [one, other] } of renamed) {
  Deno.test(`${former} is an alias of ${name} in every source`, async () => {
    const expected = readConfig({ flags: { [name]: one } }).text(name);
    for (const values of [{ [former]: one }, { [former]: one, [name]: one }]) {
      for (const sources of sourcesOf(values)) {
        const config = readConfig(sources);
        deepEqual([config.text(name), config.text(former)], [expected, expected]);
      }
    }
    for (const sources of sourcesOf({ [former]: one, [name]: other })) {
      throws(() => readConfig(sources), { code: "invalid_config", message: /former name/ });
    }
    // A nearer source overrides a farther one under either name.
    const { environment } = sourcesOf({ [name]: other })[1];
    equal(readConfig({ flags: { [former]: one }, environment }).text(name), expected);

    const serve = ["serve", "--print-config", flagOf({ name: former }), one];
    match((await cli(serve)).stdout, new RegExp(`${name}\\W+${one}\\W+flag ${serve[2]}`));
    equal((await cli([...serve, flagOf({ name }), other])).exitCode, 2);
  });
}

Deno.test("--made is an alias of --cascade", async () => {
  const answer = () => Response.json({ tokens: [{ id: "ab", name: "shop" }], revoked: ["ab"] });
  await withStub(answer, async (run, sent) => {
    for (const flag of ["--cascade", "--made"]) {
      equal((await run(["token", "revoke", "shop", flag])).exitCode, 0);
      equal(sent.at(-1)?.path, "/v1/admin/tokens/ab?made=true");
    }
  });
});

Deno.test("--drop-past is an alias of --drop-timeline", async () => {
  const answer = () => Response.json({ code: "refused", detail: "No" }, { status: 409 });
  await withStub(answer, async (run, sent) => {
    const expire = (flags: string) => run(["backup", "expire", ...flags.split(" ")]);
    for (const flags of ["--drop-timeline a", "--drop-past a", "--drop-past a --drop-timeline a"]) {
      await expire(flags);
      match(sent.splice(0).at(-1)?.path ?? "", /[?&]drop_past=a(&|$)/);
    }
    const { exitCode, stderr } = await expire("--drop-past a --drop-timeline b");
    deepEqual([exitCode, sent], [2, []]);
    match(stderr, /former name/);
  });
});
