/**
 * A certificate authority that issues certificates for any period.
 *
 * @module
 */
import type { Certificates } from "./certificates.ts";
import { sh } from "./programs.ts";

/** Options of a certificate. Times are in days from now. */
export interface IssueOptions {
  readonly from?: number;
  readonly to?: number;
  readonly purposes?: string;
  /** An elliptic curve, as OpenSSL names it. */
  readonly curve?: string;
  /** More lines for OpenSSL's file of extensions. */
  readonly extensions?: string;
  readonly isAuthority?: boolean;
  /** Self-signed unless given. */
  readonly issuer?: Certificates;
}

const configuration = "[ca]\ndefault_ca=c\n[c]\ndatabase=index\nserial=serial\nnew_certs_dir=.\n" +
  "default_md=sha256\npolicy=p\n[p]\ncommonName=supplied\n";

/** Returns a root certificate and its key. */
export function authority(name: string, options: IssueOptions = {}): Promise<Certificates> {
  return issue(name, { ...options, isAuthority: true });
}

/** Returns a certificate for 127.0.0.1, its key, and its root. */
export async function issue(name: string, options: IssueOptions): Promise<Certificates> {
  const { from = -10, to = 90, purposes = "serverAuth,clientAuth", issuer } = options;
  const { curve = "prime256v1", extensions = "" } = options;
  const cwd = await Deno.makeTempDir();
  const stamp = (days: number): string =>
    `${new Date(Date.now() + days * 86_400_000).toISOString().replace(/\D/g, "").slice(2, 14)}Z`;
  const files = {
    configuration,
    index: "",
    serial: `01${crypto.getRandomValues(new Uint8Array(8)).toHex()}\n`,
    extensions: options.isAuthority
      ? "basicConstraints=critical,CA:true\nkeyUsage=keyCertSign\n"
      : `subjectAltName=IP:127.0.0.1\nextendedKeyUsage=${purposes}\n${extensions}`,
    issuer: issuer ? issuer.cert + issuer.key : "",
  };
  try {
    for (const [file, text] of Object.entries(files)) {
      Deno.writeTextFileSync(`${cwd}/${file}`, text);
    }
    await sh(
      `openssl req -newkey ec -pkeyopt ec_paramgen_curve:${curve} -pkeyopt ec_param_enc:named_curve \\
        -nodes -subj /CN=${name} -keyout key -out request
      openssl ca -batch -notext -config configuration -extfile extensions -in request -out cert \\
        ${issuer ? "-cert issuer -keyfile issuer" : "-selfsign -keyfile key"} \\
        -startdate ${stamp(from)} -enddate ${stamp(to)}`,
      { cwd },
    );
    const [cert, key] = ["cert", "key"].map((file) => Deno.readTextFileSync(`${cwd}/${file}`));
    return { cert, key, ca: issuer?.ca ?? cert };
  } finally {
    await Deno.remove(cwd, { recursive: true });
  }
}

/** Replaces the files `cert`, `key` and `ca` of a directory at once, as Kubernetes updates a mounted secret. */
export function mount(directory: string, texts: Certificates): void {
  const version = `..${crypto.randomUUID()}`;
  Deno.mkdirSync(`${directory}/${version}`, { recursive: true });
  for (const [name, text] of Object.entries(texts)) {
    Deno.writeTextFileSync(`${directory}/${version}/${name}`, text);
    Deno.symlinkSync(`..data/${name}`, `${directory}/..link`);
    Deno.renameSync(`${directory}/..link`, `${directory}/${name}`);
  }
  Deno.symlinkSync(version, `${directory}/..link`);
  Deno.renameSync(`${directory}/..link`, `${directory}/..data`);
}
