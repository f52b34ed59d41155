/**
 * Recognizes the failures that prove that a request was not sent, in the errors of undici and of each runtime's `fetch`.
 *
 * @module
 */

/** OpenSSL's results of verifying a chain, and Node's for a name that the certificate lacks. */
const certificateCode =
  /^(CERT_|UNABLE_TO_(GET|VERIFY|DECRYPT|DECODE)_|ERROR_IN_CERT_|INVALID_(CA|PURPOSE)$|PATH_LENGTH_EXCEEDED$|HOSTNAME_MISMATCH$|ERR_TLS_CERT_ALTNAME_)|SELF_SIGNED_CERT/;
/** An established connection can also report an unreachable host, so such a code proves nothing by itself. */
const connectCode = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$/;
const causeCountMax = 4;

interface Details {
  readonly code?: unknown;
  readonly syscall?: unknown;
  readonly message?: unknown;
  readonly cause?: unknown;
}

/** Returns why nothing was sent, or undefined if the request may have arrived. Browsers never tell. */
export function unsentReasonOf(thrown: unknown): "certificate" | "unconnected" | undefined {
  for (let count = 0; thrown && count < causeCountMax; count++) {
    const { code, syscall, message, cause } = thrown as Details;
    // The errors of Deno's `fetch` have no code.
    if (certificateCode.test(`${code}`) || /: invalid peer certificate: /.test(`${message}`)) {
      return "certificate";
    }
    if (
      connectCode.test(`${code}`) || syscall === "connect" ||
      /: client error \(Connect\): /.test(`${message}`)
    ) return "unconnected";
    thrown = cause;
  }
  return undefined;
}
