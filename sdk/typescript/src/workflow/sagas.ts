/** The sagas of one run of a handler. */

import type { Block } from "./block.js";

/** @internal The unfinished sagas of one run of a handler. It does not end while one of them is compensating. */
export class Sagas {
  /** A compensation's error that a retry may cure. The attempt fails with it, whatever the handler does. */
  failure: { error: unknown } | undefined;
  readonly #blocks = new Set<Block>();
  readonly #waiting: (() => void)[] = [];

  /** An inner saga does not count once an outer one has taken over its compensations. */
  get compensating(): boolean {
    return [...this.#blocks].some((block) => block.stopped && !block.outwards[1]?.closed);
  }

  async track<Result>(block: Block, run: () => Promise<Result>): Promise<Result> {
    this.#blocks.add(block);
    try {
      return await run();
    } finally {
      this.#blocks.delete(block);
      this.#waiting.splice(0).forEach((wake) => wake());
    }
  }

  /** Resolves when none is compensating. */
  async finished(): Promise<void> {
    while (this.compensating) {
      await new Promise<void>((wake) => this.#waiting.push(wake));
    }
  }
}
