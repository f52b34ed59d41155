/**
 * The certificate and the password that all servers of a benchmark share.
 *
 * @module
 */
import { certificates } from "../support/certificates.ts";

/** The application's user in every system. */
export const userName = "app";

/** Disposing closes the client. */
export interface Credentials extends Disposable {
  /** The paths of the CA's certificate, and of a certificate for 127.0.0.1 with its key. */
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
  /** The password of every user, and Ankylo's root token. */
  readonly password: string;
  readonly passwordFile: string;
  /** An HTTP/1.1 client that trusts the CA. */
  readonly client: Deno.HttpClient;
}

/** Writes new credentials into a new folder below `parent`. */
export async function createCredentials(parent: string): Promise<Credentials> {
  const folder = Deno.makeTempDirSync({ dir: parent, prefix: "credentials_" });
  const write = (name: string, text: string): string => {
    Deno.writeTextFileSync(`${folder}/${name}`, text, { mode: 0o600 });
    return `${folder}/${name}`;
  };
  const { ca, cert, key } = await certificates("node", "IP:127.0.0.1,DNS:localhost");
  const password = crypto.randomUUID();
  const client = Deno.createHttpClient({ caCerts: [ca], http2: false });
  return {
    ca: write("ca.pem", ca),
    cert: write("node.pem", cert),
    key: write("node.key", key),
    password,
    passwordFile: write("password", password),
    client,
    [Symbol.dispose]: () => client.close(),
  };
}
