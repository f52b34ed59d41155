/**
 * `/v1/admin/links`: links to other clusters. `/v1/link`: the messages of those clusters.
 *
 * Every node answers these itself, with or without data: `LinkAdmin` finds the node that works for links.
 *
 * @module
 */
import { ignore, ignoring, Semaphore } from "../../../../storage/env/mod.ts";
import { checkNewPrefix } from "../../../requests/access/prefix_rule.ts";
import {
  certificatesIn,
  hasDamagedCertificate,
  whyInvalidAt,
} from "../../../config/certificate_chain.ts";
import {
  type LinksView,
  type LinkView,
  ShardError,
  unlessAborted,
  untilStopped,
} from "../../../node/mod.ts";
import { isLoopback, parseSize, serverUrl, sizeHint } from "../../../config/values.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { RequestError, withTimes } from "../../../formats/errors.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { readProblems, route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import {
  boolean,
  flag,
  integer,
  list,
  readFields,
  ruleBroken,
  schemaOf,
  textField,
  unreadable,
  word,
} from "../../../formats/fields.ts";
import { mediaTypes } from "../../../formats/forms.ts";
import { encodedBytes, keyDetails, plainBytes, prefixDetails } from "../../../formats/keys.ts";
import {
  linkMessageSizeBytesMax,
  linkPrefixCountMax,
  linkPrefixSizeBytesMax,
} from "../../../formats/limits.ts";
import {
  described,
  listSchema,
  nullable,
  objectSchema,
  prefixProperties,
  time,
  wordSchema,
} from "../../../formats/schemas.ts";
import { parseVersionstamp, timeText, versionstampText } from "../../../formats/times.ts";
import { trustingFetch } from "../../../formats/trusting_fetch.ts";
import { splitUrl } from "../../../formats/url.ts";
import { jobResponse, type Jobs } from "./jobs.ts";
import {
  backlogAfterWait,
  backlogText,
  drainMsMax,
  refuseRemovalWithBacklog,
} from "./link_backlog.ts";

const path = "/v1/admin/links";
const states = ["copying", "running", "paused", "down", "refused"] as const;
const urlCountMax = 16;
/** Time that an order has unless the client names one: it may wait for the peer. */
const orderMsDefault = 20_000;
/** Time that a comparison has. */
const checkMsMax = 86_400_000;

const clusterName = textField(
  "1 to 63 letters, digits, dots, dashes and underscores, with a letter or a digit first",
  (given) => /^[A-Za-z0-9][\w.-]{0,62}$/.test(given) ? given : undefined,
);
const prefixFields = { prefix: plainBytes, prefixBase64: encodedBytes };
const prefixList = list(
  { anyOf: [{ type: "string" }, schemaOf(prefixFields)] },
  linkPrefixCountMax,
);
const rateBytes = integer(0, 1e12);
const linkFields = {
  url: textField(
    `https://HOST:PORT, or http:// to loopback, without user and query; up to ${urlCountMax} with commas`,
    readUrls,
  ),
  as: clusterName,
  prefixes: prefixList,
  prefix: {
    ...prefixList,
    schema: { anyOf: [{ type: "string" }, prefixList.schema] },
    parse: (given: unknown) => prefixList.parse(typeof given === "string" ? [given] : given),
  },
  partial: boolean,
  direction: word("both", "in", "out"),
  token: textField(
    "an access token of the peer, or empty",
    (given) => /^[!-~]{0,4000}$/.test(given) ? given : undefined,
  ),
  ca: textField(
    "up to 32 KiB of certificates in PEM, complete and not all expired, or empty",
    readCertificates,
  ),
  bytesPerSecond: rateBytes,
  rate: {
    rule: "a size such as 10MiB, or 0 for no limit",
    hintOf: sizeHint,
    schema: { anyOf: [{ type: "string" }, rateBytes.schema] },
    parse: (given: unknown) =>
      rateBytes.parse(typeof given === "string" ? parseSize(given) : given),
  },
};

const resumeFields = { token: linkFields.token };
const waitFields = {
  upTo: textField("a versionstamp, such as the upTo of an earlier wait", parseVersionstamp),
  twoWay: boolean,
};

const linkSchema = objectSchema("Link", {
  name: described("string", "Name of the other cluster"),
  url: described("string|null", "Null if the remote cluster initiates the connection"),
  prefixes: listSchema(objectSchema("LinkPrefix", prefixProperties)),
  direction: wordSchema(linkFields.direction),
  bytesPerSecond: described("integer", "Limit of each direction; 0 for none"),
  state: { type: "string", enum: states },
  reason: described("string|null", "Reason code, such as restored or peer_rolled_back"),
  detail: "string|null",
  since: time,
  lagMs: described("number", "Age of the oldest write not yet replicated to the remote cluster"),
  waitingKeys: described("number", "Estimated"),
  waitingBytes: described("number", "Estimated"),
  receivedUpTo: described(
    nullable(time),
    "This cluster has the remote cluster's writes up to this time on the remote clock; null during a copy from it, and on an outbound link",
  ),
  firstCopy: described(
    "boolean",
    "True while this cluster serves no data, because its first copy from the remote cluster is incomplete",
  ),
  copies: listSchema(objectSchema("LinkCopy", {
    direction: { type: "string", enum: ["in", "out"] },
    progress: described("number", "From 0 to 1; estimated"),
  })),
  clockAheadMs: described(
    "number|null",
    "Remote clock minus local clock; null before first contact",
  ),
  conflicts: described("integer", "Unresolved conflicts under the link's prefixes"),
});

const doneSchema = objectSchema("LinkDone", { done: { const: true } });

const drainedSchema = objectSchema("LinkDrained", {
  done: { const: true },
  upTo: described("string", "The remote cluster has all writes up to this versionstamp"),
});

export const linksSchema = objectSchema("Links", {
  name: described("string|null", "Name of this cluster; null until it has had a link"),
  links: listSchema(linkSchema),
});

/** Routes of links. */
export function linkRoutes(jobs: Jobs) {
  const comparisons = new Semaphore(1);
  return tagged("Replication", [
    route({
      method: "GET",
      path,
      operation: "getLinks",
      traits: traits.localRead,
      summary: "List replication links and their progress",
      answer: linksSchema,
      problems: readProblems,
      async handle(exchange) {
        const { deadlineMs, context } = exchange;
        const { name = null, links } = await context.node.links.list({ deadlineMs });
        return exchange.answerObject({ name, links: links.map(linkObject) });
      },
    }),
    route({
      method: "GET",
      path: `${path}/{name}`,
      operation: "getLink",
      traits: traits.localRead,
      summary: "Get a replication link",
      parameters: { name: "Name of the remote cluster" },
      answer: linkSchema,
      problems: ["not_found", ...readProblems],
      async handle(exchange) {
        return exchange.answerObject(linkObject(await linkNamed(exchange, nameOf(exchange))));
      },
    }),
    route({
      method: "PUT",
      path: `${path}/{name}`,
      operation: "putLink",
      traits: traits.localAdmin,
      summary: "Create a link, or update its URL, token, CA certificate or rate limit",
      parameters: { name: "Name of the remote cluster" },
      body: { title: "LinkWish", ...schemaOf(linkFields) },
      answer: linkSchema,
      problems: ["refused", ...writeProblems],
      async handle(exchange) {
        const name = nameOf(exchange);
        const { value } = await exchange.readMessage({ sizeBytesMax: 262_144 });
        const { prefix, prefixes, partial = false, rate, bytesPerSecond, ...others } = readFields(
          linkFields,
          value,
        );
        if (prefix && prefixes) {
          throw unreadable({ field: "prefix" }, "it cannot be combined with prefixes");
        }
        if (rate !== undefined && bytesPerSecond !== undefined) {
          throw unreadable({ field: "rate" }, "it cannot be combined with bytesPerSecond");
        }
        const wish = {
          ...others,
          rateBytes: rate ?? bytesPerSecond,
          prefixes: prefix
            ? readPrefixes(prefix, { name: "prefix", partial })
            : prefixes && readPrefixes(prefixes, { name: "prefixes", partial }),
          ownUrl: splitUrl(exchange.request.url).origin,
        };
        const link = await exchange.context.node.links.put(name, wish, orderDeadline(exchange));
        return exchange.answerObject(linkObject(link));
      },
    }),
    route({
      method: "DELETE",
      path: `${path}/{name}`,
      operation: "removeLink",
      traits: traits.localAdmin,
      summary: "Remove a link that has no backlog, keeping the keys on both sides",
      parameters: {
        name: "Name of the remote cluster",
        force: "Remove it even if a site may lack writes of the other",
      },
      query: { force: flag },
      answer: doneSchema,
      problems: ["not_found", "refused", ...writeProblems],
      async handle(exchange, { force = false }) {
        const name = nameOf(exchange);
        const deadline = orderDeadline(exchange);
        if (!force) await refuseRemovalWithBacklog(exchange.context, { name, ...deadline });
        await exchange.context.node.links.order(name, "remove", deadline);
        return exchange.answerObject({ done: true });
      },
    }),
    route({
      method: "POST",
      path: `${path}/{name}/pause`,
      operation: "pauseLink",
      traits: traits.localAdmin,
      summary: "Pause a link in both directions",
      parameters: { name: "Name of the remote cluster" },
      answer: doneSchema,
      problems: ["not_found", "refused", ...writeProblems],
      async handle(exchange) {
        const name = nameOf(exchange, "/pause");
        await exchange.context.node.links.order(name, "pause", orderDeadline(exchange));
        return exchange.answerObject({ done: true });
      },
    }),
    route({
      method: "POST",
      path: `${path}/{name}/wait`,
      operation: "waitForLink",
      traits: traits.localRead,
      summary: "Wait until the remote cluster has every write from before this request",
      parameters: { name: "Name of the remote cluster" },
      body: { title: "LinkBarrier", ...schemaOf(waitFields) },
      answer: drainedSchema,
      problems: ["not_found", "refused", "upgrading", ...readProblems],
      async handle(exchange) {
        const { node: { links }, closing } = exchange.context;
        const name = nameOf(exchange, "/wait");
        const { value } = await exchange.readMessage({ isOptional: true });
        const { twoWay, ...request } = readFields(waitFields, value);
        const bothWays = twoWay === true && { isTwoWay: true, needsRunningLink: true };
        const passing = links.barrier(name, { ...request, ...bothWays }, orderDeadline(exchange));
        const outcome = await exchange.resources.wait(() => untilStopped(passing, closing));
        if (outcome === undefined) throw new RequestError("stopping", "The server is stopping");
        const upTo = versionstampText(outcome.upTo);
        if (outcome.lagging.length === 0) return exchange.answerObject({ done: true, upTo });
        const details = { upTo, waitingKeys: outcome.link?.waitingKeyCount };
        return exchange.problem("deadline_exceeded", backlogText(outcome), details);
      },
    }),
    route({
      method: "POST",
      path: `${path}/{name}/resume`,
      operation: "resumeLink",
      traits: traits.localAdmin,
      summary: "Resume a link after a pause, or with its token after a restore or a promotion",
      parameters: { name: "Name of the remote cluster" },
      body: { title: "LinkResumption", ...schemaOf(resumeFields) },
      answer: doneSchema,
      problems: ["not_found", "refused", ...writeProblems],
      async handle(exchange) {
        const { links } = exchange.context.node;
        const name = nameOf(exchange, "/resume");
        const { value } = await exchange.readMessage({ isOptional: true });
        const { token } = readFields(resumeFields, value);
        if (token !== undefined) {
          await linkNamed(exchange, name);
          await links.put(name, { token }, orderDeadline(exchange));
        }
        await links.order(name, "resume", orderDeadline(exchange));
        return exchange.answerObject({ done: true });
      },
    }),
    route({
      method: "POST",
      path: `${path}/{name}/check`,
      operation: "checkLink",
      traits: traits.localAdmin,
      summary: "Start comparing the data on both sides of a link, once it has no backlog",
      parameters: { name: "Name of the remote cluster" },
      ...jobResponse,
      problems: ["not_found", ...readProblems],
      async handle(exchange) {
        const { startedAtMs, context } = exchange;
        const { name } = await linkNamed(exchange, nameOf(exchange, "/check"));
        let waiting: string | undefined = `for the backlog of the link to ${name}`;
        return jobs.start(exchange, {
          kind: "linkCheck",
          parameters: { name },
          waiting: () => waiting,
          async run() {
            const backlog = await backlogAfterWait(context, { name, waitMs: drainMsMax });
            if (backlog !== undefined) {
              const advice = "Run ankylo link wait on both sites, and check again";
              throw new RequestError("refused", `Cannot compare yet: ${backlog}. ${advice}`);
            }
            waiting = undefined;
            const deadline = { deadlineMs: startedAtMs + checkMsMax };
            const found = await comparisons.run(() => context.node.links.check(name, deadline));
            return { ...found, differing: found.differing.map(keyDetails) };
          },
        });
      },
    }),
    route({
      method: "POST",
      path: "/v1/link",
      operation: "answerLink",
      traits: { ...traits.localAdmin, auditLevel: "all" },
      summary: "Receive a replication message from a linked cluster (internal)",
      body: "bytes",
      forms: ["msgpack"],
      problems: ["request_too_large", "refused", ...writeProblems],
      async handle(exchange) {
        const limits = {
          sizeBytesMax: linkMessageSizeBytesMax,
          code: "request_too_large",
          isPassed: true,
        } as const;
        const message = await exchange.resources.readBody(limits);
        const answer = await exchange.resources.wait(() => answerPeer(exchange, message));
        return exchange.answer(200, mediaTypes.msgpack[0], answer as Uint8Array<ArrayBuffer>);
      },
    }),
  ]);
}

async function linkNamed({ context, deadlineMs }: MainExchange, name: string): Promise<LinkView> {
  const { links } = await context.node.links.list({ deadlineMs });
  const link = links.find((one) => one.name === name);
  if (link === undefined) throw new RequestError("not_found", `No link is named ${name}`);
  return link;
}

/** Returns the answer to a message. It may be held, but not beyond the peer's patience or the start of a stop. */
async function answerPeer(
  { context, request }: MainExchange,
  message: Uint8Array,
): Promise<Uint8Array> {
  const causes = [context.closing, request.signal];
  const ending = new AbortController();
  const stopping = () => new RequestError("stopping", "The server is stopping");
  const end = () =>
    ending.abort(
      context.closing.aborted
        ? stopping()
        : new RequestError("request_timeout", "The remote cluster disconnected"),
    );
  if (context.closing.aborted) throw stopping();
  for (const cause of causes) cause.addEventListener("abort", end);
  try {
    const { signal } = ending;
    return await unlessAborted(signal, () => context.node.links.answer(message, { signal }));
  } finally {
    for (const cause of causes) cause.removeEventListener("abort", end);
  }
}

/** Returns the links; undefined if they are not known in time. */
export async function linksInTime(
  { node }: AppContext,
  deadlineMs: number,
): Promise<LinksView | undefined> {
  return await node.links.list({ deadlineMs, mayBeLate: true }).catch(ignore(ShardError));
}

/** Returns the statistics of links for `/metrics`; none for a cluster that never had one. */
export function linkStatistics(view: LinksView | undefined): object {
  if (view?.name === undefined) return {};
  const figuresOf = (link: LinkView) => ({
    state: Object.fromEntries(states.map((state) => [state, state === link.state])),
    stateTime: link.sinceMicros / 1e6,
    lagMicros: link.lagMicros,
    waitingKeys: link.waitingKeyCount,
    waitingBytes: link.waitingBytes,
    receivedTime: link.receivedUpTo && link.receivedUpTo / 1e6,
    firstCopy: link.isFirstCopy === true,
    copyRatio: Object.fromEntries(link.copies.map(({ direction, part }) => [direction, part])),
    clockOffsetMicros: link.clockAheadMicros,
    conflicts: link.conflictCount,
    differingKeys: link.differingCount ?? 0,
    ...link.counts,
  });
  return {
    link: Object.fromEntries(view.links.map((link) => [link.name, figuresOf(link)])),
    linkConflictsDropped: view.droppedCount,
  };
}

function linkObject(link: LinkView) {
  const { name, url = null, direction, state, reason = null, detail, clockAheadMicros } = link;
  return {
    name,
    url,
    prefixes: link.prefixes.map(prefixDetails),
    direction,
    bytesPerSecond: link.rateBytes,
    state,
    reason,
    detail: detail === undefined ? null : withTimes(detail),
    since: timeText(Math.round(link.sinceMicros)),
    lagMs: Math.round(link.lagMicros / 1_000),
    waitingKeys: link.waitingKeyCount,
    waitingBytes: link.waitingBytes,
    receivedUpTo: link.receivedUpTo === undefined ? null : timeText(link.receivedUpTo),
    firstCopy: link.isFirstCopy === true,
    copies: link.copies.map(({ direction, part }) => ({ direction, progress: part })),
    clockAheadMs: clockAheadMicros === undefined ? null : Math.round(clockAheadMicros / 1_000),
    conflicts: link.conflictCount,
  };
}

function orderDeadline(exchange: MainExchange): { readonly deadlineMs: number } {
  const isGiven = exchange.header("ankylo-timeout") !== null;
  return { deadlineMs: isGiven ? exchange.deadlineMs : exchange.startedAtMs + orderMsDefault };
}

/** Returns the name in the path. @param ending The part of the path behind it. */
function nameOf(exchange: MainExchange, ending = ""): string {
  const given = exchange.path.slice(path.length + 1, exchange.path.length - ending.length);
  const name = clusterName.parse(given);
  if (name === undefined) throw ruleBroken({ field: "name" }, clusterName);
  return name;
}

function readPrefixes(
  items: readonly unknown[],
  { name, partial }: { readonly name: string; readonly partial: boolean },
): string[] {
  if (items.length === 0) throw unreadable({ field: name }, "it is empty; leave it out");
  return items.map((item, index) => {
    const field = `${name}[${index}]`;
    const isPlain = typeof item === "string" || item instanceof Uint8Array;
    const given = Object.values(readFields(prefixFields, isPlain ? { prefix: item } : item, field));
    if (given.length !== 1 || given[0].length > linkPrefixSizeBytesMax) {
      throw unreadable({ field }, `it must be one prefix of up to ${linkPrefixSizeBytesMax} bytes`);
    }
    checkNewPrefix(given[0], {
      field,
      isPartialAllowed: partial,
      allKeysAdvice: `leave out ${name}`,
    });
    return given[0];
  });
}

/** Returns URLs without a final slash, with commas; undefined if one of them must not get a token. */
function readUrls(given: string): string | undefined {
  const urls = given.split(",").map((part) => {
    const isLocal = isLoopback(part.replace(/:\d+(\/.*)?$|[[\]]/g, "") || "localhost");
    const text = serverUrl(part, isLocal ? "http" : "https");
    const url = text.length <= 255 && !/[@?#]/.test(text) ? URL.parse(text) : null;
    const isSafe = url?.protocol === "https:" ||
      (url?.protocol === "http:" && isLoopback(url.hostname.replace(/^\[(.*)\]$/, "$1")));
    return isSafe ? url.href.replace(/\/+$/, "") : undefined;
  });
  return urls.length > urlCountMax || urls.includes(undefined) ? undefined : urls.join(",");
}

/** Returns the certificates in a text, without a private key that stands beside them. */
function readCertificates(given: string): string | undefined {
  if (given === "") return given;
  if (given.length > 32_768 || hasDamagedCertificate(given)) return undefined;
  if (certificatesIn(given).every((one) => whyInvalidAt(one, Date.now()))) return undefined;
  const found = given.match(/-----BEGIN CERTIFICATE-----[\w\r\n+/=]+-----END CERTIFICATE-----/g);
  const ca = `${found?.join("\n")}\n`;
  const client = ignoring(Error, () => trustingFetch(ca));
  client?.close();
  return client && ca;
}
