/**
 * Certificates by an authority of the test's own, as an operator would make them.
 *
 * @module
 */
import { findProgram } from "./programs.ts";

/** PEM texts. */
export interface Certificates {
  readonly cert: string;
  readonly key: string;
  readonly ca: string;
}

/** True where openssl is there to make them. */
export const hasOpenssl = findProgram("openssl") !== undefined;

/**
 * Has an authority of its own sign a certificate.
 *
 * @param altName As openssl has it: `IP:127.0.0.1`.
 */
export async function certificates(
  name: string,
  altName = "DNS:peer",
  { dayCount = 2, caDayCount = 2 } = {},
): Promise<Certificates> {
  const folder = await Deno.makeTempDir();
  try {
    const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"];
    key.push("-pkeyopt", "ec_param_enc:named_curve");
    await openssl(
      folder,
      ...[
        "req",
        "-x509",
        ...key,
        "-keyout",
        "ca.key",
        "-out",
        "ca.pem",
        "-days",
        String(caDayCount),
      ],
      ...["-subj", `/CN=${name} authority`],
    );
    await openssl(
      folder,
      ...["req", ...key, "-keyout", "node.key", "-out", "node.csr", "-subj", `/CN=${name}`],
    );
    // LibreSSL, which macOS ships, cannot copy extensions from the request.
    await Deno.writeTextFile(`${folder}/node.ext`, `subjectAltName=${altName}\n`);
    await openssl(
      folder,
      ...["x509", "-req", "-in", "node.csr", "-CA", "ca.pem", "-CAkey", "ca.key"],
      ...["-CAcreateserial", "-extfile", "node.ext", "-out", "node.pem"],
      ...["-days", String(dayCount)],
    );
    const read = (file: string) => Deno.readTextFile(`${folder}/${file}`);
    return { cert: await read("node.pem"), key: await read("node.key"), ca: await read("ca.pem") };
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

async function openssl(folder: string, ...args: string[]): Promise<void> {
  const { success, stderr } = await new Deno.Command("openssl", { args, cwd: folder }).output();
  if (!success) throw new Error(new TextDecoder().decode(stderr));
}
