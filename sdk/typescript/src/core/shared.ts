/**
 * Holds the state that all copies of this package in one thread share. Bundlers such as that of Next.js can load
 * several copies.
 */

/**
 * The shared state. Copies of different versions use the same object, so you may add a field, but never change an
 * existing field. Each field is declared next to its type, in client/client.ts, client/tracing.ts, core/tracking.ts,
 * handler/task.ts, sealed/registry.ts or worker/periodic.ts.
 */
export interface Shared {}

export const shared: Shared = ((globalThis as Record<symbol, Shared>)[Symbol.for("taskraft.shared")] ??= {});
