import { deepEqual, equal, throws } from "node:assert/strict";
import { readConfig } from "../../../server/config/config.ts";
import { parseTokens, readCredentials } from "../../../server/config/credentials.ts";
import { certificates, hasOpenssl } from "../../support/certificates.ts";
import { withFolder } from "../../support/temporary_folder.ts";

Deno.test("parseTokens() reads tokens with and without a name", () => {
  deepEqual(parseTokens("# all\ra:b\r", "f"), [{ name: "a", token: "b" }]);
  deepEqual(parseTokens("# all\nada:s3cret\n\n  plain \nb:c:d", "f"), [
    { name: "ada", token: "s3cret" },
    { name: "", token: "plain" },
    { name: "b", token: "c:d" },
  ]);
});

const refused = [
  { text: "", want: /contains no tokens/ },
  { text: "# none\n", want: /contains no tokens/ },
  { text: "a:x\nb:x", want: /line 2 of f .* duplicate token/ },
  { text: "two words", want: /line 1 of f/ },
  { text: "a:", want: /line 1 of f/ },
  { text: ":x", want: /line 1 of f/ },
];
for (const { text, want } of refused) {
  Deno.test(`parseTokens() refuses ${JSON.stringify(text)}`, () => {
    throws(() => parseTokens(text, "f"), { code: "invalid_config", message: want });
  });
}

Deno.test("readCredentials() reads the files that the configuration names", async () => {
  await withFolder(async (folder) => {
    await Deno.writeTextFile(`${folder}/tokens`, "a:b\n");
    const flags = { accessToken: "t", accessTokenFile: `${folder}/tokens` };
    deepEqual(readCredentials(readConfig({ flags })), {
      tokens: [{ name: "token", token: "t" }, { name: "a", token: "b" }],
      tls: undefined,
      clusterSecret: "",
      peerTls: undefined,
    });
    const missing = readConfig({ flags: { tlsCert: `${folder}/none`, tlsKey: `${folder}/none` } });
    throws(() => readCredentials(missing), { message: /^Cannot use tlsCert=.*flag --tls-cert/ });
  });
});

Deno.test("readCredentials() refuses a cluster secret of under 16 characters, and says how to make one", async () => {
  await withFolder(async (folder) => {
    const path = `${folder}/secret`;
    const config = readConfig({ flags: { clusterSecretFile: path } });
    for (const secret of ["", "sunshine", "fifteen-letters"]) {
      await Deno.writeTextFile(path, `${secret}\n`);
      throws(() => readCredentials(config), {
        code: "invalid_config",
        message: new RegExp(
          `clusterSecretFile=.* ${secret.length} characters.*openssl rand -hex 32$`,
        ),
      });
    }
    await Deno.writeTextFile(path, "sixteen-letters!\n");
    equal(readCredentials(config).clusterSecret, "sixteen-letters!");
  });
});

Deno.test({
  name: "readCredentials() refuses certificates that a handshake could not use",
  ignore: !hasOpenssl,
  fn: () =>
    withFolder(async (folder) => {
      const { cert, key, ca } = await certificates("node");
      const texts = { cert, key, ca, other: (await certificates("node")).key, text: "hello" };
      for (const [name, text] of Object.entries(texts)) {
        await Deno.writeTextFile(`${folder}/${name}`, text);
      }
      const read = (certName: string, keyName: string, caName = "ca") => {
        const files = {
          peerTlsCert: `${folder}/${certName}`,
          peerTlsKey: `${folder}/${keyName}`,
          peerTlsCa: `${folder}/${caName}`,
        };
        return readCredentials(readConfig({ flags: files })).peerTls;
      };
      deepEqual(read("cert", "key"), { cert, key, ca });
      throws(() => read("cert", "other"), {
        message: /^Cannot use peerTlsKey=.* key does not match/,
      });
      throws(() => read("cert", "text"), {
        message: /^Cannot use peerTlsKey=.* not a PEM private key/,
      });
      throws(() => read("text", "key"), {
        message: /^Cannot use peerTlsCert=.* not a PEM certificate/,
      });
      throws(() => read("cert", "key", "text"), { message: /^Cannot use peerTlsCa=/ });
    }),
});

Deno.test({
  name: "readCredentials() refuses a peer certificate that has ended, and takes one of the API",
  ignore: !hasOpenssl,
  fn: () =>
    withFolder(async (folder) => {
      const texts = await certificates("node", "DNS:peer", { dayCount: -1 });
      for (const [name, text] of Object.entries(texts)) {
        await Deno.writeTextFile(`${folder}/${name}`, text);
      }
      const [cert, key, ca] = ["cert", "key", "ca"].map((name) => `${folder}/${name}`);
      const flags = { peerTlsCert: cert, peerTlsKey: key, peerTlsCa: ca };
      throws(() => readCredentials(readConfig({ flags })), {
        message: /^Cannot use peerTlsCert=.* expired at 20/,
      });
      // The node must go on voting.
      const { tls } = readCredentials(readConfig({ flags: { tlsCert: cert, tlsKey: key } }));
      equal(tls?.cert, texts.cert);
    }),
});

Deno.test("the previous cluster secret may be missing or empty, but not unusable", async () => {
  await withFolder((folder) => {
    const flags = {
      clusterSecretFile: `${folder}/new`,
      previousClusterSecretFile: `${folder}/old`,
    };
    const read = (text?: string) => {
      if (text !== undefined) Deno.writeTextFileSync(flags.previousClusterSecretFile, text);
      return readCredentials(readConfig({ flags })).previousClusterSecret;
    };
    Deno.writeTextFileSync(flags.clusterSecretFile, "the new cluster secret");
    deepEqual([read(), read("\n")], [undefined, undefined]);
    deepEqual(read("the old cluster secret\n"), { secret: "the old cluster secret" });
    throws(() => read("short"), /previousClusterSecretFile.* at least 16/);
    flags.previousClusterSecretFile = folder;
    throws(() => read(), /previousClusterSecretFile/);
    return Promise.resolve();
  });
  throws(
    () => readConfig({ flags: { previousClusterSecretFile: "f" } }),
    /clusterSecretFile is missing/,
  );
  throws(() => readConfig({ flags: { peerTlsMode: "required" } }), /peerTlsCert is missing/);
});
