/** Holds the connections to the clusters that a client can reach. */

import { Masters } from "../transport/masters.js";
import type { Settings } from "../transport/settings.js";
import { Clusters } from "./clusters.js";

/** Settings for a client of several clusters. `clusters` names a file that maps queues to clusters. */
export type ClustersFile = Required<Pick<Settings, "clusters">> & Pick<Settings, "timeout">;

/**
 * @internal The clusters to which a client can send tasks, by name. A cluster from a clusters file is opened on first
 * use, because the application may have no token for the other clusters.
 */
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
