/**
 * Reads an issuer's JSON Web Key Set from its URL or file.
 *
 * @module
 */
import { isKeysUrl, type JwtIssuer } from "../../../config/jwt_issuers.ts";
import { decodeTextFile } from "../../../config/text_file.ts";
import { trustingFetch } from "../../../formats/trusting_fetch.ts";

const sizeBytesMax = 1_048_576;

/** Returns the parsed key set. It reads the CA and the token each time, because Kubernetes replaces them. */
export async function readKeySet(
  { keys, caFile, tokenFile }: JwtIssuer,
  signal: AbortSignal,
): Promise<unknown> {
  const read = async (path: string): Promise<string> =>
    decodeTextFile(await Deno.readFile(path, { signal }));
  if (!isKeysUrl(keys)) return parse(await read(keys));
  const headers = new Headers({ accept: "application/jwk-set+json, application/json" });
  if (tokenFile !== undefined) {
    const token = (await read(tokenFile)).trim();
    // The error of `Headers` would quote it.
    if (!/^[!-~]+$/.test(token)) throw new Error(`${tokenFile} does not contain one token`);
    headers.set("authorization", `Bearer ${token}`);
  }
  const client = trustingFetch(caFile && await read(caFile), { isPooled: false });
  try {
    // A redirect could lead to plain HTTP.
    const response = await client.fetch(keys, { headers, signal, redirect: "manual" });
    if (response.status === 200) return parse(await boundedText(response));
    await response.body?.cancel();
    throw new Error(`the response has the status ${response.status}`);
  } finally {
    client.close();
  }
}

async function boundedText({ body }: Response): Promise<string> {
  const decoder = new TextDecoder();
  let text = "";
  let sizeBytes = 0;
  for await (const chunk of body ?? []) {
    sizeBytes += chunk.length;
    if (sizeBytes > sizeBytesMax) throw new Error("the response is larger than 1 MiB");
    text += decoder.decode(chunk, { stream: true });
  }
  return text;
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    // The parser's message quotes the text, which may be a private key by mistake.
    throw new Error("it is not JSON; expected a JSON Web Key Set");
  }
}
