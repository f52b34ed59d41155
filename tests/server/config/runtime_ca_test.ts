import { deepEqual, equal } from "node:assert/strict";
import { CertificateHealth } from "../../../server/config/certificate_health.ts";
import { authority, issue } from "../../support/certificate_authority.ts";
import { hasOpenssl } from "../../support/certificates.ts";
import { withFolder } from "../../support/temporary_folder.ts";

Deno.test({
  name: "DENO_CERT and the CA of the API certificate are reported, each CA once",
  ignore: !hasOpenssl,
  async fn() {
    const [old, lasting] = [await authority("old", { to: 5 }), await authority("lasting")];
    const [tls, peer] = [
      await issue("api", { issuer: old }),
      await issue("n1", { issuer: lasting }),
    ];
    const both = old.ca + lasting.ca;
    const cases = [
      [{}, old.ca, ["deno_cert"], ["the CA certificate in DENO_CERT"]],
      [{}, both, ["deno_cert"], []],
      [{ tls }, "", ["api"], []],
      [{ tls }, old.ca, ["api", "deno_cert"], ["the CA certificate in DENO_CERT"]],
      [{ tls }, both, ["api", "deno_cert", "api_ca"], ["the CA of the API certificate"]],
      [
        { tls, peerTls: { ...peer, ca: both } },
        "",
        ["api", "peer", "peer_ca", "api_ca"],
        ["the CA of the API certificate"],
      ],
      [
        { tls: { ...tls, cert: tls.cert + old.ca } },
        "",
        ["api"],
        ["an issuer of the API certificate"],
      ],
    ] as const;
    for (const [given, runtimeCa, uses, expiring] of cases) {
      const credentials = { tls: undefined, peerTls: undefined, ...given };
      const health = new CertificateHealth(credentials, 14 * 86_400_000, runtimeCa);
      deepEqual(Object.keys(health.endTimes()), uses);
      deepEqual(
        health.problems(Date.now()).map(({ detail }) => detail.split(" expires")[0]),
        expiring,
      );
    }
  },
});

Deno.test("DENO_CERT is read only if it is permitted, and never fails the start", () =>
  withFolder(async (folder) => {
    const module = import.meta.resolve("../../../server/config/runtime_ca.ts");
    const program = `${folder}/read.ts`;
    Deno.writeTextFileSync(`${folder}/ca`, "bundle");
    Deno.writeTextFileSync(
      program,
      `import { readRuntimeCa } from "${module}"; console.log(readRuntimeCa());`,
    );
    const [env, read] = ["--allow-env=DENO_CERT", `--allow-read=${folder}`];
    const cases = [
      ["ca", [env, read], "bundle"],
      ["ca", [env], ""],
      ["ca", [read], ""],
      ["missing", [env, read], ""],
    ] as const;
    for (const [file, flags, expected] of cases) {
      const { success, stdout } = await new Deno.Command(Deno.execPath(), {
        args: ["run", "--no-config", "--no-prompt", ...flags, program],
        env: { DENO_CERT: `${folder}/${file}` },
      }).output();
      equal(success, true);
      equal(new TextDecoder().decode(stdout).trim(), expected);
    }
  }));
