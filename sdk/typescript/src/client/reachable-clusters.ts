/** The clusters that a client can reach. */

import { Masters } from "../transport/masters.js";
import type { Settings } from "../transport/settings.js";
import { Clusters } from "./clusters.js";

/** A file that says in which cluster a queue is, instead of the settings for one cluster. */
export type ClustersFile = Required<Pick<Settings, "clusters">> & Pick<Settings, "timeout">;

/** @internal Where tasks may go. A cluster is opened when it is needed: a program may have no token for others. */
export class Places {
  readonly clusters: Clusters | undefined;
  readonly #settings: ReadonlyMap<string, Settings>;
  readonly #opened = new Map<string, Masters>();

  constructor(
    settings: Settings | ClustersFile,
    readonly patience: number,
  ) {
    this.clusters = settings.clusters ? Clusters.read(settings.clusters) : undefined;
    this.#settings = this.clusters?.settings ?? new Map([["", settings as Settings]]);
    if (!this.clusters) {
      this.masters("");
    }
  }

  get names(): string[] {
    return [...this.#settings.keys()];
  }

  masters(name: string): Masters {
    const masters = this.#opened.get(name) ?? new Masters(this.#settings.get(name)!, this.patience, name);
    this.#opened.set(name, masters);
    return masters;
  }

  close(names: readonly string[]): void {
    names.forEach((name) => this.#opened.get(name)?.close());
  }
}
