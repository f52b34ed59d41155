import { deepEqual, equal, match, throws } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readServeConfig } from "../../../server/cli/cluster/serve_run.ts";
import { readConfig } from "../../../server/config/config.ts";
import { readCredentials } from "../../../server/config/credentials.ts";
import { readKeyFile } from "../../../server/config/key_file.ts";
import { certificates, hasOpenssl } from "../../support/certificates.ts";
import { fakeIo, withStub } from "../cli/harness.ts";
import { withFolder } from "../../support/temporary_folder.ts";

const encoders: readonly ((text: string) => Uint8Array)[] = [
  (text) => Buffer.from(`\ufeff${text}`),
  (text) => Buffer.from(`\ufeff${text}`, "utf16le"),
  (text) => Buffer.from(`\ufeff${text}`, "utf16le").swap16(),
  (text) => Buffer.from(text, "utf16le"),
];

/** Runs a test once for each encoding. `save` writes a file with CRLF and returns its path. */
function withEachEncoding(test: (save: (text: string) => string) => void | Promise<void>) {
  return withFolder(async (folder) => {
    for (const encode of encoders) {
      await test((text) => {
        const path = Deno.makeTempFileSync({ dir: folder });
        Deno.writeFileSync(path, encode(`${text}\n`.replaceAll("\n", "\r\n")));
        return path;
      });
    }
  });
}

Deno.test("configuration, token, secret and key files load as Windows saves them", () =>
  withEachEncoding((save) => {
    const secret = "first-line-of-it\nsecond";
    const file = { dataDir: "Köln", accessTokenFile: save("a:b"), clusterSecretFile: save(secret) };
    const config = readServeConfig({ config: save(JSON.stringify(file, null, 2)) }, fakeIo().io);
    equal(config.text("dataDir"), "Köln");
    const { tokens, clusterSecret } = readCredentials(config);
    deepEqual([tokens, clusterSecret], [[{ name: "a", token: "b" }], secret]);
    deepEqual(readKeyFile(save(`k1:${"07".repeat(32)}`)), [{
      id: "k1",
      bytes: new Uint8Array(32).fill(7),
    }]);
  }));

Deno.test("a cluster secret needs 16 characters in every encoding", () =>
  withEachEncoding((save) => {
    const config = readConfig({ flags: { clusterSecretFile: save("ten-letter") } });
    throws(() => readCredentials(config), { code: "invalid_config", message: /has 10 characters/ });
  }));

Deno.test("a binary cluster secret is read as UTF-8", () =>
  withFolder(async (folder) => {
    const clusterSecretFile = `${folder}/secret`;
    await Deno.writeFile(clusterSecretFile, Uint8Array.from({ length: 64 }, (_, at) => at * 37));
    const { clusterSecret } = readCredentials(readConfig({ flags: { clusterSecretFile } }));
    equal(clusterSecret, Deno.readTextFileSync(clusterSecretFile).trim());
  }));

Deno.test("certificates load as Windows saves them", { ignore: !hasOpenssl }, async () => {
  const { cert, key } = await certificates("windows");
  await withEachEncoding((save) => {
    const { tls } = readCredentials(
      readConfig({ flags: { tlsCert: save(cert), tlsKey: save(key) } }),
    );
    deepEqual(tls, { cert, key });
  });
});

Deno.test("txn sends a Windows file as UTF-8, and does not guess a code page", () =>
  withStub(() => Response.json({ ok: true, reads: [] }), async (run, sent) => {
    const body = '{"mutations":[{"op":"set","key":"ö","value":12345678901234567890}]}';
    await withEachEncoding(async (save) => {
      equal((await run(["txn", save(body)])).exitCode, 0);
      equal(sent.at(-1)?.body.trim(), body);
    });
    const stdin = Uint8Array.from(Buffer.from(body, "latin1"));
    match((await run(["txn", "-"], { stdin })).stderr, /invalid_request.*UTF-8/);
  }));
