/**
 * The way to other clusters: `POST /v1/link` over connections that are kept.
 *
 * A peer may have several URLs, with commas between them. A call begins at the one that has answered last, and
 * tries each once while it has time. A message does no harm if it arrives twice.
 *
 * A peer is not trusted: its answers are bounded, its words are cut short, and no redirect takes the token elsewhere.
 *
 * @module
 */
import { serveCommand } from "./config/permission_advice.ts";
import { type LinkCaller, LinkError, type LinkPeer, withoutToken } from "./node/mod.ts";
import { type Clock, type Logger, requestGate, silentLogger } from "../storage/env/mod.ts";
import { bundleEndMs } from "./config/certificate_chain.ts";
import { CertificateLog, expiryProblem } from "./config/certificate_health.ts";
import { joinBytes } from "./requests/exchange/body.ts";
import { mediaTypes } from "./formats/forms.ts";
import { linkMessageSizeBytesMax, orderSizeBytesMax, timeoutMsMax } from "./formats/limits.ts";
import { type TrustingFetch, trustingFetch } from "./formats/trusting_fetch.ts";
import { proxyNote } from "./formats/proxy.ts";

type CallOptions = Parameters<LinkCaller["call"]>[2];

/** The connections to one peer. */
interface Way {
  client: TrustingFetch | undefined;
  /** Place of the URL that is tried first. */
  first: number;
  readonly caEndMs: number | undefined;
}

/** Twice the peers that a cluster can have. The others are those of addresses that were changed. */
const wayCountMax = 32;
const wordsLengthMax = 300;

/** Calls other clusters over HTTP. */
export class HttpLinkCaller implements LinkCaller {
  readonly #clock: Clock;
  readonly #certificateLog: CertificateLog;
  readonly #warningMs: number;
  /** The one that was used last is the last. */
  readonly #ways = new Map<string, Way>();

  /** @param options.warningMs How long before its expiry a CA certificate is logged. */
  constructor(
    clock: Clock,
    { logger = silentLogger, warningMs = 0 }: { logger?: Logger; warningMs?: number } = {},
  ) {
    this.#clock = clock;
    this.#certificateLog = new CertificateLog(logger);
    this.#warningMs = warningMs;
  }

