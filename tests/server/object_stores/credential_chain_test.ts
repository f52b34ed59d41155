import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { chainPermissions } from "../../../server/object_stores/credential_chain.ts";
import { sh } from "../../support/programs.ts";
import { fewOf, isSweep } from "../../support/share.ts";
import { mockProxy } from "../formats/mock_proxy.ts";
import { withFolder } from "../../support/temporary_folder.ts";
import { printed } from "../cli/printed_command.ts";
import { locked } from "../../support/lockfile.ts";
import { launcherFlags } from "../../support/command_process.ts";

type Variables = Record<string, string>;

const probe = fileURLToPath(new URL("credential_probe.ts", import.meta.url));

/**
 * Writes to a bucket twice, in a process with the permissions of `--print-command`. One loopback server plays S3, STS
 * and both metadata services; it revokes each key after one use. The process can reach nothing else.
 */
async function writeTwice(
  variablesOf: (url: string, folder: string) => Variables,
  printedWith?: Variables,
): Promise<{ accepted: string[]; output: string }> {
  const accepted: string[] = [];
  let output = "";
  await withFolder(async (folder) => {
    const key = (): string => `key${accepted.length}`;
    const rotateFiles = (): void => {
      Deno.writeTextFileSync(`${folder}/token`, `proof-${key()}`);
      Deno.writeTextFileSync(
        `${folder}/credentials`,
        `[shop]\naws_access_key_id=${key()}\naws_secret_access_key=s\naws_session_token=t`,
      );
    };
    rotateFiles();
    const listen = { hostname: "127.0.0.1", port: 0, onListen: () => {} };
    await using server = Deno.serve(listen, async (request) => {
      const { pathname } = new URL(request.url);
      const sent = `${[...request.headers].join(" ")} ${await request.text()}`;
      const Expiration = new Date(Date.now() + 3_600_000).toISOString();
      const issued = { AccessKeyId: key(), SecretAccessKey: "s", Expiration };
      if (pathname === "/shop/a") {
        if (!sent.includes(`Credential=${key()}/`) || !sent.includes("security-token,t")) {
          return new Response("<Error><Code>ExpiredToken</Code></Error>", { status: 400 });
        }
        accepted.push(key());
        rotateFiles();
        return new Response(null, { headers: { etag: '"1"' } });
      }
      if (pathname === "/latest/api/token") return new Response(`proof-${key()}`);
      if (!sent.includes(`proof-${key()}`)) return new Response("{}", { status: 403 });
      if (pathname.endsWith("/security-credentials/")) return new Response("role");
      if (request.method === "GET") return Response.json({ ...issued, Token: "t" });
      const fields = Object.entries({ ...issued, SessionToken: "t" })
        .map(([name, value]) => `<${name}>${value}</${name}>`).join("");
      const call = "AssumeRoleWithWebIdentity";
      return new Response(
        `<${call}Response><${call}Result><Credentials>${fields}</Credentials></${call}Result></${call}Response>`,
      );
    });
    const url = `http://127.0.0.1:${server.addr.port}`;
    const archive = `s3://shop?endpoint=${url}`;
    const variables = {
      HOME: folder,
      AWS_EC2_METADATA_DISABLED: "true",
      AWS_ENDPOINT_URL_STS: url,
      ...variablesOf(url, folder),
    };
    const { allowed } = await printed(["--archive", archive], printedWith ?? variables);
    const flags = ["net", "read", "env", "sys"].map((kind) => `--allow-${kind}=${allowed(kind)}`);
    const inherited = Object.entries(Deno.env.toObject())
      .filter(([name]) => !/^AWS_|_proxy$/i.test(name));
    const { stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", launcherFlags, ...locked, "--no-prompt", ...flags, probe, archive, folder],
      clearEnv: true,
      // Deno finds its cache through HOME, so the probe replaces it after the start.
      env: { ...variables, ...Object.fromEntries(inherited) },
    }).output();
    output = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
  });
  return { accepted, output };
}

const sources: Record<string, (url: string, folder: string) => Variables> = {
  "a profile": (_url, folder) => ({
    AWS_PROFILE: "shop",
    AWS_SHARED_CREDENTIALS_FILE: `${folder}/credentials`,
  }),
  "a web identity": (_url, folder) => ({
    AWS_ROLE_ARN: "arn:aws:iam::123456789012:role/shop",
    AWS_WEB_IDENTITY_TOKEN_FILE: `${folder}/token`,
  }),
  "a container role": (url, folder) => ({
    AWS_CONTAINER_CREDENTIALS_FULL_URI: `${url}/role`,
    AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: `${folder}/token`,
  }),
  "an instance role": (url) => ({
    AWS_EC2_METADATA_DISABLED: "false",
    AWS_EC2_METADATA_SERVICE_ENDPOINT: url,
  }),
};
for (const [name, variablesOf] of fewOf(1, Object.entries(sources))) {
  Deno.test(`loadFromChain() gets and renews the credentials of ${name}`, async () => {
    const { accepted, output } = await writeTwice(variablesOf);
    deepEqual(accepted, ["key0", "key1"], output);
  });
}

