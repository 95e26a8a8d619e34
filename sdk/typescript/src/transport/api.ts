/** What the groups of the client's calls have in common. */

import { boolean, integer, requireOptions, type Rule, type Shape } from "../core/checks.js";
import { asText } from "../core/coerce.js";
import { warn } from "../core/log.js";
import type { Json } from "../core/values.js";
import type { Masters } from "./masters.js";
import { REQUEST, type RequestOptions } from "./timeouts.js";

/** How to read a list. `timeout` bounds the request for each page, and `signal` the whole iteration. */
export interface ListOptions extends RequestOptions {
  /** Stop after so many items. Default: no limit. */
  limit?: number | undefined;
  /** true: any master responds from its own state, which may lag. Default: the list reflects all earlier changes. */
  stale?: boolean | undefined;
}

/** @internal */
export const LIST: Shape<ListOptions> = { ...REQUEST, limit: integer, stale: boolean };

const PAGE = 1000;

/** @internal Checks the options of a call, and returns those that bound it. */
export function checked(where: string, options: RequestOptions, more: Record<string, Rule> = {}): RequestOptions {
  requireOptions(where, options, { ...REQUEST, ...more });
  return { timeout: options.timeout, signal: options.signal };
}

/** @internal Returns a query string without the empty parameters, which masters reject. */
export function query(parameters: Json): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== "");
  return String(new URLSearchParams(given.map(([name, value]): [string, string] => [name, String(value)])));
}

/** @internal Returns a name as a part of a path. */
export function named(given: string): string {
  const name = asText(given);
  if (typeof name !== "string" || name === "") {
    throw new TypeError(`got ${name === "" ? "an empty name" : typeof name}, want a name`);
  }
  return name === "." || name === ".." ? "%2E".repeat(name.length) : encodeURIComponent(name);
}

/** @internal Returns an id as a number. An id from a URL or a database may be a string. */
export function toId(id: number | string | bigint): number {
  if (!/^[1-9]\d*$/.test(String(id)) || !Number.isSafeInteger(Number(id))) {
    throw new TypeError(`got the id ${JSON.stringify(String(id).slice(0, 40))}, want a positive integer`);
  }
  return Number(id);
}

/** @internal A list of the API. */
export interface Listing<Item> {
  /** The call, for errors. */
  where: string;
  path: string;
  /** The field of a page that has its items. */
  field: string;
  convert(json: Json): Item;
  /** Downloads the large values of an item. */
  fill?: ((masters: Masters, json: Json, options: RequestOptions) => Promise<Json>) | undefined;
  parameters?: Json;
  /** Options besides ListOptions. */
  more?: Record<string, Rule>;
}

/** @internal Yields the items of a list, and requests each page when it is needed. */
export async function* list<Item>(masters: Masters, what: Listing<Item>, options: ListOptions): AsyncGenerator<Item, void, void> {
  const request = checked(what.where, options, { ...LIST, ...what.more });
  const consistency = options.stale ? "stale" : "linearizable";
  let left = options.limit ?? Infinity;
  for (let token = ""; left > 0; ) {
    const parameters = { ...what.parameters, consistency, page_size: Math.min(left, PAGE), page_token: token };
    const page = await masters.get(`${what.path}?${query(parameters)}`, request);
    if (page.warning) {
      warn(`${what.where}: ${page.warning}`);
    }
    const items: Json[] = page[what.field] ?? [];
    token = page.next_page_token;
    left = token ? left - items.length : 0;
    // The page must not keep large values in memory.
    for (let item; (item = items.shift()); ) {
      yield what.convert(what.fill ? await what.fill(masters, item, request) : item);
    }
  }
}
