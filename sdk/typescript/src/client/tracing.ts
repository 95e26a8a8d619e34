/** Traces tasks with OpenTelemetry, so that a submit and its handler appear in one trace. */

import { describe, explain, isError } from "../core/describe.js";
import { notice } from "../core/log.js";
import { shared } from "../core/shared.js";
import type { Json } from "../core/values.js";

const SCOPE = "github.com/taskraft/taskraft";
/** Values of OpenTelemetry's SpanKind. */
const [PRODUCER, CONSUMER] = [3, 4];
/** A value of OpenTelemetry's SpanStatusCode. */
const ERROR = 2;
const TRACEPARENT = /^00-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})$/;

/**
 * The part of the package `@opentelemetry/api` that this SDK uses. The application passes the package to `traceWith`,
 * so that the SDK does not depend on it.
 */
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
 * Traces submits and handlers with OpenTelemetry from now on. Call it in both producers and workers, as in
 * `traceWith(await import("@opentelemetry/api"))`.
 *
 * @param api The module `@opentelemetry/api`, or undefined to turn tracing off.
 * @throws `TypeError` if `api` is not that module.
 */
export function traceWith(api: OpenTelemetryApi | undefined): void {
  if (api !== undefined && typeof api?.trace?.getTracer !== "function") {
    throw new TypeError('traceWith(): want the module, as in import * as api from "@opentelemetry/api"');
  }
  shared.tracing = api && new Tracing(api);
}

/** @internal A span that has started. */
export interface Traced {
  /** The span's `traceparent` and `tracestate`, as fields to add to a task. */
  readonly fields: Json;
  /** Calls a function while this span is the active span. */
  within<T>(act: () => T): T;
  fail(error: unknown): void;
  end(attributes?: Record<string, string | number>): void;
}

const UNTRACED: Traced = { fields: {}, within: (act) => act(), fail: () => undefined, end: () => undefined };

/**
 * Calls into the tracer, and returns undefined if the tracer throws. An error, such as from a span processor, must lose
 * only the span and never fail the task.
 */
function callTracer<T>(act: () => T): T | undefined {
  try {
    return act();
  } catch (e) {
    notice(`the tracer has failed, so spans are missing: ${describe(e)}`, "tracer");
    return undefined;
  }
}

/** @internal Creates the SDK's spans. They have the same names as in the Go SDK. */
export class Tracing {
  constructor(readonly api: OpenTelemetryApi) {}

  /** Starts the span of a submit, as a child of the active span. */
  submit(attributes: Json): Traced {
    return callTracer(() => this.#start("taskraft.submit", PRODUCER, attributes, this.api.context.active())) ?? UNTRACED;
  }

  /** Starts the span of a handler, as a child of the span of its attempt. */
  run(assignment: Json, attributes: Json): Traced {
    return callTracer(() => this.#start("taskraft.run", CONSUMER, attributes, this.#remote(assignment))) ?? UNTRACED;
  }

  /**
   * Starts the span of a collector's call. One call serves tasks of many traces, so the span starts a new trace, with
   * links to the attempts.
   */
  collect(assignments: readonly Json[], count: number): Traced {
    const start = (): Traced => {
      const links = assignments.flatMap((assignment) => {
        const context = this.#spanContext(assignment);
        return context ? [{ context }] : [];
      });
      return this.#start("taskraft.collect", CONSUMER, { "taskraft.tasks": count }, this.api.ROOT_CONTEXT, links);
    };
    return callTracer(start) ?? UNTRACED;
  }

  /** Calls a function in the context of a span from another thread or process. `fields` identifies the span. */
  under<T>(fields: Json, act: () => T): T {
    const remote = callTracer(() => this.#remote(fields));
    return remote ? this.api.context.with(remote, act) : act();
  }

  #remote(fields: Json): unknown {
    const { trace, ROOT_CONTEXT } = this.api;
    const remote = this.#spanContext(fields);
    // The active context is not used, because it belongs to the code that started the worker.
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
        callTracer(() => span.recordException(isError(error) ? error : message));
        callTracer(() => span.setStatus({ code: ERROR, message }));
      },
      end: (more = {}) => {
        callTracer(() => span.setAttributes(more));
        callTracer(() => span.end());
      },
    };
  }
}