const failures: [string, Parameters<typeof writeTwice>, RegExp][] = [
  ["an unknown profile", [() => ({ AWS_PROFILE: "typo" })], /store_refused.*\[typo\]/],
  [
    "a provider that refuses",
    [(url) => ({ AWS_CONTAINER_CREDENTIALS_FULL_URI: url })],
    /store_refused.*container credentials endpoint/,
  ],
  ["missing permissions", [sources["a profile"], {}], /invalid_archive.*--allow-env/],
];
for (const [name, given, message] of fewOf(1, failures)) {
  Deno.test(`openStore() names the cause if it has no credentials: ${name}`, async () => {
    match((await writeTwice(...given)).output, message);
  });
}

Deno.test("openStore() names credential_process if the process may not start programs", async () => {
  const { output } = await writeTwice((_url, folder) => {
    Deno.writeTextFileSync(`${folder}/config`, "[default]\ncredential_process=true");
    return { AWS_CONFIG_FILE: `${folder}/config` };
  });
  match(output, /store_refused.*credential_process needs .*systemd unit/);
});

Deno.test("openStore() needs no permission of the credential chain with keys in the environment", async () => {
  const keys = { AWS_ACCESS_KEY_ID: "key0", AWS_SECRET_ACCESS_KEY: "s", AWS_SESSION_TOKEN: "t" };
  const { accepted, output } = await writeTwice(() => ({ ...keys, AWS_PROFILE: "other" }));
  deepEqual(accepted, ["key0"], output);
  match(output, /store_refused.*ExpiredToken/);
});

Deno.test("chainPermissions() allows only the source that is selected", () => {
  const of = (variables: Variables) => chainPermissions((name) => variables[name], ["eu-west-1"]);
  equal(of({ HOME: "/h" }), undefined);
  equal(of({ AWS_PROFILE: "a", AWS_ACCESS_KEY_ID: "b" }), undefined);
  const { read, net } = of({ HOME: "/h", AWS_WEB_IDENTITY_TOKEN_FILE: "/t" }) ?? {};
  deepEqual([read, net], [["/t"], ["sts.eu-west-1.amazonaws.com:443"]]);
});

for (const [name, variablesOf] of fewOf(1, Object.entries(sources))) {
  Deno.test(`a bucket and ${name} on loopback bypass the proxy`, async () => {
    await using proxy = mockProxy();
    const { accepted, output } = await writeTwice((url, folder) => ({
      ...variablesOf(url, folder),
      HTTP_PROXY: proxy.url,
    }));
    deepEqual([accepted, proxy.requests], [["key0", "key1"], []], output);
  });
}

Deno.test("STS is reached through the proxy, which its errors name", async () => {
  await using proxy = mockProxy();
  const { output } = await writeTwice((url, folder) => ({
    ...sources["a web identity"](url, folder),
    AWS_ENDPOINT_URL_STS: "http://sts.invalid",
    HTTP_PROXY: proxy.url,
  }));
  equal(proxy.requests[0], "POST http://sts.invalid/", output);
  match(output, /store_refused.*via the proxy http:\/\/127\.0\.0\.1:\d+ from HTTP_PROXY/);
});

Deno.test("a node that cannot load the SDK does not start", { ignore: !isSweep }, async () => {
  await withFolder(async (folder) => {
    const root = new URL("../../../", import.meta.url);
    const env = { DENO_DIR: `${folder}/cache`, AWS_ACCESS_KEY_ID: "", AWS_SECRET_ACCESS_KEY: "" };
    const deno = `AWS_EC2_METADATA_DISABLED=true "${Deno.execPath()}" run -A`;
    await sh(`${deno} server/main.ts serve --print-config`, { cwd: root, env });
    const flags =
      `--listen 127.0.0.1:0 --data-dir ${folder}/data --archive s3://b?endpoint=http://127.0.0.1:1`;
    const line = `timeout 120 env ${deno} --cached-only server/main.ts serve '${
      flags.replaceAll(" ", "' '")
    }'`;
    // A supervisor does not retry the exit code 2.
    await rejects(sh(line, { cwd: root, env }), /ended with 1:[^]*AWS SDK.*cache\.sh.*restart/);
  });
});
