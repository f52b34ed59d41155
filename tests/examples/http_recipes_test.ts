/**
 * Runs docs/http-recipes.md and its Python forms as printed, and checks what the recipes promise under concurrent
 * calls, lost responses and refused requests.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { type Client, connect } from "../../client/mod.ts";
import { canUsePython, programsIn, python, root } from "../client/python_environment.ts";
import { runExamples, shellExamples } from "../deploy/shell_examples.ts";
import { withNode } from "../server/cli/harness.ts";
import { authority, issue, mount } from "../support/certificate_authority.ts";
import { runCommand } from "../support/command_process.ts";
import { canUse } from "../support/installed_programs.ts";
import { codeOf } from "../support/manual_code.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { recipeDefinitions } from "./counting_clients.ts";
import { type LossyProxy, startLossyProxy } from "./lossy_proxy.ts";

type Environment = Record<string, string>;

/** What the test of a recipe works with. */
interface Setup {
  /** A client with a reliable connection. */
  readonly db: Client;
  readonly proxy: LossyProxy;
  /** Runs commands through the proxy, and returns the lines of their standard output. */
  readonly shell: (commands: string, env?: Environment) => Promise<string[]>;
}

const page = Deno.readTextFileSync(`${root}docs/http-recipes.md`);
const needsPrograms = { ignore: !isLongRun || !canUse("bash", "curl", "jq", "openssl") };
const hasPython = isLongRun && await canUsePython();
const defaultUrl = "http://127.0.0.1:4512";
const rootToken = "recipes-token-0123456789abcdefghijkl";
/** A name that breaks any recipe that does not escape it. */
const oddName = 'a "b" \\ +&%2F#?[1]/../ü';
const baseEnvironment = { PATH: Deno.env.get("PATH") ?? "", NAME: oddName };

Deno.test(
  "the HTTP recipes work on a default node",
  needsPrograms,
  (t) =>
    withNode(async (run, { url }) => {
      const clear = () => run(["del", "--prefix", "app/", "--yes"]);
      await followPages(t, { url, env: {}, clear });
    }),
);

Deno.test(
  "the HTTP recipes work with TLS and an application's token",
  needsPrograms,
  (t) =>
    withFolder(async (folder) => {
      const tls = `${folder}/tls files`;
      const certificates = await issue("node", { issuer: await authority("recipes") });
      mount(tls, certificates);
      const flags = {
        accessToken: rootToken,
        tlsCert: `${tls}/cert`,
        tlsKey: `${tls}/key`,
        shards: "2",
      };
      await withNode(async (_run, { url }) => {
        const connection = ["--url", url, "--token", rootToken, "--tls-ca", `${tls}/ca`];
        const admin = async (command: string): Promise<string> =>
          (await runCommand(...command.split(" "), ...connection)).trim();
        const [createToken, createIndex] = [...page.matchAll(/`ankylo ([^`]+)/g)].map(([, text]) =>
          text
        );
        const token = await admin(createToken);
        await admin(createIndex);
        using client = Deno.createHttpClient({ caCerts: [certificates.ca] });
        const send: typeof fetch = (input, init) => fetch(input, { ...init, client });
        const clear = async (): Promise<void> => {
          const headers = { authorization: `Bearer ${token}` };
          const response = await send(`${url}/v1/kv?prefix=app/`, { method: "DELETE", headers });
          ok(response.ok, await response.text());
        };
        const env = {
          ANKYLO_URL: `${url},${url}`,
          ANKYLO_TOKEN: token,
          ANKYLO_TLS_CA: `${tls}/ca`,
        };
        await followPages(t, { url, env, clear });

        await using db = connect(url, { token, fetch: send, timeout: "1m" });
        const readToken = await admin("token create reader --read app/");
        const checks: Record<string, (setup: Setup) => Promise<void>> = {
          "a session slides, and stays ended after a sign-out": checkSessions,
          "exactly the limit is admitted": checkRateLimit,
          "points count once, and pages read one snapshot": checkScores,
          "each order is paid once": checkJobs,
          "a change by condition tests a changed key again": checkChanges,
          "a failure has a message and a status above 1": (setup) =>
            checkFailures(setup, { url, readToken }),
        };
        for (const [name, check] of Object.entries(checks)) {
          const fn = async (): Promise<void> => {
            await clear();
            await using proxy = await startLossyProxy((path, init) => send(url + path, init));
            const shell: Setup["shell"] = (commands, own) =>
              runShell(commands, { ...env, ANKYLO_URL: proxy.url, ...own });
            await check({ db, proxy, shell });
            ok(proxy.lostCount > 0, "no response was lost");
          };
          await t.step({ name, fn, ignore: !isSweep });
        }
      }, flags);
    }),
);

