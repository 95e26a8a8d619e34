/** OpenTelemetry: one trace from the submit to the handler. */

import { describe, explain, isError } from "../core/describe.js";
import { notice } from "../core/log.js";
import { shared } from "../core/shared.js";
import type { Json } from "../core/values.js";

const SCOPE = "github.com/taskraft/taskraft";
const [PRODUCER, CONSUMER] = [3, 4]; // of SpanKind
const ERROR = 2; // of SpanStatusCode
const TRACEPARENT = /^00-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})$/;

/** The package @opentelemetry/api, as far as it is used. It is passed in, so that this package does not depend on it. */
export interface OpenTelemetryApi {
  trace: {
    getTracer(name: string): { startSpan(name: string, options?: any, context?: any): Span };
    setSpan(context: any, span: any): unknown;
    setSpanContext(context: any, spanContext: any): unknown;
  };
  context: { active(): unknown; with(context: any, act: () => any): any };
  ROOT_CONTEXT: unknown;
  createTraceState(text?: string): unknown;
}

interface Span {
  spanContext(): { traceId: string; spanId: string; traceFlags: number; traceState?: { serialize(): string } };
  setAttributes(attributes: Record<string, string | number>): unknown;
  setStatus(status: { code: number; message?: string }): unknown;
  recordException(exception: Error | string): void;
  end(): void;
}

/** @internal */
declare module "../core/shared.js" {
  interface Shared {
    tracing?: Tracing | undefined;
  }
}

/**
 * Traces submits and handlers from now on, as in `traceWith(await import("@opentelemetry/api"))`. Call it in
 * producers and in workers. undefined turns tracing off.
 */
export function traceWith(api: OpenTelemetryApi | undefined): void {
  if (api !== undefined && typeof api?.trace?.getTracer !== "function") {
    throw new TypeError('traceWith(): want the module, as in import * as api from "@opentelemetry/api"');
  }
  shared.tracing = api && new Tracing(api);
}

/** @internal A span that has begun. */
export interface Traced {
  /** `traceparent` and `tracestate` of the span, as a task has them. */
  readonly fields: Json;
  /** Calls a function with the span as the active one. */
  within<T>(act: () => T): T;
  fail(error: unknown): void;
  end(attributes?: Record<string, string | number>): void;
}

const UNTRACED: Traced = { fields: {}, within: (act) => act(), fail: () => undefined, end: () => undefined };

/** Calls the tracer. An error, such as one of a span processor, costs the span and never the task. */
function guarded<T>(act: () => T): T | undefined {
  try {
    return act();
  } catch (e) {
    notice(`the tracer has failed, so spans are missing: ${describe(e)}`, "tracer");
    return undefined;
  }
}

/** @internal Makes the spans, under the names that the Go SDK uses. */
export class Tracing {
  constructor(readonly api: OpenTelemetryApi) {}

  /** Begins the span of a submit, under the active span. */
  submit(attributes: Json): Traced {
    return guarded(() => this.#start("taskraft.submit", PRODUCER, attributes, this.api.context.active())) ?? UNTRACED;
  }

  /** Begins the span of a handler, under the span of its attempt. */
  run(assignment: Json, attributes: Json): Traced {
    return guarded(() => this.#start("taskraft.run", CONSUMER, attributes, this.#remote(assignment))) ?? UNTRACED;
  }

  /** Begins the span of a collector's call. A call serves many traces, so it begins a new one, with links to the attempts. */
  collect(assignments: readonly Json[], count: number): Traced {
    const start = (): Traced => {
      const links = assignments.flatMap((assignment) => {
        const context = this.#spanContext(assignment);
        return context ? [{ context }] : [];
      });
      return this.#start("taskraft.collect", CONSUMER, { "taskraft.tasks": count }, this.api.ROOT_CONTEXT, links);
    };
    return guarded(start) ?? UNTRACED;
  }

  /** Calls a function under a span of another thread or process. */
  under<T>(fields: Json, act: () => T): T {
    const remote = guarded(() => this.#remote(fields));
    return remote ? this.api.context.with(remote, act) : act();
  }

  #remote(fields: Json): unknown {
    const { trace, ROOT_CONTEXT } = this.api;
    const remote = this.#spanContext(fields);
    // Not the active context, which is that of whoever started the worker.
    return remote ? trace.setSpanContext(ROOT_CONTEXT, remote) : ROOT_CONTEXT;
  }

  #spanContext({ traceparent = "", tracestate }: Json): object | undefined {
    const [, traceId, spanId, flags] = TRACEPARENT.exec(traceparent) ?? [];
    if (!flags) {
      return undefined;
    }
    const traceState = tracestate && this.api.createTraceState(tracestate);
    return { traceId, spanId, traceFlags: parseInt(flags, 16), traceState, isRemote: true };
  }

  #start(name: string, kind: number, attributes: Json, parent: unknown, links: object[] = []): Traced {
    const { trace, context } = this.api;
    const span = trace.getTracer(SCOPE).startSpan(name, { kind, attributes, links }, parent);
    const { traceId, spanId, traceFlags, traceState } = span.spanContext();
    const active = trace.setSpan(parent, span);
    const traceparent = `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}`;
    return {
      fields: /[^0]/.test(traceId) ? { traceparent, tracestate: traceState?.serialize() || undefined } : {},
      within: (act) => context.with(active, act),
      fail: (error) => {
        const message = isError(error) ? explain(error) : describe(error);
        guarded(() => span.recordException(isError(error) ? error : message));
        guarded(() => span.setStatus({ code: ERROR, message }));
      },
      end: (more = {}) => {
        guarded(() => span.setAttributes(more));
        guarded(() => span.end());
      },
    };
  }
}
