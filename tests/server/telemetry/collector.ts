/**
 * A mock of an OpenTelemetry collector on loopback, which accepts OTLP as JSON.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { untilPasses } from "../../support/installed_programs.ts";

interface WireSpan {
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId: string;
  readonly name: string;
  readonly status: { readonly code: number };
  readonly attributes: readonly { readonly key: string; readonly value: object }[];
}

export interface ExportedSpan extends Omit<WireSpan, "attributes"> {
  readonly attributes: Readonly<Record<string, unknown>>;
}

export class Collector implements AsyncDisposable {
  /** The bodies of all exports: traces, metrics and logs. */
  readonly bodies: string[] = [];
  readonly spans: ExportedSpan[] = [];
  readonly #server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    async (request) => this.#receive(await request.text()),
  );

  /** The variables that make a process export here without delay. */
  get environment(): Record<string, string> {
    return {
      OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${this.#server.addr.port}`,
      OTEL_EXPORTER_OTLP_PROTOCOL: "http/json",
      OTEL_BSP_SCHEDULE_DELAY: "20",
    };
  }

  /** Waits for the first span that matches. */
  async find(matches: (span: ExportedSpan) => boolean): Promise<ExportedSpan> {
    await untilPasses(() => ok(this.spans.some(matches), `no span matches ${matches}`));
    return this.spans.filter(matches)[0];
  }

  /** Describes the descendants of a span, with siblings in alphabetical order: `putKey(admission commit)`. */
  treeBelow(spanId: string): string {
    return this.spans.filter((span) => span.parentSpanId === spanId)
      .map((span) => `${span.name}(${this.treeBelow(span.spanId)})`.replace("()", ""))
      .sort().join(" ");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server.shutdown();
  }

  #receive(body: string): Response {
    this.bodies.push(body);
    const { resourceSpans = [] }: { resourceSpans?: { scopeSpans: { spans: WireSpan[] }[] }[] } =
      JSON.parse(body);
    for (const span of resourceSpans.flatMap((one) => one.scopeSpans).flatMap((one) => one.spans)) {
      const entries = span.attributes.map(({ key, value }) => [key, Object.values(value)[0]]);
      this.spans.push({ ...span, attributes: Object.fromEntries(entries) });
    }
    return Response.json({});
  }
}