  async call(peer: LinkPeer, message: Uint8Array, options: CallOptions): Promise<Uint8Array> {
    const way = this.#wayTo(peer);
    this.#logExpiry(peer.url, way.caEndMs);
    const urls = peer.url.split(",");
    const { first } = way;
    let failure: LinkError | undefined;
    for (let step = 0; step < urls.length; step++) {
      const place = (first + step) % urls.length;
      try {
        const answer = await this.#post(way, { ...peer, ...options, url: urls[place], message });
        way.first = place;
        return answer;
      } catch (error) {
        const isOfNode = error instanceof LinkError && /^(unreachable|denied)$/.test(error.code);
        if (!isOfNode || options.signal.aborted) throw error;
        // A node that has answered knows more than one that is away.
        if (failure?.code !== "denied") failure = error;
        if (way.first === place) way.first = (place + 1) % urls.length;
        if (this.#clock.monotonicMs() >= options.deadlineMs || error.reason === "timeout") break;
      }
    }
    throw failure;
  }

  /** Closes the connections that are kept. */
  close(): void {
    for (const { client } of this.#ways.values()) client?.close();
    this.#ways.clear();
  }

  #logExpiry(url: string, endMs: number | undefined): void {
    if (endMs === undefined) return;
    const nowMs = this.#clock.wallMicros() / 1_000;
    const title = `the CA certificate of the link to ${url}`;
    const problem = expiryProblem(title, { endMs, nowMs, warningMs: this.#warningMs });
    if (problem !== undefined) this.#certificateLog.note(problem, nowMs);
  }

  #wayTo({ url, ca = "" }: LinkPeer): Way {
    const name = `${url} ${ca}`;
    const way = this.#ways.get(name) ?? { client: undefined, first: 0, caEndMs: bundleEndMs(ca) };
    this.#ways.delete(name);
    this.#ways.set(name, way);
    if (this.#ways.size > wayCountMax) {
      const [[oldest, { client }]] = this.#ways;
      client?.close();
      this.#ways.delete(oldest);
    }
    return way;
  }

  async #post(
    way: Way,
    call: LinkPeer & CallOptions & { readonly message: Uint8Array },
  ): Promise<Uint8Array> {
    const { url, token, ca, message, signal, deadlineMs } = call;
    const leftMs = Math.ceil(deadlineMs - this.#clock.monotonicMs());
    const timeoutMs = Math.min(Math.max(1, leftMs), timeoutMsMax);
    const ending = new AbortController();
    const end = () => ending.abort();
    const timer = this.#clock.setTimer(timeoutMs + requestGate.allowanceMs(url), end);
    if (signal.aborted) end();
    signal.addEventListener("abort", end);
    try {
      const init: RequestInit = {
        method: "POST",
        body: message as Uint8Array<ArrayBuffer>,
        redirect: "manual",
        signal: ending.signal,
        headers: {
          "content-type": mediaTypes.msgpack[0],
          "accept-encoding": "identity",
          "ankylo-timeout": `${timeoutMs}ms`,
          ...token ? { authorization: `Bearer ${token}` } : {},
        },
      };
      const { status, isMessage, body } = await requestGate.run(url, ending.signal, async () => {
        // With HTTP/2, a call that ends by its time would leave the dead connection to the next one.
        way.client ??= trustingFetch(ca || undefined, { isHttp1: true });
        const response = await way.client.fetch(`${url}/v1/link`, init);
        const isMessage = response.status === 200 &&
          response.headers.get("content-type") === mediaTypes.msgpack[0];
        const body = await bodyOf(
          response,
          isMessage ? linkMessageSizeBytesMax : orderSizeBytesMax,
        );
        return { status: response.status, isMessage, body };
      });
      if (!isMessage) throw refusalOf(call, status, body);
      if (body !== undefined) return body;
      const found = `it has more than ${linkMessageSizeBytesMax} bytes`;
      throw new LinkError("invalid", `Invalid response from ${url}: ${found}`, "message");
    } catch (error) {
      if (error instanceof LinkError) throw error;
      if (!signal.aborted) {
        // The connections that are kept may be as dead as this one.
        way.client?.close();
        way.client = undefined;
      }
      throw ending.signal.aborted
        ? new LinkError(
          "unreachable",
          `Cannot reach ${url}${proxyNote(url)}: the request timed out`,
          "timeout",
        )
        : failureOf(call, error);
    } finally {
      timer.cancel();
      signal.removeEventListener("abort", end);
    }
  }
}

/** Returns the body of an answer; undefined if it is too large. */
async function bodyOf({ body }: Response, sizeBytesMax: number): Promise<Uint8Array | undefined> {
  const chunks: Uint8Array[] = [];
  let sizeBytes = 0;
  for await (const chunk of body ?? []) {
    sizeBytes += chunk.length;
    if (sizeBytes > sizeBytesMax) return undefined;
    chunks.push(chunk);
  }
  return joinBytes(chunks, sizeBytes);
}

/** Returns the meaning of an answer that is no message. */
function refusalOf(peer: LinkPeer, status: number, body: Uint8Array | undefined): LinkError {
  let problem: Readonly<Record<string, unknown>> = {};
  try {
    problem = { ...JSON.parse(new TextDecoder().decode(body)) };
  } catch {
    // The answer of a proxy has nothing but its status.
  }
  const { code, detail, reason } = problem;
  const said = typeof detail === "string" ? `${status} (${wordsOf(peer, detail)})` : status;
  const failure = (kind: LinkError["code"], word: unknown, advice = "") =>
    new LinkError(
      kind,
      `Cannot link with ${peer.url}${proxyNote(peer.url)}: it responded with ${said}${advice}`,
      typeof word === "string" && /^[a-z_]{1,40}$/.test(word) ? withoutToken(word, peer) : kind,
    );
  if (status === 401 || status === 403) {
    return failure("denied", "token", "; set a token with `ankylo link set --peer-token-file`");
  }
  if (status >= 300 && status < 400) {
    return failure("denied", "redirect", "; links do not follow redirects");
  }
  if (code === "invalid_request" || status === 413) return failure("invalid", "message");
  if (code === "refused") return failure("refused", reason);
  const isPassing = status === 408 || status === 429 || (status >= 500 && status !== 501);
  if (isPassing) return failure("unreachable", code);
  return failure("denied", "no_links", "; it is not an Ankylo server, or does not support links");
}

/** Returns the meaning of an error of the runtime, whose texts these are. */
function failureOf(peer: LinkPeer, error: unknown): LinkError {
  const lead = `Cannot reach ${peer.url}${proxyNote(peer.url)}`;
  if (error instanceof Deno.errors.NotCapable) {
    const advice = `start its nodes with \`${serveCommand}\`, or add ${new URL(peer.url).host} ` +
      "to --allow-net of deno";
    return new LinkError(
      "denied",
      `${lead}: this process lacks network permission; ${advice}`,
      "not_permitted",
    );
  }
  const cause = error instanceof Error && error.cause instanceof Error ? error.cause : error;
  const text = cause instanceof Error ? cause.message : String(cause);
  const found = `${lead}: ${wordsOf(peer, text.replace(/^error sending .*?\): /, ""))}`;
  if (/invalid peer certificate|InvalidContentType/.test(text)) {
    const advice = text.includes("UnknownIssuer")
      ? "; set the CA certificate with `ankylo link set --ca`"
      : text.includes("InvalidContentType")
      ? "; it may not be using TLS"
      : "";
    return new LinkError("denied", found + advice, "certificate");
  }
  return new LinkError("unreachable", found, "unreachable");
}

/** Returns foreign text as it may stand in answers and log lines. */
function wordsOf(peer: LinkPeer, text: string): string {
  return withoutToken(text, peer).slice(0, wordsLengthMax).replace(/[^ -~]+/g, " ");
}