/** Runs both pages, and compares their output with what they show. */
async function followPages(
  t: Deno.TestContext,
  { url, env, clear }: { url: string; env: Environment; clear: () => Promise<unknown> },
): Promise<void> {
  await t.step(
    "curl",
    () =>
      runExamples([...shellExamples(page.replaceAll(defaultUrl, url)), {
        commands: 'rm "$api_state"',
      }], {
        clearEnv: true,
        env: { ...baseEnvironment, ...env },
      }),
  );
  await t.step({
    name: "Python",
    ignore: !hasPython,
    async fn() {
      await clear();
      const program = codeOf("examples/python.md", "python").replaceAll(defaultUrl, url);
      const shown = [...program.matchAll(/print\(.* {2}# (.*)/g)].map(([, line]) => line);
      const programs = programsIn(root, { ...env, PYTHONPATH: "client/python" });
      const command = ["timeout", "120", python, "-B", "-c", program + pythonRace];
      equal(await programs.run(command), shown.join("\n"));
    },
  });
}

/** Between the list and the commits, one key stops matching and another changes but still matches. */
const pythonRace = `
db.set_many({"app/item/a": {"n": 1}, "app/item/b": {"n": 1}})
rivals = {"app/item/a": {"n": 0}, "app/item/b": {"n": 2}}
def delete_late(commit, key):
    if key in rivals:
        db.set(key, rivals.pop(key))
    commit.delete(key)
change_where("app/item/", [("n", ">", 0)], delete_late)
assert [entry.key for entry in db.list("app/item/")] == ["app/item/a"]
`;

/** Runs without `set -e`, as a terminal does. */
async function runShell(commands: string, env: Environment): Promise<string[]> {
  const { stdout, stderr, code } = await new Deno.Command("timeout", {
    args: ["120", "bash", "-uc", `${recipeDefinitions}\ntrap 'rm "$api_state"' EXIT\n${commands}`],
    clearEnv: true,
    env: { ...baseEnvironment, ...env },
    stdin: "null",
  }).output();
  const [output, errors] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
  equal(code, 0, `${commands}\n${output}${errors}`);
  return output.split("\n").filter((line) => line !== "");
}

function concurrently(count: number, command: string): string {
  return `for n in {1..${count}}; do { ${command}; } & done; wait`;
}

async function checkSessions({ db, shell }: Setup): Promise<void> {
  const [id] = await shell('sign_in "$NAME"');
  const key = `app/session/${id}`;
  const first = await expiryOf(db, key);
  deepEqual(await shell(`resume ${id}`), [JSON.stringify({ user: oddName })]);
  ok(await expiryOf(db, key) > first);
  await shell(`sign_out ${id} & ${concurrently(3, `resume ${id}`)}`);
  equal(await db.get(key), undefined);
}

async function checkRateLimit({ db, shell }: Setup): Promise<void> {
  const key = `app/rate/${oddName}`;
  const admit = 'admit "$NAME" 4 1h >/dev/null; echo $?';
  deepEqual(await shell(admit), ["0"]);
  const end = await expiryOf(db, key);
  deepEqual((await shell(concurrently(6, admit))).sort(), [..."000111"]);
  deepEqual([await db.get(key), await expiryOf(db, key)], [7, end]);
}

async function checkScores({ db, proxy, shell }: Setup): Promise<void> {
  deepEqual((await shell(concurrently(4, 'add_points "$NAME" 2'))).sort(), [..."2468"]);
  await db.atomic().set("app/score/b", 5).set("app/score/c", 5).set("app/score/d", 1).commit();
  deepEqual(await shell("leaders 1; rank_of 5; rank_of 1"), [`app/score/${oddName} 8`, "2", "4"]);
  deepEqual(await shell('list "prefix=app/score/$NAME" count_only | jq .count'), ["1"]);

  proxy.onRequest = async (path) => {
    if (path.includes("cursor=")) await db.set("app/score/d", 100);
  };
  const pages = (await shell("pages prefix=app/score/ order=-. limit=2"))
    .map((line): { entries: { value: number }[]; cursor: string } => JSON.parse(line));
  deepEqual(pages.map(({ entries }) => entries.map(({ value }) => value)), [[8, 5], [5, 1]]);
  for (const query of ["prefix=app/order/", "prefix=app/score/ where=.=1"]) {
    const lines = await shell(`! list ${query} order=-. cursor=${pages[0].cursor} 2>&1`);
    match(lines.join(), /invalid_/);
  }
}

async function checkJobs({ db, shell }: Setup): Promise<void> {
  const placed = await shell(concurrently(4, "place_order $((n % 2)) 100; echo $?"));
  deepEqual(placed.sort(), [..."0022"]);
  deepEqual(await shell("work false; echo $?"), ["2"]);
  equal(await db.get("app/revenue"), undefined);
  // Only the failed run has used an attempt, although the first response to each take was lost.
  const tries = await shell(concurrently(2, "until work jq .tries; do :; done"));
  deepEqual(tries.sort(), ["1", "2"]);
  deepEqual(await db.get("app/order/0"), { state: "paid", cents: 100 });

  const superseded = await shell(`place_order 2 100
    lose_job() {
      post /v1/queues/app%2Fpayments/release '{id: input.id}' && until work true; do :; done
    }
    ! work lose_job 2>&1`);
  match(superseded.join(), /delivery_lost/);
  equal(await db.get("app/revenue"), 300);
  deepEqual(await shell("work true; echo $?"), ["1"]);
}

async function checkChanges({ db, proxy, shell }: Setup): Promise<void> {
  // Two pages, of which the first is too long for a program's argument.
  const keyOf = (index: number): string => `app/item/${index}/${oddName}`.padEnd(1_500, "x");
  const items = db.atomic();
  for (let index = 0; index < 110; index++) items.set(keyOf(index), { n: 1 });
  await items.commit();
  proxy.onRequest = async (path) => {
    if (path !== "/v1/batch") return;
    proxy.onRequest = undefined;
    await db.atomic().set(keyOf(0), { n: 0 }).set(keyOf(1), { n: 2 }).delete(keyOf(2)).commit();
  };
  await shell(`change_where app/item/ 'n>0' '{"op":"merge","value":{"old":true}}'`);
  deepEqual(await db.get(keyOf(1)), { n: 2, old: true });
  const remove = `change_where app/item/ old '{"op":"delete"}'`;
  const left = await shell(
    `${remove} && ${remove} && list prefix=app/item/ | jq -c '.entries[].value'`,
  );
  deepEqual(left, ['{"n":0}']);
}

async function checkFailures(
  { db, proxy, shell }: Setup,
  { url, readToken }: { url: string; readToken: string },
): Promise<void> {
  const fails = async (command: string, message: RegExp, env: Environment = {}): Promise<void> => {
    const script = `sleep() { :; }; { output=$(${command}); } 2>&1; echo "status $? <$output>"`;
    const lines = await shell(script, { ANKYLO_URL: url, ...env });
    match(lines.join(), message, `${command}: ${lines}`);
    match(lines.join(), /status [2-9] <>$/, `${command}: ${lines}`);
  };
  await db.set("app/item/1", { n: 1 });
  const remove = `change_where app/item/ n=1 '{"op":"delete"}'`;
  const commands = [
    ...["sign_in a", "resume a", "sign_out a", "admit a 1 1m", "add_points a 1", "leaders 1"],
    ...["rank_of 1", "pages prefix=app/", "place_order 1 1", "work true", remove],
  ];
  for (const command of commands) await fails(command, /unauthorized/, { ANKYLO_TOKEN: "wrong" });
  await fails(remove, /forbidden/, { ANKYLO_TOKEN: readToken });
  await fails(remove.replace("n=1", "''"), /invalid_request/);
  for (const command of ["add_points a x", "rank_of x", "admit a x 1m"]) {
    await fails(command, /jq: /);
  }

  // A URL with the wrong protocol stands for a node that is down.
  const down = proxy.url.replace("http:", "https:");
  await fails("sign_out a", /curl: /, { ANKYLO_URL: down });
  const next = await shell("add_points a 1", { ANKYLO_URL: `${down},${proxy.url},${url}/` });
  deepEqual(next, ["1"]);
  const warned = await shell("list prefix=app/item/ where=m=1 2>&1", { ANKYLO_URL: url });
  match(warned.join(), /unknown_field/);
}

async function expiryOf(db: Client, key: string): Promise<number> {
  const expiresAt = (await db.getEntry(key))?.expiresAt;
  ok(expiresAt, `${key} does not expire`);
  return new Date(expiresAt).getTime();
}
