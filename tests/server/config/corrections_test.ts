import { doesNotMatch, equal, match, ok, throws } from "node:assert/strict";
import { readConfig } from "../../../server/config/config.ts";
import { configFields } from "../../../server/config/fields.ts";
import { harness } from "../../support/server/harness.ts";
import { cli } from "../cli/harness.ts";

const regularExpression = /matching \^|\^[[(]|\[\^|\\[dswSx]|\[\w-\w|[\])][*+]\$|\{\d+,\d*\}/;

function refusal(name: string, value: unknown): string {
  let message = "";
  throws(() => readConfig({ flags: { [name]: value } }), (error: Error) => {
    message = error.message;
    return true;
  });
  return message;
}

Deno.test("every setting says in words what it expects, with a valid example for a pattern", () => {
  for (const { name, pattern, format } of configFields) {
    const message = refusal(name, {});
    doesNotMatch(message, regularExpression);
    match(message, /: expected \w/);
    if (pattern === undefined) continue;
    ok(format, name);
    ok(message.includes(`${format.rule}, such as ${format.example}`), message);
    // The other etcd settings are refused without the port.
    const flags = { accessToken: "a", etcdListen: "127.0.0.1:2379", [name]: format.example };
    equal(readConfig({ flags }).text(name), format.example);
  }
});

Deno.test("no help text and no description of a parameter has a regular expression", async () => {
  for (const args of [["help", "config"], ["serve", "--help"]]) {
    doesNotMatch((await cli(args)).stdout, regularExpression);
  }
  // The description of a parameter or field is also the rule in its error.
  JSON.parse(await (await harness().send("GET", "/openapi.json")).text(), (name, value) => {
    if (name === "description" && typeof value === "string") doesNotMatch(value, regularExpression);
    return value;
  });
});

Deno.test("a likely mistake in a setting is answered with its correction", () => {
  const members = "node1=a:1,node2=b:2";
  const corrections = [
    ["corsOrigin", "http://localhost:3000/", "trailing slash: did you mean http://localhost:3000?"],
    ["corsOrigin", "https://app.example/login", "did you mean https://app.example?"],
    ["corsOrigin", "localhost:3000", "; did you mean http://localhost:3000?"],
    ["corsOrigin", "*", "wildcards are not supported"],
    ["corsOrigin", "https://a.example,https://b.example", "wildcards are not supported"],
    ["cluster", "a:1,b:2", `--name of its node: did you mean ${members}?`],
    ["cluster", "http://a:1,http://b:2/", `did you mean ${members}?`],
    ["cluster", "node1=a:1, node2=b:2,", `; did you mean ${members}?`],
    ["advertise", "db.example", "did you mean https://db.example?"],
    ["name", "my node", "did you mean my-node?"],
    ["zone", '"eu/1"', "did you mean eu-1?"],
    ["partitionKey", "segments:2", "did you mean segments=2?"],
    ["httpWorkers", "off", "did you mean 0?"],
    ["httpWorkers", "65", "such as 4"],
    ["join", "http://a:1/", "did you mean a:1?"],
    ["join", "db.example", "the port is missing"],
    ["peerListen", "::1:4513", "in brackets"],
    ["accessToken", "Bearer s3cret", 'leave out the word "Bearer"'],
  ];
  for (const [name, value, ending] of corrections) {
    const message = refusal(name, value);
    ok(message.endsWith(ending), message);
    doesNotMatch(message, /s3cret/);
  }
});
