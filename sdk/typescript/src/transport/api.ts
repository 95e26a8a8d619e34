/** Provides the helpers that the client's API groups share: option checks, URL building and pagination. */

import { boolean, integer, requireOptions, type Rule, type Shape } from "../core/checks.js";
import { asText } from "../core/coerce.js";
import { warn } from "../core/log.js";
import type { Json } from "../core/values.js";
import type { Masters } from "./masters.js";
import { REQUEST, type RequestOptions } from "./timeouts.js";

/** The options for reading a list. `timeout` bounds the request for each page, and `signal` aborts the iteration. */
export interface ListOptions extends RequestOptions {
  /** The maximum number of items to yield. Default: no limit. */
  limit?: number | undefined;
  /**
   * If true, any master responds from its own state, which may lag. By default, the list reflects all earlier changes.
   */
  stale?: boolean | undefined;
}

/** @internal */
export const LIST: Shape<ListOptions> = { ...REQUEST, limit: integer, stale: boolean };

const PAGE_SIZE = 1000;

/**
 * @internal Validates the options of a call, and returns only its `timeout` and `signal`. `more` has the rules for
 * further options.
 */
export function checked(where: string, options: RequestOptions, more: Record<string, Rule> = {}): RequestOptions {
  requireOptions(where, options, { ...REQUEST, ...more });
  return { timeout: options.timeout, signal: options.signal };
}

/** @internal Builds a query string. Undefined and empty parameters are omitted, because the masters reject them. */
export function query(parameters: Json): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== "");
  return String(new URLSearchParams(given.map(([name, value]): [string, string] => [name, String(value)])));
}

/** @internal Encodes a name as a segment of a URL path. Throws a TypeError if the name is missing or empty. */
export function named(given: string): string {
  const name = asText(given);
  if (typeof name !== "string" || name === "") {
    throw new TypeError(`got ${name === "" ? "an empty name" : typeof name}, want a name`);
  }
  return name === "." || name === ".." ? "%2E".repeat(name.length) : encodeURIComponent(name);
}

/**
 * @internal Converts an id to a number, because an id from a URL or a database may be a string. Throws a TypeError if
 * the id is invalid.
 */
export function toId(id: number | string | bigint): number {
  if (!/^[1-9]\d*$/.test(String(id)) || !Number.isSafeInteger(Number(id))) {
    throw new TypeError(`got the id ${JSON.stringify(String(id).slice(0, 40))}, want a positive integer`);
  }
  return Number(id);
}

/** @internal Describes a paginated list endpoint of the API. */
export interface Listing<Item> {
  /** The name of the SDK method, for error messages and warnings. */
  where: string;
  path: string;
  /** The field of each page that holds the items. */
  field: string;
  convert(json: Json): Item;
  /** Downloads the large values of an item. */
  fill?: ((masters: Masters, json: Json, options: RequestOptions) => Promise<Json>) | undefined;
  parameters?: Json;
  /** The rules for the options that the method accepts in addition to ListOptions. */
  more?: Record<string, Rule>;
}

/** @internal Yields the items of a list, and requests each page when it is needed. */
export async function* list<Item>(masters: Masters, what: Listing<Item>, options: ListOptions): AsyncGenerator<Item, void, void> {
  const request = checked(what.where, options, { ...LIST, ...what.more });
  const consistency = options.stale ? "stale" : "linearizable";
  let left = options.limit ?? Infinity;
  for (let token = ""; left > 0; ) {
    const parameters = { ...what.parameters, consistency, page_size: Math.min(left, PAGE_SIZE), page_token: token };
    const page = await masters.get(`${what.path}?${query(parameters)}`, request);
    if (page.warning) {
      warn(`${what.where}: ${page.warning}`);
    }
    const items: Json[] = page[what.field] ?? [];
    token = page.next_page_token;
    left = token ? left - items.length : 0;
    // Each item is removed from the page, so that the page does not retain its downloaded values in memory.
    for (let item; (item = items.shift()); ) {
      yield what.convert(what.fill ? await what.fill(masters, item, request) : item);
    }
  }
}
