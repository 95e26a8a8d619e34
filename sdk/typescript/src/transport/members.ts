/** The members of a cluster, as its masters name them in the headers of their responses. */

import type { IncomingHttpHeaders } from "node:http";

import { type Address, parseAddress } from "./settings.js";

const MAX_MEMBERS = 32; // bounds what a bad response can make a client connect to

/** A cluster and its members. */
export interface Roster {
  readonly cluster: string;
  /** Addresses as host:port, separated by commas. */
  readonly members: string;
  /** Taken from the connection that brought the list, so no list leads from TLS to plaintext. */
  readonly tls: boolean;
}

export const NO_ROSTER: Roster = { cluster: "", members: "", tls: false };

/** Returns the roster after a response: the same object if nothing is new. Only a configured address can name another cluster. */
export function updatedRoster(known: Roster, headers: IncomingHttpHeaders, tls: boolean, configured: boolean): Roster {
  const cluster = String(headers["taskraft-cluster"] || known.cluster);
  const members = String(headers["taskraft-members"] ?? "");
  if (cluster !== known.cluster) {
    return configured ? { cluster, members, tls } : known;
  }
  return cluster && members && members !== known.members ? { cluster, members, tls } : known;
}

/** Returns the members' addresses that are valid. */
export function memberAddresses({ members, tls }: Roster): Address[] {
  return members.split(",", MAX_MEMBERS).flatMap((member) => {
    try {
      return /[/@?#]/.test(member) ? [] : [parseAddress(member.trim(), tls)];
    } catch {
      return [];
    }
  });
}
