/** The state that all copies of this package in one thread share. Bundlers such as that of Next.js make several. */

/**
 * Copies of different versions meet here: add fields, and never change one. Each field is declared beside its type,
 * in client/client.ts, client/tracing.ts, core/tracking.ts, handler/task.ts, sealed/registry.ts and worker/periodic.ts.
 */
export interface Shared {}

export const shared: Shared = ((globalThis as Record<symbol, Shared>)[Symbol.for("taskraft.shared")] ??= {});
