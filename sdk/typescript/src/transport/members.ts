/** Parses the members of a cluster from the headers of its masters' responses. */

import type { IncomingHttpHeaders } from "node:http";

import { type Address, parseAddress } from "./settings.js";

/** Limits the number of addresses that a faulty response can make a client connect to. */
const MAX_MEMBERS = 32;

/** A cluster and its members. */
export interface Roster {
  readonly cluster: string;
  /** The members' addresses as host:port, separated by commas. */
  readonly members: string;
  /**
   * Whether the members use TLS. The value comes from the connection that delivered the list, so a list cannot
   * downgrade a client to plaintext.
   */
  readonly tls: boolean;
}

export const NO_ROSTER: Roster = { cluster: "", members: "", tls: false };

/**
 * Returns the roster updated from a response's headers, or `known` itself if nothing has changed. Only a response from
 * a configured address can switch the roster to another cluster.
 */
export function updatedRoster(known: Roster, headers: IncomingHttpHeaders, tls: boolean, configured: boolean): Roster {
  const cluster = String(headers["taskraft-cluster"] || known.cluster);
  const members = String(headers["taskraft-members"] ?? "");
  if (cluster !== known.cluster) {
    return configured ? { cluster, members, tls } : known;
  }
  return cluster && members && members !== known.members ? { cluster, members, tls } : known;
}

/** Returns the members' addresses. Invalid addresses are skipped. */
export function memberAddresses({ members, tls }: Roster): Address[] {
  return members.split(",", MAX_MEMBERS).flatMap((member) => {
    try {
      return /[/@?#]/.test(member) ? [] : [parseAddress(member.trim(), tls)];
    } catch {
      return [];
    }
  });
}
