/** The file that says in which cluster a queue is. */

import { readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";

import { decodeText } from "../core/textfile.js";
import type { Json } from "../core/values.js";
import { type Call, CALLBACK_OPTIONS } from "../tasks/call.js";
import type { Settings } from "../transport/settings.js";

const ADDRESSES = ["masters", "http"];
const FILES = ["token_file", "cluster_key_file", "ca_file", "cert_file"];

/**
 * Clusters by their names, and the queues that they have. All SDKs read the file by the same rules;
 * sdk/testdata/clustermap.json has the cases.
 */
export class Clusters {
  constructor(
    readonly settings: Map<string, Settings>,
    readonly queues: Map<string, string[]>,
  ) {}

  /** Reads a file. An error names it, the key and what is wrong. */
  static read(file: string): Clusters {
    const text = decodeText(readFileSync(file), file);
    try {
      return parse(text, dirname(file));
    } catch (e) {
      throw new TypeError(`${file}: ${(e as Error).message}`);
    }
  }

  /** Returns the clusters on which workers serve a queue. Submits go to the first. */
  places(queue = ""): string[] {
    queue ||= "default";
    let found = this.queues.get(queue);
    for (let n = queue.length; !found; n--) {
      found = this.queues.get(`${queue.slice(0, n)}*`);
    }
    return found;
  }

  /** Returns the cluster for calls that are submitted together, with what follows them. */
  home(calls: readonly Call<unknown>[], following: readonly Call<unknown>[] = []): string {
    const home = this.places([...calls, ...following][0]?.options.queue)[0]!;
    calls.forEach(({ options }, i) => {
      const [at] = this.places(options.queue);
      if (at !== home) {
        const where = `call ${i}, queue ${options.queue ?? "default"}`;
        throw new TypeError(`${where}: what is submitted together is in one cluster, ${home}, and not in ${at}`);
      }
      for (const parent of options.after ?? []) {
        const { id, cluster = home }: { id: number; cluster?: string } = typeof parent === "number" ? { id: parent } : parent;
        if (cluster !== home) {
          throw new TypeError(`task ${id} is in cluster ${cluster}, and what waits for it in ${home}`);
        }
      }
      this.checkFollowing(home, CALLBACK_OPTIONS.flatMap((name) => [...(options[name] ?? [])]));
    });
    this.checkFollowing(home, following);
    return home;
  }

  /** Refuses tasks that the masters of a cluster would submit themselves, though it does not have their queue. */
  checkFollowing(home: string, calls: readonly { options: { queue?: string } }[]): void {
    for (const { queue = "default" } of calls.map(({ options }) => options)) {
      const at = this.places(queue);
      if (!at.includes(home)) {
        throw new TypeError(`queue ${queue} is in cluster ${at[0]}, and what follows a task stays in its cluster, ${home}`);
      }
    }
  }
}

function parse(text: string, directory: string): Clusters {
  let top: Json;
  try {
    top = JSON.parse(text.replace(/^\ufeff/, "")); // editors write a byte order mark
  } catch (e) {
    throw new TypeError(`is no JSON: ${(e as Error).message}`);
  }
  if (!isObject(top)) {
    throw new TypeError("want an object with clusters and queues");
  }
  checkKeys("", top, ["clusters", "queues"]);
  const clusters = objectOf(top, "clusters");
  const settings = new Map(sorted(clusters).map((name) => [name, settingsOf(name, clusters[name], directory)]));
  const queues = objectOf(top, "queues");
  const found = new Map(sorted(queues).map((pattern) => [pattern, placesOf(pattern, queues[pattern], settings)]));
  if (!found.has("*")) {
    throw new TypeError("queues.*: missing: it names the cluster of all other queues");
  }
  for (const [name, { masters }] of settings) {
    if (masters.length === 0) {
      throw new TypeError(`clusters.${name}.http: missing: this program needs the masters' HTTP addresses`);
    }
  }
  return new Clusters(settings, found);
}

function settingsOf(name: string, fields: Json, directory: string): Settings {
  const at = `clusters.${name}`;
  if (!isObject(fields)) {
    throw new TypeError(`${at}: want an object with masters or http`);
  }
  checkKeys(`${at}.`, fields, [...ADDRESSES, ...FILES]);
  for (const key of ADDRESSES) {
    if ((fields[key] ?? undefined) !== undefined && !isTexts(fields[key])) {
      throw new TypeError(`${at}.${key}: want a list of addresses`);
    }
  }
  const [tokenFile, keyFile, caFile, certFile] = FILES.map((key) => {
    const file = fields[key] ?? undefined;
    if (file !== undefined && (typeof file !== "string" || file === "")) {
      throw new TypeError(`${at}.${key}: want the name of a file`);
    }
    return file ? resolve(directory, file) : "";
  }) as [string, string, string, string];
  if (tokenFile && (keyFile || certFile)) {
    throw new TypeError(`${at}: has a token file and a key or certificate: want one of them`);
  }
  return { masters: fields.http ?? [], tokenFile, caFile, certFile };
}

function placesOf(pattern: string, value: Json, clusters: Map<string, Settings>): string[] {
  const at = `queues.${pattern}`;
  if (pattern.slice(0, -1).includes("*")) {
    throw new TypeError(`${at}: want a queue, or the begin of its name and one *`);
  }
  const places: unknown = typeof value === "string" ? [value] : value;
  if (!isTexts(places)) {
    throw new TypeError(`${at}: want a cluster, or a list of clusters`);
  }
  places.forEach((name, i) => {
    if (!clusters.has(name)) {
      throw new TypeError(`${at}: there is no cluster ${name}`);
    }
    if (places.indexOf(name) < i) {
      throw new TypeError(`${at}: names cluster ${name} twice`);
    }
  });
  return places;
}

function checkKeys(at: string, fields: Json, known: readonly string[]): void {
  const unknown = sorted(fields).find((key) => !known.includes(key));
  if (unknown !== undefined) {
    throw new TypeError(`${at}${unknown}: there is no such key: want ${known.join(", ")}`);
  }
}

function objectOf(top: Json, key: string): Json {
  const found = top[key];
  if (!isObject(found) || Object.keys(found).length === 0) {
    throw new TypeError(`${key}: want an object with at least one name`);
  }
  if ("" in found) {
    throw new TypeError(`${key}: a name is empty`);
  }
  return found;
}

function sorted(fields: Json): string[] {
  return Object.keys(fields).sort();
}

function isObject(value: Json): boolean {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function isTexts(value: unknown): value is string[] {
  return Array.isArray(value) && value.length > 0 && value.every((v) => typeof v === "string" && v !== "");
}
