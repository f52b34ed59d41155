/**
 * Finds the certificate authorities that a client trusts in addition to those of its runtime.
 *
 * @module
 */
import { AnkyloError } from "../../core/errors.ts";
import { isGranted } from "./permissions.ts";

export interface Trust {
  /** Certificates in PEM format. */
  readonly ca?: string;
  /** Why `ANKYLO_TLS_CA` is not in effect. Only a certificate error reports it: the runtime may trust the node. */
  readonly problem?: string;
}

const variable = "ANKYLO_TLS_CA";

/** @param tlsCa PEM text or a path. @throws {AnkyloError} `invalid` if it yields no certificate. */
export function trustOf(tlsCa: string | undefined): Trust {
  if (tlsCa !== undefined) {
    try {
      return { ca: checked(`${tlsCa}`.includes("-----BEGIN") ? `${tlsCa}` : read(tlsCa)) };
    } catch (error) {
      throw new AnkyloError("invalid", `Cannot connect: tlsCa ${(error as Error).message}`);
    }
  }
  if (!isGranted({ name: "env", variable })) {
    return { problem: `reading ${variable} needs --allow-env=${variable}` };
  }
  const path = process.env[variable];
  if (!path) return {};
  if (!isGranted({ name: "read", path })) {
    return { problem: `the file in ${variable} needs --allow-read` };
  }
  try {
    return { ca: checked(read(path)) };
  } catch (error) {
    return { problem: `${variable} ${(error as Error).message}` };
  }
}

/** Returns the TLS settings that trust a CA, and the runtime's authorities if the program may list them. */
export function secureContextOf(ca: string): object {
  const tls = process.getBuiltinModule("node:tls");
  const others = isGranted({ name: "sys", kind: "ca" }) ? tls.getCACertificates() : [];
  return tls.createSecureContext({ ca: [...others, ca] });
}

/** The message omits the path, which may be a secret that was passed by mistake. */
function read(path: string): string {
  try {
    return process.getBuiltinModule("node:fs").readFileSync(`${path}`, "utf8");
  } catch (error) {
    const { code, name } = error as Error & { code?: string };
    throw new Error(`names a file that cannot be read (${code ?? name})`);
  }
}

/** TLS libraries skip what they cannot parse. */
function checked(text: string): string {
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  try {
    new X509Certificate(text);
    return text;
  } catch {
    throw new Error("has no certificate in PEM format");
  }
}
